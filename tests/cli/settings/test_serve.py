"""Tests for the sources and validation of `tidings serve` settings."""

import dataclasses
from pathlib import Path

import pytest

from tests.support.cli.serve_command import Command
from tidings.cli.settings.serve import FIELDS, SERVE_SETTINGS
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.protocol.security.settings import ClientAuth, LoginSettings, TlsSettings, TokenSettings


@pytest.fixture
def command(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Command:
    return Command(monkeypatch, tmp_path / "tidings.toml")


def test_serve_without_options_uses_defaults(command: Command) -> None:
    assert command.startup_config() == (BrokerSettings(), Path("tidings-data"))


def test_option_overrides_environment_and_environment_overrides_file(command: Command) -> None:
    file = "port = 1\npartitions = 2\nretention_ms = 3\nauto_create = false"
    variables = {"TIDINGS_SERVE_PORT": "4", "TIDINGS_SERVE_PARTITIONS": "5"}
    settings, _ = command.startup_config("--port", "6", file=file, variables=variables)
    assert (settings.port, settings.num_partitions, settings.retention_ms) == (6, 5, 3)
    assert not settings.auto_create_topics


def test_config_file_path_is_read_from_environment(command: Command, tmp_path: Path) -> None:
    file = tmp_path / "other.toml"
    file.write_text('data = "there"')
    assert command.startup_config(variables={"TIDINGS_SERVE_CONFIG": str(file)}).data == Path(
        "there"
    )


AT_THEIR_MAXIMUM = (
    "group_share_max_delivery_count_limit",
    "group_share_max_partition_max_record_locks",
)


def test_every_broker_setting_can_be_changed(command: Command) -> None:
    fields = {
        field.name: getattr(BrokerSettings(), field.name)
        for field in dataclasses.fields(BrokerSettings)
    }
    lines = ['advertise = "log.example:19092"', 'listen = "outside=0.0.0.0:19092"']
    for key, field in FIELDS.items():
        match fields[field]:
            case bool(default):
                lines.append(f"{key} = {str(not default).lower()}")
            case "bidirectional":
                lines.append(f'{key} = "disabled"')
            case "":
                lines.append(f'{key} = "10.0.0.7:100"')
            case int(default) if field in AT_THEIR_MAXIMUM:
                lines.append(f"{key} = {default - 1}")
            case 2147483647:
                lines.append(f"{key} = 100")
            case str():
                lines.append(f'{key} = "::1"')
            case None if field in ("metrics_host", "rack"):
                lines.append(f'{key} = "127.0.0.1"')
            case None if field in ("hold_format_level", "journal_linger_ms"):
                lines.append(f"{key} = 10")
            case None:
                lines.append(f"{key} = {9463 if 'heartbeat' in key else 9464}")
            case int(default) | float(default):
                lines.append(f"{key} = {default + 1}")
            case () if field == "topic_defaults":
                lines.append(f'{key} = "compression.type=lz4"')
            case () if field == "client_zones":
                lines.append(f'{key} = "a=10.0.0.0/8"')
            case ():
                lines.append(f'{key} = "User:admin"')
            case other:
                pytest.fail(f"add a case that changes the default {other}")
    lines += [f'ssl_keystore_location = "{__file__}"', "connections_max_reauth_ms = 1"]
    settings, _ = command.startup_config(file="\n".join(lines))
    # Disabling the unnamed listener has its own test.
    del fields["has_unnamed_listener"]
    # Only a Kafka configuration sets these.
    del fields["container_network"], fields["declared_topics"]
    # Only `tidings run` sets this.
    del fields["declared_group_configs"]
    # The queues have their own tests.
    del fields["declared_queues"]
    # This is derived from the memory limit.
    del fields["memory_scale"]
    for name, default in fields.items():
        assert getattr(settings, name) != default, name


def test_super_users_require_authenticating_listener(command: Command) -> None:
    options = ["--super-users", "User:CN=admin,O=us; User:ops"]
    text = command.usage_error(*options)
    assert "no listener authenticates clients" in text
    assert command.startup_config(
        *options, "--allow-everyone-if-no-acl-found"
    ).settings.super_users == (
        "User:CN=admin,O=us",
        "User:ops",
    )
    assert command.startup_config("--super-users", "User:ANONYMOUS").settings.super_users
    assert command.startup_config(
        *options, "--listen", "inside=SASL_PLAINTEXT://:9093"
    ).settings.super_users
    assert "'admin' is not a principal. Use User:NAME" in command.usage_error(
        "--super-users", "admin"
    )


PROTOCOLS = ["--listener-security-protocol-map"]
OUTSIDE = "outside=0.0.0.0:19092"


def test_listeners_have_names_and_advertised_addresses(command: Command) -> None:
    options = ["--listen", f"{OUTSIDE}, vpn=[::1]:0"]
    settings, _ = command.startup_config(*options, "--advertise", "inside:9,outside=log.example:7")
    assert (settings.advertised_host, settings.advertised_port) == ("inside", 9)
    outside, vpn = settings.listeners
    assert outside == ListenerSettings("outside", "0.0.0.0", 19092, "log.example", 7)
    assert vpn == ListenerSettings("vpn", "::1", 0)


@pytest.mark.parametrize("spelling", ["127.0.0.2:7", "PLAINTEXT://127.0.0.2:7", " 127.0.0.2:7"])
def test_unnamed_listener_sets_host_and_port(command: Command, spelling: str) -> None:
    settings, _ = command.startup_config("--listen", spelling)
    assert settings == BrokerSettings(host="127.0.0.2", port=7)
    assert command.startup_config("--listen", spelling, "--port", "7").settings == settings
    assert "conflict" in command.usage_error("--listen", spelling, "--port", "8")
    over_file = command.startup_config("--listen", spelling, file='host = "::1"\nport = 8').settings
    assert over_file == settings
    under_option = command.startup_config("--port", "8", file=f'listen = "{spelling}"').settings
    assert under_option == BrokerSettings(host="127.0.0.2", port=8)


def test_listeners_accept_kafka_syntax(command: Command) -> None:
    listeners = "PLAINTEXT://:9093,EXTERNAL://0.0.0.0:9094"
    advertised = "PLAINTEXT://kafka:9093,EXTERNAL://localhost:9094"
    settings, _ = command.startup_config("--listen", listeners, "--advertise", advertised)
    assert (settings.host, settings.port) == ("0.0.0.0", 9093)
    assert (settings.advertised_host, settings.advertised_port) == ("kafka", 9093)
    assert settings.listeners == (ListenerSettings("EXTERNAL", "0.0.0.0", 9094, "localhost", 9094),)


def test_listener_protocols_come_from_scheme_or_protocol_map(command: Command) -> None:
    spelling = "PLAINTEXT://:9093,SASL_SSL://:9094,vpn=ssl://[::1]:7,INSIDE://:8,OTHER://:9"
    protocols = [*PROTOCOLS, "PLAINTEXT:PLAINTEXT,INSIDE:SASL_PLAINTEXT,OTHER:PLAINTEXT,NONE:SSL"]
    settings, _ = command.startup_config("--listen", spelling, *protocols)
    assert (settings.has_unnamed_listener, settings.port) == (True, 9093)
    assert {listener.name: listener.protocol for listener in settings.listeners} == {
        "SASL_SSL": "SASL_SSL",
        "vpn": "SSL",
        "INSIDE": "SASL_PLAINTEXT",
        "OTHER": "PLAINTEXT",
    }


def test_secure_listener_disables_default_plaintext_listener(command: Command) -> None:
    secure = ["--listen", "SASL_SSL://0.0.0.0:9094"]
    settings, _ = command.startup_config(*secure, "--advertise", "log.example:7")
    (listener,) = settings.every_listener
    assert (listener.name, listener.port, listener.advertised_host) == (
        "SASL_SSL",
        9094,
        "log.example",
    )
    for explicit in (["--port", "9092"], ["--host", "127.0.0.1"]):
        assert len(command.startup_config(*secure, *explicit).settings.every_listener) == 2
    assert (
        len(command.startup_config("--listen", "SSL://h:1,127.0.0.1:9").settings.every_listener)
        == 2
    )
    assert len(command.startup_config("--listen", "inside=h:1").settings.every_listener) == 2


def test_certificate_and_key_come_from_files(command: Command, tmp_path: Path) -> None:
    files = {name: tmp_path / name for name in ("both", "key", "password", "authorities")}
    for file in files.values():
        file.write_text("secret\n")
    options = {
        "--listen": "SSL://h:1",
        "--ssl-keystore-location": files["both"],
        "--ssl-key-location": files["key"],
        "--ssl-key-password-file": files["password"],
        "--ssl-truststore-location": files["authorities"],
        "--ssl-client-auth": "required",
        "--ssl-principal-mapping-rules": "RULE:CN=(.*)/$1/",
    }
    arguments = [str(word) for pair in options.items() for word in pair]
    assert command.startup_config(*arguments).settings.tls == TlsSettings(
        files["both"],
        files["key"],
        "secret",
        files["authorities"],
        ClientAuth.REQUIRED,
        "RULE:CN=(.*)/$1/",
    )


def test_initial_users_come_from_a_file_or_a_variable(command: Command, tmp_path: Path) -> None:
    file = tmp_path / "users"
    file.write_text("# who may do everything: one\nadmin:pass:word\n\n bob : secret \n#eve:old\n")
    users = (("admin", "pass:word"), ("bob", "secret"))
    secure = ["--listen", "SASL_SSL://h:1"]
    login = command.startup_config(*secure, "--users-file", str(file)).settings.login
    assert login == LoginSettings(first_users=users)
    assert "secret" not in repr(login)
    variables = {"TIDINGS_USERS": "admin:pass:word\nbob:secret"}
    assert command.startup_config(*secure, variables=variables).settings.login.first_users == users
    assert "there is no SASL listener" in " ".join(command.usage_error(variables=variables).split())
    file.write_text("admin:x\nsecret")
    message = command.usage_error("--users-file", str(file))
    assert "Line 2 of" in message
    assert "secret" not in message
    file.write_text("admin:x\nadmin:y")
    assert "repeats a user" in command.usage_error("--users-file", str(file))
    file.write_text(f"{'a' * 1001}:x")
    assert "longer than 1000 characters" in command.usage_error("--users-file", str(file))


def test_oauthbearer_settings_require_jwks_url(command: Command, tmp_path: Path) -> None:
    file = tmp_path / "keys.json"
    file.touch()
    url = "https://id.example/keys"
    jwks_option = ["--listen", "SASL_PLAINTEXT://h:1", "--sasl-oauthbearer-jwks-endpoint-url"]
    assert command.startup_config(*jwks_option, str(file)).settings.login.tokens == TokenSettings(
        str(file)
    )
    assert command.startup_config(
        *jwks_option, file.as_uri()
    ).settings.login.tokens == TokenSettings(str(file))
    options = ["--sasl-oauthbearer-expected-issuer", "us"]
    options += ["--sasl-oauthbearer-expected-audience", "log, x"]
    options += ["--sasl-oauthbearer-sub-claim-name", "name"]
    tokens = command.startup_config(*jwks_option, url, *options).settings.login.tokens
    assert tokens == TokenSettings(url, "us", ("log", "x"), "name")
    assert "Add --sasl-oauthbearer-jwks-endpoint-url" in " ".join(
        command.usage_error(*options).split()
    )


@pytest.mark.parametrize(
    "spelling",
    [
        "0.0.0.0:9092",
        "[::]:9092",
        "my broker:9092",
        "a:9092;b:9092",
        "http://a:9092",
        "HTTP://a:9092",
        "$(POD_IP):9092",
        "a:9092/x",
        "a:1,b",
        "[a]:9092",
        "1::2::3:9092",
        "a:9_2",
        "a:٣",
        ":9092",
    ],
)
def test_unusable_advertised_address_is_rejected(command: Command, spelling: str) -> None:
    assert "Invalid value for --advertise" in command.usage_error("--advertise", spelling)


def test_listeners_can_be_set_by_environment_and_file(command: Command) -> None:
    variables = {"TIDINGS_SERVE_LISTEN": OUTSIDE, "TIDINGS_SERVE_ADVERTISE": "outside=a:1"}
    by_variable = command.startup_config(variables=variables).settings
    by_file = command.startup_config(
        file=f'listen = "{OUTSIDE}"\nadvertise = "outside=a:1"'
    ).settings
    assert by_variable == by_file
    assert by_file.listeners[0].advertised_host == "a"
    assert by_file.advertised_host is None


@pytest.mark.parametrize(
    ("options", "expected_error"),
    [
        (["--listen", "a=nowhere"], "'nowhere' is not an address"),
        (["--listen", "a b=h:1"], "'a b=h:1' must start with a listener name"),
        (["--listen", "=h:1"], "'=h:1' must start with a listener name"),
        (["--listen", "a=h:1,"], "'' is not an address"),
        (["--listen", "a=h:1,a=h:2"], "two addresses for one listener"),
        (["--advertise", "h:1,h:2"], "two addresses for one listener"),
        (["--advertise", "h:0"], "'h:0' is not an address"),
        (["--advertise", "outside=h:1"], "Add --listen outside=HOST:PORT"),
        (["--advertise", "SSL://h:1"], "Add --listen SSL=HOST:PORT"),
        (["--listen", "SSL://h:1,a=h:2", "--advertise", "x:1"], "Use --advertise SSL=HOST:PORT"),
        (["--listen", "a=SSL://h:1", "--advertise", "a=SASL_SSL://h:1"], "cannot have two protoc"),
        (["--listen", "a=h:1", *PROTOCOLS, "b:SSL"], "has no protocol for the listener a"),
        (["--listen", "a=SSL://h:1", *PROTOCOLS, "a:SASL_SSL"], "cannot have two protocols"),
        ([*PROTOCOLS, "a=SSL"], "Invalid listener protocol mapping"),
        ([*PROTOCOLS, "a:TLS"], "PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL"),
        ([*PROTOCOLS, "SSL:PLAINTEXT"], "named SSL cannot use the protocol PLAINTEXT"),
    ],
)
def test_invalid_listeners_are_rejected(
    command: Command, options: list[str], expected_error: str
) -> None:
    assert expected_error in " ".join(command.usage_error(*options).split())


@pytest.mark.extended
def test_every_setting_has_an_environment_variable(command: Command) -> None:
    bad = {"data": __file__, "ready_file": str(Path(__file__).parent)}
    for setting in SERVE_SETTINGS:
        if setting.key not in ("host", "rack", "dead_letter_topic_prefix"):
            value = bad.get(setting.key, "§")
            message = command.usage_error(variables={setting.variable: value})
            assert f"{setting.variable} in the environment" in message


def test_empty_variable_counts_as_unset(command: Command) -> None:
    assert command.startup_config(variables={"TIDINGS_SERVE_PORT": ""}).settings.port == 9092


@pytest.mark.parametrize(
    ("name", "suggestion"),
    [("TIDINGS_SERVE_PROT", "TIDINGS_SERVE_PORT"), ("TIDINGS_SERVE_ZZZ", "--help lists all")],
)
def test_unknown_variable_is_rejected_with_suggestion(
    command: Command, name: str, suggestion: str
) -> None:
    message = command.usage_error(variables={name: "1"})
    assert f"{name} in the environment is not a setting. " in message
    assert suggestion in message


def kubernetes_variables(service: str, port_name: str) -> dict[str, str]:
    """Return the variables that Kubernetes injects for a Service of this name."""
    name = service.upper().replace("-", "_")
    url = "tcp://10.0.0.1:9092"
    return {
        f"{name}_SERVICE_HOST": "10.0.0.1",
        f"{name}_SERVICE_PORT": "9092",
        f"{name}_SERVICE_PORT_{port_name.upper()}": "9092",
        f"{name}_PORT": url,
        f"{name}_PORT_9092_TCP": url,
        f"{name}_PORT_9092_TCP_PROTO": "tcp",
        f"{name}_PORT_9092_TCP_PORT": "9092",
        f"{name}_PORT_9092_TCP_ADDR": "10.0.0.1",
    }


@pytest.mark.parametrize(
    "service",
    [
        "tidings",
        "tidings-serve",
        "tidings-serve-metrics",
        "tidings-serve-gossip",
        "tidings-serve-a",
    ],
)
def test_kubernetes_service_variables_are_ignored(command: Command, service: str) -> None:
    variables = kubernetes_variables(service, "kafka")
    assert command.startup_config(variables=variables) == (BrokerSettings(), Path("tidings-data"))


def test_settings_accept_units_quotes_and_any_case(command: Command) -> None:
    variables = {
        "TIDINGS_SERVE_PORT": '"19092"',
        "TIDINGS_SERVE_RETENTION_MS": "7d",
        "TIDINGS_SERVE_LOG_LEVEL": "WARN",
        "TIDINGS_SERVE_MEMORY_BYTES_MAX": "'64MiB'",
        "TIDINGS_SERVE_NODE_ID": "''",
    }
    file = """
        partitions = "3"
        auto_create = "False"
        idle_timeout = "2m"
        retention_bytes = "1.5 GB"
        offsets_retention_minutes = "12h"
        log_format = "JSON"
    """
    options = ["--shutdown-timeout", "1500ms", "--cache-bytes-max", "64Mi"]
    settings, _ = command.startup_config(*options, variables=variables, file=f"\ufeff{file}")
    assert settings == BrokerSettings(
        port=19092,
        retention_ms=7 * 24 * 3600 * 1000,
        memory_bytes_max=64 * 1024 * 1024,
        num_partitions=3,
        auto_create_topics=False,
        idle_patience_s=120.0,
        retention_bytes=1_500_000_000,
        offsets_retention_minutes=12 * 60,
        shutdown_patience_s=1.5,
        cache_bytes_max=64 * 1024 * 1024,
    )


@pytest.mark.parametrize(
    ("options", "expected_error"),
    [
        (["--memory-bytes-max", "64M"], "write 64MB for powers of 1000 or 64MiB"),
        (["--memory-bytes-max", "64 potatoes"], "is not a size"),
        (["--retention-ms", "7 moons"], "The units are ms, s, m, h, d and w"),
        (["--offsets-retention-minutes", "90s"], "more precise than this setting"),
        (["--host", "my broker"], "is not a host name or IP address"),
        (["--log-level", "loud"], "'loud' is not one of"),
    ],
)
def test_ambiguous_or_invalid_value_is_rejected(
    command: Command, options: list[str], expected_error: str
) -> None:
    assert expected_error in " ".join(command.usage_error(*options).split())


@pytest.mark.parametrize("quote", ["", "'", '"'])
def test_data_path_expands_tilde(
    command: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, quote: str
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    spelling = f"{quote}~/records{quote}"
    assert command.startup_config("--data", spelling).data == tmp_path / "records"
    assert (
        command.startup_config(variables={"TIDINGS_SERVE_DATA": spelling}).data
        == tmp_path / "records"
    )
    assert command.startup_config(file=f"data = '''{spelling}'''").data == tmp_path / "records"


def test_data_option_accepts_memory_spellings(command: Command) -> None:
    for spelling in ("memory:", ":memory:"):
        assert command.startup_config("--data", spelling).data is None


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("metrics-port = 9464", "not a setting. Did you mean metrics_port?"),
        ("[server]\nport = 1", "server in "),
        ("port = 99999", "port in "),
        ("port = 1.5", "1.5 is not an integer"),
        ("port = true", "True is not an integer"),
        ('port = "high"', "'high' is not a valid integer"),
        ("auto_create = 1", "1 is not true or false"),
        ("data = 7", "7 is not a quoted string"),
        ("shutdown_timeout = nan", "shutdown_timeout in "),
        ("idle_timeout = 'never'", "idle_timeout in "),
        ('advertise = "nowhere"', "Use HOST:PORT"),
        ("port = ", "is not valid TOML"),
        ("group_session_timeout_min_ms = 2_000_000", "Change one of them"),
        ("group_consumer_session_timeout_ms = 5_000", "removed between two heartbeats"),
    ],
)
def test_invalid_config_file_line_is_reported(command: Command, file: str, expected: str) -> None:
    message = " ".join(command.usage_error(file=file).split())
    assert expected in message


def test_invalid_option_is_reported_by_name(command: Command) -> None:
    assert "for --port: 'x' is not" in command.usage_error("--port", "x")


def test_memory_and_data_folder_are_mutually_exclusive(command: Command) -> None:
    message = command.usage_error("--data", "there", file="memory = true")
    assert "memory in " in message
    assert "--data conflict" in " ".join(message.split())
    started = command.startup_config("--data", "there", "--no-memory", file="memory = true")
    assert started.data == Path("there")
    assert command.startup_config("--memory").data is None


@pytest.mark.parametrize(
    "source",
    [
        {"options": ["--topic", "orders:3", "--topic", "news"]},
        {"variables": {"TIDINGS_SERVE_TOPIC": "orders:3 news"}},
        {"file": 'topic = ["orders:3", "news"]'},
    ],
)
def test_topics_are_declared_by_option_variable_or_file(command: Command, source) -> None:
    settings, _ = command.startup_config(*source.pop("options", ()), **source)
    assert [topic[:2] for topic in settings.declared_topics] == [("orders", 3), ("news", None)]


def test_topics_in_a_file_must_be_a_list(command: Command) -> None:
    assert "is not a list" in command.usage_error(file='topic = "orders"')
