"""Tests for commands against a broker with TLS and SASL, and for `tidings users`."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trustme
from click.testing import CliRunner, Result
from confluent_kafka import Producer

from tidings.cli import main
from tidings.client.security import ClientLogin, security_of_file
from tidings.errors import InvalidRequest
from tidings.image.tools import load_tool
from tidings.inputs.properties import read_properties
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.testing.security import Security

pytestmark = pytest.mark.real

USERS = {"alice": "secret", "a=b,c": 'pass"word\\'}


@pytest.fixture(scope="module")
def secure() -> Iterator[RunningBroker]:
    with broker(security=Security(users=USERS)) as running:
        yield running


def run(
    kafka: RunningBroker,
    *arguments: str,
    status: int = 0,
    stdin: str | None = None,
    variables: Mapping[str, str] = {},
) -> Result:
    command = [*arguments, "--broker", kafka.bootstrap_servers]
    result = CliRunner().invoke(main, command, input=stdin, env=dict(variables))
    assert result.exit_code == status, result.output
    return result


def ca_file(kafka: RunningBroker) -> str:
    return kafka.client("alice").properties["ssl.truststore.location"]


def test_commands_authenticate_with_sasl_over_tls(secure: RunningBroker) -> None:
    login_options = ["--ca-file", ca_file(secure), "--user", "alice"]
    password = {"TIDINGS_PASSWORD": "secret"}
    run(secure, "produce", "news", *login_options, stdin="hello\n", variables=password)
    assert run(secure, "consume", "news", *login_options, variables=password).stdout == "hello\n"
    for mechanism in ("PLAIN", "scram-sha-512"):
        options = [*login_options, "--mechanism", mechanism]
        assert "news" in run(secure, "topics", "list", *options, variables=password).stdout
    # Login options may precede the subcommand. A missing password is prompted for.
    result = run(secure, "topics", *login_options, "list", stdin="secret\n")
    assert "news" in result.stdout
    assert "Password for alice" in result.stderr


@pytest.mark.parametrize("user", USERS)
def test_command_config_accepts_java_and_librdkafka_properties(
    secure: RunningBroker, tmp_path: Path, user: str
) -> None:
    java = secure.client(user).properties
    librdkafka = secure.client(user).confluent_kafka
    for number, properties in enumerate((java, librdkafka)):
        file = tmp_path / f"{number}.properties"
        escaped = {name: value.replace("\\", "\\\\") for name, value in properties.items()}
        file.write_text("\n".join(f"{name} = {value}" for name, value in escaped.items()))
        assert "TOPIC" in run(secure, "topics", "list", "--command-config", str(file)).stdout
        variables = {"TIDINGS_COMMAND_CONFIG": str(file)}
        assert "TOPIC" in run(secure, "topics", "list", variables=variables).stdout
        # The file's bootstrap servers apply unless another source overrides them.
        result = CliRunner().invoke(main, ["topics", "list"], env=variables)
        assert "TOPIC" in result.stdout, result.output
        variables["TIDINGS_BROKER"] = "127.0.0.1:1"
        assert CliRunner().invoke(main, ["topics", "list"], env=variables).exit_code == 1


def test_certificates_and_tokens_identify_the_user(tmp_path: Path) -> None:
    with broker(security="SSL") as kafka:
        properties = kafka.client("alice").properties
        tls_options = [
            "--ca-file",
            ca_file(kafka),
            "--certificate",
            properties["ssl.keystore.location"],
        ]
        run(kafka, "topics", "create", "news", *tls_options)
        kafka.deny("alice", "WRITE", topic="news")
        result = run(kafka, "produce", "news", *tls_options, stdin="x\n", status=1)
        assert "TOPIC_AUTHORIZATION_FAILED" in result.output
    with broker(security=Security(mechanism="OAUTHBEARER")) as kafka:
        token = tmp_path / "token"
        token.write_text(kafka.client("alice").confluent_kafka["oauth_cb"](None)[0])
        ca = kafka.client("alice").properties["ssl.truststore.location"]
        run(kafka, "topics", "list", "--ca-file", ca, "--token-file", str(token))
        token.write_text(token.read_text()[:-8])
        result = run(kafka, "topics", "list", "--ca-file", ca, "--token-file", str(token), status=1)
        assert "SASL_AUTHENTICATION_FAILED" in result.output


@pytest.mark.parametrize(
    ("options", "variables", "reason"),
    [
        (["CA", "--user", "alice"], {"TIDINGS_PASSWORD": "x"}, "SASL_AUTHENTICATION_FAILED"),
        (["--tls"], {}, "cannot verify the certificate of "),
        (["CA"], {}, "--user"),
        ([], {}, "--tls"),
    ],
)
def test_authentication_failure_is_explained(
    secure: RunningBroker, options: list[str], variables: Mapping[str, str], reason: str
) -> None:
    arguments = [f"--ca-file={ca_file(secure)}" if word == "CA" else word for word in options]
    result = run(secure, "topics", "list", *arguments, variables=variables, status=1)
    assert reason in " ".join(result.output.split())


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (["--tls", "--command-config", __file__], "cannot be combined"),
        (["--mechanism", "PLAIN"], "requires --user"),
        (["--user", "a", "--token-file", __file__], "--user and --token-file cannot"),
        (["--ca-file", __file__], "is neither a PEM file"),
        (["--broker", "SASL_SSL://a:1"], "such as --tls and --user"),
    ],
)
def test_conflicting_connection_options_are_rejected(options: list[str], reason: str) -> None:
    result = CliRunner().invoke(main, ["topics", "list", *options])
    assert result.exit_code == 2, result.output
    assert reason in " ".join(result.output.split())


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("security.protocol=TLS", "unknown security.protocol 'TLS'"),
        ("ssl.truststore.type=BCFKS", "Convert the file"),
        ("ssl.keystore.key=x", "the private key has no certificate"),
        ("ssl.ca.pem=x", "ssl.ca.pem does not contain PEM data"),
        ("sasl.mechanism=GSSAPI", "is not one of PLAIN"),
        ("sasl.password=", "must have a username and a password"),
        ("=x", "has no name"),
    ],
)
def test_invalid_client_properties_are_rejected(tmp_path: Path, line: str, reason: str) -> None:
    file = tmp_path / "client.properties"
    file.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{line}\n")
    result = CliRunner().invoke(main, ["topics", "list", "--command-config", str(file)])
    assert result.exit_code == 2, result.output
    assert reason in " ".join(result.output.split())


@pytest.mark.parametrize(
    "options",
    [
        r"""username="alice" password="it's \\"1\\"";""",
        r"""username=alice password='it\\'s "1"';""",
        (
            "\\\n  serviceName=\"username=eve\" username = 'alice' \\\n"
            r"""  password="it's \\"1\\"";"""
        ),
    ],
)
def test_jaas_config_is_parsed_as_in_java(tmp_path: Path, options: str) -> None:
    file = tmp_path / "client.properties"
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    file.write_text(
        "security.protocol=SASL_PLAINTEXT \nsasl.mechanism=PLAIN\t\n"
        f"sasl.jaas.config={module} required {options}\n"
    )
    assert security_of_file(file).login == ClientLogin("alice", """it's "1\"""", "PLAIN")


def test_properties_may_contain_inline_certificates(tmp_path: Path) -> None:
    issued = trustme.CA().issue_cert("alice").private_key_and_cert_chain_pem.bytes().decode()
    line = issued.strip().replace("\n", " \\\n")
    file = tmp_path / "client.properties"
    for chain, key, authorities in (
        ("ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.truststore.certificates"),
        ("ssl.certificate.pem", "ssl.key.pem", "ssl.ca.pem"),
    ):
        file.write_text(
            f"security.protocol=SSL\n{chain}={line}\n{key}={line}\n{authorities}={line}\n"
        )
        tls = security_of_file(file).tls
        assert tls is not None
        assert tls.cert_store_stats()["x509"] == 1


def test_properties_file_is_parsed_as_in_java() -> None:
    text = (
        "# comment\n ! another\n\na=1\n b : 2 \nc 3\nd\ne = x\\\n   y\nf\\=g=\\u00e9\\t\\\\\n"
        "path=C:\\\\x\na=4\nend=\\"
    )
    expected = {"a": "4", "b": "2 ", "c": "3", "d": "", "e": "xy", "f=g": "é\t\\"}
    assert read_properties(text) == expected | {"path": "C:\\x", "end": ""}
    assert read_properties(r"password=\ud83d\udd11\ufeff") == {"password": "\U0001f511\ufeff"}
    with pytest.raises(InvalidRequest):
        read_properties("= x")


def test_users_are_added_changed_listed_and_deleted(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("first\n")
    with broker(security=Security(users={"admin": "x"})) as kafka:
        admin_options = ["--ca-file", ca_file(kafka), "--user", "admin"]
        admin_variables = {"TIDINGS_PASSWORD": "x"}

        def users(*arguments: str, **keywords: Any) -> Result:
            return run(
                kafka, "users", *arguments, *admin_options, variables=admin_variables, **keywords
            )

        def can_log_in(password: str) -> bool:
            bob_options = ["--ca-file", ca_file(kafka), "--user", "bob"]
            result = CliRunner().invoke(
                main,
                ["topics", "list", *bob_options, "--broker", kafka.bootstrap_servers],
                env={"TIDINGS_PASSWORD": password},
            )
            return result.exit_code == 0

        users("add", "bob", "--password-file", str(password))
        assert can_log_in("first")
        producer = Producer(kafka.client("bob", password="first").confluent_kafka)
        producer.produce("news", b"x")
        assert producer.flush(30) == 0
        assert "already" in users("add", "bob", stdin="y\ny\n", status=1).output
        users("password", "bob", stdin="second\nsecond\n")
        assert can_log_in("second")
        assert not can_log_in("first")
        assert msgspec.json.decode(users("list", "--json").stdout) == [
            {"user": "admin", "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"]},
            {"user": "bob", "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"]},
        ]
        assert "ACL" not in users("delete", "bob").output
        assert not can_log_in("second")
        assert "bob" not in users("list").stdout
        for arguments in (["delete", "bob"], ["password", "bob"]):
            assert "User bob does not exist" in users(*arguments, stdin="z\nz\n", status=1).output


def test_deleting_a_user_warns_about_remaining_acls(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("first")
    security = Security(protocol="SASL_PLAINTEXT", users={"admin": "x"}, super_users=["admin"])
    with broker(security=security) as kafka:

        def run_as_admin(*arguments: str) -> str:
            return run(
                kafka, *arguments, "--user", "admin", variables={"TIDINGS_PASSWORD": "x"}
            ).output

        run_as_admin("users", "add", "bob", "--password-file", str(password))
        run_as_admin("acls", "add", "--principal", "bob", "--allow", "read", "--topic", "news")
        assert "1 ACL will stay" in run_as_admin("users", "delete", "bob")
        output = run_as_admin("users", "add", "bob", "--password-file", str(password))
        assert "bob already has 1 ACL" in output


def test_deleting_a_user_warns_about_remaining_quotas() -> None:
    with broker() as kafka:
        run(kafka, "users", "add", "bob", stdin="x\nx\n")
        limit = ["--alter", "--user", "bob", "--add-config", "producer_byte_rate=1MiB"]
        CliRunner().invoke(load_tool("kafka-configs"), [*limit, "-b", kafka.bootstrap_servers])
        assert "1 quota will stay" in run(kafka, "users", "delete", "bob").output
        output = run(kafka, "users", "add", "bob", stdin="x\nx\n").output
        assert "Quota of the user bob: producer_byte_rate 1 MiB a second" in output
