"""Every configuration file has a limit on its size and its nesting."""

import json
import os
import socket
import tomllib
from collections.abc import Iterator
from pathlib import Path
from threading import Thread

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from tidings.cli import main
from tidings.errors import InvalidRequest
from tidings.inputs.config_files import (
    CONFIG_BYTES_MAX,
    DEPTH_MAX,
    parse_json,
    parse_toml,
    read_config_bytes,
)
from tidings.inputs.properties import read_properties
from tidings.kafka.security.tokens import read_keys
from tidings.protocol.security.jaas import read_login_modules, read_options
from tidings.protocol.security.pem import read_pem
from tidings.protocol.security.settings import PemText
from tidings.trouble.http_input.syntax import parse_file

POSIX = pytest.mark.skipif(os.name == "nt", reason="Windows has neither /dev/zero nor FIFOs")

SERVE = "serve --memory --no-console --no-schema-registry --no-tables"
TLS = f"{SERVE} --listen SSL://127.0.0.1:0"
SASL = f"{SERVE} --listen SASL_PLAINTEXT://127.0.0.1:0"


@pytest.fixture
def unused_address() -> Iterator[str]:
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def endless(tmp_path: Path) -> Path:
    (tmp_path / "endless.properties").symlink_to("/dev/zero")
    return tmp_path / "endless.properties"


@POSIX
@pytest.mark.real
@pytest.mark.parametrize(
    "command",
    [
        f"{SERVE} --port 0 --config /dev/zero",
        f"{SERVE} --port 0 --config FILE",
        f"{SASL} --users-file FILE",
        f"{TLS} --ssl-keystore-location FILE",
        f"{TLS} --ssl-keystore-location FILE --ssl-key-password-file FILE",
        "serve --port 0 --store postgres://ADDRESS/log --cluster-secret-file FILE",
        "verify --store postgres://ADDRESS/log?sslrootcert=FILE",
        "topics list -b ADDRESS --command-config FILE",
        "topics list -b ADDRESS --token-file FILE",
        "topics list -b ADDRESS --ca-file FILE",
        "topics list -b ADDRESS --certificate FILE",
        "users add ann -b ADDRESS --password-file FILE",
        "cost --prices FILE",
        "run --procfile FILE -- true",
        "run --compose FILE -- true",
    ],
)
def test_command_refuses_an_endless_file(command: str, endless: Path, unused_address: str) -> None:
    words = command.replace("FILE", str(endless)).replace("ADDRESS", unused_address).split()
    result = CliRunner().invoke(main, words)
    assert result.exit_code in (1, 2)
    assert "the file is too large (limit: " in result.output


@POSIX
def test_other_readers_refuse_an_endless_file(endless: Path) -> None:
    for read in (parse_file, lambda file: read_keys(str(file))):
        with pytest.raises(InvalidRequest, match="too large"):
            read(endless)


@POSIX
def test_endless_jaas_file_is_refused(endless: Path) -> None:
    variables = {
        "KAFKA_LISTENERS": "SASL_PLAINTEXT://127.0.0.1:0",
        "KAFKA_OPTS": f"-Djava.security.auth.login.config={endless}",
    }
    result = CliRunner().invoke(main, [*SERVE.split(), "--kafka-environment"], env=variables)
    assert (result.exit_code, "too large" in result.output) == (2, True)


@POSIX
@pytest.mark.parametrize("extra_bytes", [0, 1])
def test_pipe_is_read_up_to_the_limit(tmp_path: Path, extra_bytes: int) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    writer = Thread(target=pipe.write_bytes, args=[bytes(CONFIG_BYTES_MAX + extra_bytes)])
    writer.start()
    if extra_bytes:
        with pytest.raises(OSError, match="limit: 1,048,576 bytes"):
            read_config_bytes(pipe)
    else:
        assert len(read_config_bytes(pipe)) == CONFIG_BYTES_MAX
    writer.join()


@pytest.mark.parametrize("command", [f"{SERVE} --port 0 --config", "cost --prices"])
@pytest.mark.parametrize(
    "text",
    [
        "a = " + "[" * 100_000,
        "a = " + "{a = " * 100_000,
        "a." * 100_000 + "a = 1",
        "[" + "'a'." * 100_000 + "a]",
        "a = " + "{a.a.a.a.a.a.a.a = " * 8 + "1" + "}" * 8,
    ],
    ids=["arrays", "tables", "key", "header", "both"],
)
def test_deeply_nested_toml_is_refused(tmp_path: Path, command: str, text: str) -> None:
    (tmp_path / "deep.toml").write_text(text)
    result = CliRunner().invoke(main, [*command.split(), str(tmp_path / "deep.toml")])
    assert (result.exit_code, "nested too deeply" in result.output) == (2, True)


def test_json_is_accepted_up_to_the_limit(tmp_path: Path) -> None:
    assert parse_json("[" * DEPTH_MAX + "]" * DEPTH_MAX)
    (tmp_path / "keys.json").write_text("[" * 100_000)
    with pytest.raises(InvalidRequest, match="nested too deeply"):
        read_keys(str(tmp_path / "keys.json"))


@given(st.text("\"'\\#\n a", max_size=6), st.sampled_from(['"', "'", '"""', "'''"]))
def test_brackets_in_strings_and_comments_are_no_nesting(piece: str, quote: str) -> None:
    noise = "[{." * DEPTH_MAX
    assert parse_json(json.dumps([piece + noise] * 2)) == [piece + noise] * 2
    text = f"# ' {noise}\na = {quote}{piece}{noise}{piece}{quote}\nb = [{'0.5, ' * 100}]\n"
    try:
        expected = tomllib.loads(text)
    except ValueError:
        return
    assert parse_toml(text) == expected
    with pytest.raises(ValueError, match="nested too deeply"):
        parse_toml(f"{text}c = {'[' * 40}{']' * 40}")


@pytest.mark.extended
def test_parsers_finish_the_worst_files_within_the_limit() -> None:
    """Each of these would take quadratic time with a simpler parser, and exceed the timeout."""
    count = CONFIG_BYTES_MAX // 3
    assert read_properties("a=" + "b\\\n" * count) == {"a": "b" * count}
    assert read_options("abc" * count) == {}
    for text in ("/* " * count, '\\" ' * count):
        with pytest.raises(InvalidRequest, match="unclosed"):
            read_login_modules(text)
    with pytest.raises(InvalidRequest):
        read_pem(PemText("-----BEGIN KEY-----" * count, "ssl.ca.pem"), None)
