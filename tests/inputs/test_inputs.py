"""Parsing of sizes, durations, addresses and paths."""

from fractions import Fraction
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import Address, read_address, read_addresses, write_address
from tidings.inputs.paths import read_path, read_place
from tidings.inputs.quantities import read_duration, read_size


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("64MiB", 64 * 1024**2),
        ("64mb", 64_000_000),
        ("1.5 GiB", 3 * 1024**3 // 2),
        ("2Ti", 2 * 1024**4),
        ("100 B", 100),
        ("1_000kB", 1_000_000),
        ("64", None),
        ("-1", None),
        ("MiB", None),
    ],
)
def test_read_size_parses_units(text: str, size: int | None) -> None:
    assert read_size(text) == size


@pytest.mark.parametrize("text", ["1M", "1k", "3 cats", "0.3B"])
def test_ambiguous_size_is_rejected(text: str) -> None:
    with pytest.raises(InvalidRequest, match=text.split(maxsplit=1)[0]):
        read_size(text)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("7d", 604_800),
        ("12H", 43_200),
        ("1h30m", 5_400),
        ("1 week 2 days", 9 * 86_400),
        ("250 ms", Fraction(1, 4)),
        ("0.1s", Fraction(1, 10)),
        ("5", None),
        ("-1", None),
        ("nan", None),
    ],
)
def test_read_duration_parses_units(text: str, seconds: Fraction | None) -> None:
    assert read_duration(text) == seconds


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("log.example:9092", ("log.example", 9092)),
        (" PLAINTEXT://my_broker:9092/ ", ("my_broker", 9092)),
        ("kafka://10.0.0.1:1", ("10.0.0.1", 1)),
        ("[::1]:9092", ("::1", 9092)),
        ("[fe80::1%eth0]:9092", ("fe80::1%eth0", 9092)),
        ("::1:9092", ("::1", 9092)),
    ],
)
def test_read_address_parses_host_and_port(text: str, address: tuple[str, int]) -> None:
    parsed = read_address(text)
    assert parsed == address
    assert read_address(write_address(*parsed)) == address


def test_read_addresses_accepts_commas_and_spaces() -> None:
    expected = [Address("a", 1), Address("b", 2)]
    for text in ("a:1,b:2", "a:1, b:2", "a:1 b:2", "PLAINTEXT://a:1,PLAINTEXT://b:2,"):
        assert read_addresses(text) == expected
    with pytest.raises(InvalidRequest):
        read_addresses(" , ")


def test_broker_without_a_port_gets_kafkas_default() -> None:
    addresses = read_addresses("localhost,[::1], PLAINTEXT://10.0.0.1,a:1")
    assert addresses == [("localhost", 9092), ("::1", 9092), ("10.0.0.1", 9092), ("a", 1)]
    for text in ("9092", "localhost 9092", "localhost:", "::1", "SSL://localhost"):
        with pytest.raises(InvalidRequest):
            read_addresses(text)


def test_sasl_ssl_address_is_rejected_with_reason() -> None:
    with pytest.raises(InvalidRequest, match="specifies TLS or SASL"):
        read_address("SASL_SSL://a:9092")


@given(st.text(max_size=20))
def test_parsers_raise_only_invalid_request_on_arbitrary_text(text: str) -> None:
    for read in (read_address, read_addresses, read_place, read_size, read_duration):
        try:
            read(text)
        except InvalidRequest:
            continue


def test_read_path_expands_tilde(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    for text in ("~/log", "'~/log'", ' "~/log" ', Path("~/log")):
        assert read_path(text) == tmp_path / "log"
    with pytest.raises(InvalidRequest, match="Use an absolute path"):
        read_path("~nobody-is-called-so/log")
    (tmp_path / "~").mkdir()
    assert read_path("~") == Path("~"), "an existing folder named ~ must not be expanded"


@pytest.mark.parametrize("text", ["", " ", "''", '""'])
def test_empty_path_is_rejected(text: str) -> None:
    for read in (read_path, read_place):
        with pytest.raises(InvalidRequest, match="is empty"):
            read(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("memory:", None),
        (":memory:", None),
        ("file:///srv/my%20log", Path("/srv/my log")),
        ("file:/srv/log", Path("/srv/log")),
        ("file://localhost/srv/log", Path("/srv/log")),
        ("./:memory:", Path(":memory:")),
    ],
)
def test_read_place_parses_memory_and_file_locations(text: str, expected: Path | None) -> None:
    assert read_place(text) == expected


@pytest.mark.parametrize("url", ["postgres://u:secret@h/d", "file://host/srv", "s3://b"])
def test_unsupported_location_error_omits_password(url: str) -> None:
    with pytest.raises(InvalidRequest, match="cannot be opened") as raised:
        read_place(url)
    assert "secret" not in str(raised.value)
