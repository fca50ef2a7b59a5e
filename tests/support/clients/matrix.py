"""Runs the scenarios with a client release, on Tidings or on Apache Kafka, and stores results."""

import contextlib
import itertools
import re
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from tests.support.clients.client_run import run_scenarios
from tests.support.clients.group_scenarios import GROUP_SCENARIOS, run_group_scenario
from tests.support.clients.kafka_broker import SHORT_GROUP_TIMEOUTS
from tests.support.clients.releases import Release
from tests.support.clients.scenarios import APPLICATION_EXPECTED, EXPECTED, LOGINS, matches
from tests.support.servers import brokers
from tests.support.servers.ports import free_port
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.testing.security import ClientSettings, new_authority
from tidings.types import Json

KAFKA_VERSIONS = {"3.9.2": "3.9.2", "4.4.0": None}
"""The Kafka releases that repeat failed scenarios, each with its argument for `brokers.kafka`.

Kafka 3 accepts the request versions that Kafka 4 dropped, so it is the stricter comparison for old
clients.
"""

_USER, _PASSWORD = "alice", "alice-secret"

_CLOCK_MS = re.compile(rb"\b\d{13}\b")

_RUN_NUMBERS = itertools.count()
"""Gives repeated runs distinct topic names."""


class Results(msgspec.Struct):
    """The output lines of one release, by scenario."""

    tidings: dict[str, Json]
    kafka: dict[str, dict[str, Json]] = {}
    """Output lines by Kafka version, only for the scenarios that failed on Tidings."""


class Target(NamedTuple):
    """A running broker."""

    address: str
    secure_address: str
    """The address of the SASL_SSL listener."""
    authority: Path
    """The CA certificate that clients must trust."""


def has_failed(release: Release, scenario: str, line: Json) -> bool:
    """Whether the client supports a scenario and did not report the expected result."""
    if "unsupported" in line:
        return False
    if scenario in GROUP_SCENARIOS:
        _, expected = GROUP_SCENARIOS[scenario]
    else:
        name = release.scenarios[0] if scenario in LOGINS else scenario
        expected = (EXPECTED | APPLICATION_EXPECTED)[name]
    return "observed" not in line or not matches(line["observed"], expected)


def failures(release: Release, lines: dict[str, Json]) -> list[str]:
    """Return the scenarios that failed."""
    return [scenario for scenario, line in lines.items() if has_failed(release, scenario, line)]


def is_same(line: Json, other: Json) -> bool:
    """Whether two output lines are equal, apart from wall-clock timestamps."""
    first, second = (_CLOCK_MS.sub(b"0", msgspec.json.encode(item)) for item in (line, other))
    return first == second


def fails_on_kafka(release: Release, results: Results, scenario: str) -> bool:
    """Whether a scenario failed on every Kafka version, and on one exactly as on Tidings."""
    lines = [results.kafka.get(version, {}).get(scenario) for version in KAFKA_VERSIONS]
    return any(is_same(line, results.tidings[scenario]) for line in lines) and all(
        line is not None and has_failed(release, scenario, line) for line in lines
    )


def run_release(release: Release, target: Target, scenarios: Sequence[str]) -> dict[str, Json]:
    """Return the client's output line for each scenario.

    Raises:
        Missing: The release cannot be fetched.
    """
    command = release.command()
    prefix = f"{release.name}-{next(_RUN_NUMBERS)}"
    plain = [name for name in scenarios if name not in GROUP_SCENARIOS and name not in LOGINS]
    lines = run_scenarios(command, target.address, prefix, plain) if plain else {}
    for scenario in scenarios:
        if scenario in LOGINS:
            lines[scenario] = _log_in(release, target, f"{prefix}-{scenario}", LOGINS[scenario])
        elif scenario in GROUP_SCENARIOS:
            try:
                observed = run_group_scenario(command, target.address, prefix, scenario)
                lines[scenario] = {"observed": observed}
            except AssertionError as error:
                lines[scenario] = {"error": str(error)}
    return lines


def _log_in(release: Release, target: Target, prefix: str, mechanism: str) -> Json:
    address, protocol = target.secure_address, SecurityProtocol.SASL_SSL
    settings = ClientSettings(
        address, protocol, mechanism, _USER, _PASSWORD, target.authority, None, str
    )
    scenario = release.scenarios[0]
    return run_scenarios(release.command(), address, prefix, [scenario], settings)[scenario]


@contextlib.contextmanager
def _certificates() -> Iterator[tuple[Path, Path]]:
    """Yield the paths of a CA certificate and of the broker's PEM keystore."""
    with tempfile.TemporaryDirectory(prefix="tidings-matrix-") as folder:
        authority = new_authority(Path(folder))
        yield authority.certificate, authority.issue("broker", ["localhost", "127.0.0.1"])


@contextlib.contextmanager
def tidings() -> Iterator[Target]:
    """Run Tidings with a plaintext and a SASL_SSL listener."""
    secure = f"127.0.0.1:{free_port()}"
    with _certificates() as (authority, keystore):
        users = authority.with_name("users")
        users.write_text(f"{_USER}:{_PASSWORD}\n")
        options = [
            *SHORT_GROUP_TIMEOUTS,
            *("--no-console", "--no-schema-registry", "--host", "127.0.0.1"),
            *("--listen", f"SASL_SSL://{secure}", "--users-file", str(users)),
            *("--ssl-keystore-location", str(keystore)),
        ]
        with brokers.tidings(*options) as broker:
            yield Target(broker.address, secure, authority)


@contextlib.contextmanager
def kafka(version: str) -> Iterator[Target]:
    """Run Apache Kafka with the same listeners and the same user."""
    secure = f"127.0.0.1:{free_port()}"
    protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL"
    jaas = "listener.name.sasl_ssl.{}.sasl.jaas.config=org.apache.kafka.common.security.{};"
    with (
        _certificates() as (authority, keystore),
        brokers.kafka(
            version=KAFKA_VERSIONS[version],
            is_measured=False,
            more_listeners=[f"SASL_SSL://{secure}"],
            format_options=["--add-scram", f"SCRAM-SHA-256=[name={_USER},password={_PASSWORD}]"],
            settings=[
                f"listener.security.protocol.map={protocols}",
                "ssl.keystore.type=PEM",
                f"ssl.keystore.location={keystore}",
                "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
                jaas.format("plain", f'plain.PlainLoginModule required user_{_USER}="{_PASSWORD}"'),
                jaas.format("scram-sha-256", "scram.ScramLoginModule required"),
            ],
        ) as broker,
    ):
        yield Target(broker.address, secure, authority)
