"""Tests for cluster settings and their validation."""

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest
from click.testing import CliRunner, Result

from tidings.cli import main
from tidings.deployment.location import ClusterLocation
from tidings.kafka import serve
from tidings.kafka.settings import BrokerSettings

ORDER = "etcd://user:word@one:2379,two:2379"
BLOBS = "s3://bucket/path?region=nowhere"
POSTGRES = "postgres://user:word@host/database?sslmode=disable"
SECRET = "a secret of some more than 16 bytes"


class ServeArguments(NamedTuple):
    settings: BrokerSettings
    place: Path | ClusterLocation | None


class Command:
    """Runs `tidings serve` and records its settings instead of starting a broker."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._started: list[ServeArguments] = []

        def run(
            settings: BrokerSettings, place: Path | ClusterLocation | None, **_: object
        ) -> None:
            self._started.append(ServeArguments(settings, place))

        monkeypatch.setattr(serve, "run", run)

    def __call__(self, *options: str, variables: Mapping[str, str] | None = None) -> Result:
        return CliRunner().invoke(main, ["serve", *options], env=variables)

    def place(self, *options: str, variables: Mapping[str, str] | None = None) -> ClusterLocation:
        result = self(*options, variables=variables)
        assert result.exit_code == 0, result.output
        place = self._started.pop().place
        assert isinstance(place, ClusterLocation)
        return place

    def usage_error(self, *options: str, variables: Mapping[str, str] | None = None) -> str:
        result = self(*options, variables=variables)
        assert result.exit_code == 2, result.output
        assert not self._started
        return " ".join(result.output.split())


@pytest.fixture
def command(monkeypatch: pytest.MonkeyPatch) -> Command:
    return Command(monkeypatch)


@pytest.mark.parametrize(
    "options",
    [
        ["--order", "etcd://user:word@[::1", "--blobs", BLOBS],
        ["--order", ORDER, "--blobs", "s3://user:word@[::1"],
        ["--store", "postgres://user:word@[::1/database"],
    ],
)
def test_malformed_url_error_hides_password(command: Command, options: list[str]) -> None:
    message = command.usage_error(*options)
    assert "The URL of a store is malformed" in message
    assert "word" not in message


def test_order_and_blobs_options_configure_a_cluster(command: Command) -> None:
    place = command.place("--order", ORDER, "--blobs", BLOBS)
    assert (place.order, place.blobs, place.node_id, place.secret) == (ORDER, BLOBS, None, None)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--memory"], 16 * 2**20),
        (["--store", POSTGRES], 32 * 2**20),
        (["--store", POSTGRES, "--pipelined-bytes-max", "16"], 16),
    ],
)
def test_cluster_has_higher_default_pipelining_limit(
    command: Command, options: list[str], expected: int
) -> None:
    assert command(*options).exit_code == 0
    assert command._started.pop().settings.pipelined_bytes_max == expected


@pytest.mark.parametrize(
    ("options", "delay_ms"),
    [
        (["--store", POSTGRES], 20_000),
        (["--order", POSTGRES, "--blobs", POSTGRES], 20_000),
        (["--order", ORDER, "--blobs", BLOBS], 3_600_000),
        (["--order", ORDER, "--blobs", BLOBS, "--blob-delete-delay-ms", "5"], 5),
    ],
)
def test_cluster_erases_by_default_and_keeps_garbage_longer_on_separate_stores(
    command: Command, options: list[str], delay_ms: int
) -> None:
    assert command(*options).exit_code == 0
    settings = command._started.pop().settings
    assert (settings.blob_delete_delay_ms, settings.erasure_max_lag_ms) == (delay_ms, 604_800_000)


def test_postgres_store_serves_as_order_and_blob_store(command: Command) -> None:
    place = command.place("--store", POSTGRES)
    assert place.order == place.blobs == POSTGRES


def test_store_description_omits_credentials(command: Command) -> None:
    place = command.place("--order", ORDER, "--blobs", BLOBS)
    assert str(place) == "etcd://one:2379,two:2379 and s3://bucket/path"
    assert str(command.place("--store", POSTGRES)) == "postgres://host/database"
    assert "word" not in repr(place)


def test_all_cluster_options_are_applied(command: Command, tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_text(f"{SECRET}\n")
    options = ["--order", ORDER, "--blobs", BLOBS, "--node-id", "1", "--rack", "r"]
    options += ["--gossip-port", "9094", "--gossip-advertise", "inside:1"]
    place = command.place(*options, "--cluster-secret-file", str(file))
    assert (place.node_id, place.rack, place.gossip_port) == (1, "r", 9094)
    assert place.gossip_advertised == ("inside", 1)
    assert (place.secret, place.secret_file) == (SECRET.encode(), file)
    assert SECRET not in repr(place)


def test_cluster_secret_is_read_from_environment(command: Command) -> None:
    variables = {"TIDINGS_CLUSTER_SECRET": SECRET}
    assert command.place("--store", POSTGRES, variables=variables).secret == SECRET.encode()


def test_cluster_settings_are_read_from_environment(command: Command) -> None:
    variables = {"TIDINGS_SERVE_STORE": POSTGRES, "TIDINGS_SERVE_NODE_ID": "7"}
    place = command.place(variables=variables)
    assert (place.order, place.node_id) == (POSTGRES, 7)


@pytest.mark.parametrize(
    ("options", "expected_error"),
    [
        (["--order", ORDER], "Add --blobs"),
        (["--blobs", BLOBS], "Add --order"),
        (["--store", ORDER], "use --order and --blobs"),
        (["--store", POSTGRES, "--order", ORDER], "--store and --order conflict"),
        (["--store", POSTGRES, "--data", "d"], "--store and --data conflict"),
        (["--store", POSTGRES, "--memory"], "--store and --memory conflict"),
        (["--store", "jdbc:postgresql://h/d"], "Start the URL with postgres://"),
        (["--store", "postgresql+asyncpg://h/d"], "Start the URL with postgres://"),
        (["--order", "redis://h", "--blobs", BLOBS], "redis: is not an order store"),
        (["--order", ORDER, "--blobs", "ftp://h"], "ftp: is not a blob store"),
        (["--gossip-port", "1"], "--gossip-port applies only to brokers in a cluster"),
        (["--store", POSTGRES, "--gossip-advertise", "host"], "'host' is not an address"),
    ],
)
def test_inconsistent_settings_are_rejected(
    command: Command, options: list[str], expected_error: str
) -> None:
    assert expected_error in command.usage_error(*options)


def test_short_secret_is_rejected_without_being_shown(command: Command) -> None:
    message = command.usage_error("--store", POSTGRES, variables={"TIDINGS_CLUSTER_SECRET": "tiny"})
    assert "needs at least 16" in message
    assert "tiny" not in message


def test_wildcard_host_requires_advertised_address() -> None:
    options = ["--store", "postgres://127.0.0.1:1/x", "--host", "0.0.0.0"]
    result = CliRunner().invoke(main, ["serve", *options])
    assert result.exit_code == 2
    assert "--advertise HOST:PORT" in result.output
    options = ["--store", "postgres://127.0.0.1:1/x", "--listen", "outside=0.0.0.0:1"]
    result = CliRunner().invoke(main, ["serve", *options])
    assert result.exit_code == 2
    assert "--advertise outside=HOST:PORT" in result.output
