"""Compares every broker, topic and group config with Apache Kafka's. Part of `make clients`.

Both brokers describe their configs, and validate the same values: those around either side's
bounds, special values such as -1, and malformed ones. Startup configs are checked with Kafka's
validators and with `tidings serve`. configs.toml lists the expected differences. The exit status is
1 if a difference is not listed, or if a listed one no longer exists.
"""

# ruff: noqa: T201 -- a command

import asyncio
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.cli.serve_command import Command
from tests.support.servers import brokers, dependencies
from tidings.client.connection import Connection, connect
from tidings.inputs.config_type import Config, ConfigType, InvalidConfig
from tidings.inputs.topic_configs import TOPIC_CONFIGS
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS, TOPIC_CONFIG_OF
from tidings.kafka.configs.group_configs import GROUP_CONFIGS

HERE = Path(__file__).parent
TOPIC = "configs"

RESOURCES = {"topic": (2, TOPIC), "broker": (4, "1"), "group": (32, "readers")}
"""The resource type and name in a request, by kind of config."""

TABLES: dict[str, Mapping[str, Config]] = {
    "topic": TOPIC_CONFIGS,
    "broker": BROKER_CONFIGS,
    "group": GROUP_CONFIGS,
}

INTEGERS = [-(2**31), -3, -2, -1, 0, 1, 2, 100, 10_000, 10**6, 2**31 - 1, 2**31, 2**63 - 1, 2**63]

VALUES = {
    ConfigType.BOOLEAN: ["true", "false", " TRUE", "yes", "1", ""],
    ConfigType.INT: [*map(str, INTEGERS), "+7", " 7", "1.5", "many", ""],
    ConfigType.DOUBLE: ["-1", "-0.1", "0", "0.5", "1", "1.1", "1e9", "many", ""],
    ConfigType.STRING: [
        "",
        "unknown",
        "by_duration:PT1H",
        "127.0.0.1:5",
        "127.0.0.1:-1",
        "[::1]:0",
    ],
    ConfigType.LIST: ["", "unknown", "*", "0:1,1:1", "compact, delete", "delete,delete"],
}
VALUES[ConfigType.LONG] = VALUES[ConfigType.INT]


class Description(NamedTuple):
    type: int
    default: str
    is_changeable: bool


class Difference(NamedTuple):
    config: str
    """The kind and the name, such as `topic retention.ms`."""
    aspect: str
    detail: str = ""


async def describe(connection: Connection, kind: str) -> dict[str, Description]:
    resource_type, name = RESOURCES[kind]
    resource = {"resource_type": resource_type, "resource_name": name, "configuration_keys": None}
    response = await connection.ask("describe_configs", resources=[resource], include_synonyms=True)
    (result,) = response.results
    assert result.configs, result
    return {
        config.name: Description(config.config_type, config.value or "", not config.read_only)
        for config in result.configs
    }


async def accepts(connection: Connection, kind: str, name: str, value: str) -> bool:
    resource_type, resource_name = RESOURCES[kind]
    change = {"name": name, "config_operation": 0, "value": value}
    resource = {"resource_type": resource_type, "resource_name": resource_name, "configs": [change]}
    response = await connection.ask(
        "incremental_alter_configs", resources=[resource], validate_only=True
    )
    return not response.responses[0].error_code


def run_kafka_validators(lines: Sequence[str]) -> list[str]:
    jars = dependencies.kafka_jars()
    classes = dependencies.java_classes(HERE / "StartupConfigs.java", jars)
    command = [*dependencies.java(), "-cp", f"{classes}:{jars}/*", "StartupConfigs"]
    result = subprocess.run(
        command, input="\n".join(lines), capture_output=True, text=True, check=True
    )
    return result.stdout.splitlines()


def values_of(config: Config, valid_in_kafka: str = "") -> list[str]:
    """Return the values to try. `valid_in_kafka` is Kafka's description, such as `[1,...]`."""
    values = [*VALUES[config.type], config.default]
    if config.type in (ConfigType.INT, ConfigType.LONG):
        limits = [config.minimum, config.maximum, *re.findall(r"-?\d+", valid_in_kafka)]
        values += [str(int(x) + step) for x in limits if x is not None for step in (-1, 0, 1)]
    elif config.choices:
        choices = [*config.choices, *re.findall(r"\w+", valid_in_kafka)]
        values += [*choices, *map(str.upper, choices)]
    return list(dict.fromkeys(values))


def compare_values(
    config: str, source: str, verdicts: Sequence[tuple[str, bool, bool]]
) -> Iterator[Difference]:
    """`verdicts` has each value, whether Kafka accepts it, and whether Tidings does."""
    for verb, verdict in ("refuses", (True, False)), ("accepts", (False, True)):
        if values := [repr(value) for value, *accepted in verdicts if tuple(accepted) == verdict]:
            yield Difference(config, f"{verb} {source}", " ".join(values))


def compare_descriptions(
    config: str, theirs: Description | None, ours: Description | None
) -> Iterator[Difference]:
    if theirs is None or ours is None:
        is_dynamic = config.startswith("broker") and theirs is not None and theirs.is_changeable
        yield Difference(
            config, "extra" if ours else "missing dynamic" if is_dynamic else "missing"
        )
        return
    for aspect, expected, actual in zip(
        ("type", "default", "changeable"), theirs, ours, strict=True
    ):
        if expected != actual:
            yield Difference(config, aspect, f"{expected!r} in Kafka, {actual!r} here")


def compare_startup(validators: Mapping[str, str]) -> Iterator[Difference]:
    names = [name for name in validators if BROKER_CONFIGS[name].field or name in TOPIC_CONFIG_OF]
    values = {name: values_of(BROKER_CONFIGS[name], validators[name]) for name in names}
    lines = [f"{name}={value}" for name in names for value in values[name]]
    theirs = dict(zip(lines, run_kafka_validators(lines), strict=True))
    assert "valid" in theirs.values(), "Kafka's other properties must be valid"
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory() as folder:
        serve = Command(patch, Path(folder, "server.properties"))
        for name in names:
            verdicts = []
            # An empty property counts as unset, as in Kafka's Docker images.
            for value in filter(None, values[name]):
                line = f"{name}={value}"
                if theirs[line] == "conflict":
                    verdicts.append((value, True, is_valid(BROKER_CONFIGS[name], value)))
                else:
                    has_started = not serve("--memory", file=line).exit_code
                    verdicts.append((value, theirs[line] == "valid", has_started))
            yield from compare_values(f"broker {name}", "at startup", verdicts)


def is_valid(config: Config, value: str) -> bool:
    try:
        config.parse(value)
    except InvalidConfig:
        return False
    return True


async def compare(kafka: Connection, tidings: Connection) -> tuple[int, list[Difference]]:
    """Return the number of configs that both brokers have, and the differences."""
    for connection in kafka, tidings:
        topic = {"name": TOPIC, "num_partitions": 1, "replication_factor": 1}
        await connection.ask("create_topics", topics=[topic], timeout=60_000)
    count, differences = 0, []
    validators: dict[str, str] = {}
    for kind, table in TABLES.items():
        theirs, ours = await describe(kafka, kind), await describe(tidings, kind)
        shared = [name for name in ours if name in theirs]
        count += len(shared)
        if kind == "broker":
            # The running brokers override some configs, so take the defaults from the definitions.
            for name, line in zip(shared, run_kafka_validators(shared), strict=True):
                default, validators[name] = line.split("\t")
                theirs[name] = theirs[name]._replace(default=default)
                ours[name] = ours[name]._replace(default=table[name].default)
        for name in sorted(theirs.keys() | ours.keys()):
            differences += compare_descriptions(f"{kind} {name}", theirs.get(name), ours.get(name))
        for name in shared:
            if theirs[name].is_changeable and ours[name].is_changeable:
                verdicts = [
                    (
                        value,
                        await accepts(kafka, kind, name, value),
                        await accepts(tidings, kind, name, value),
                    )
                    for value in values_of(table[name], validators.get(name, ""))
                ]
                differences += compare_values(f"{kind} {name}", "in a request", verdicts)
    return count, [*differences, *compare_startup(validators)]


def problems(differences: Iterable[Difference]) -> Iterator[str]:
    """Yield a line for each difference that is not listed, and for each stale list entry."""
    entries = tomllib.loads((HERE / "configs.toml").read_text())["differences"]
    listed = [
        (config, aspect)
        for entry in entries
        for config in entry["configs"]
        for aspect in entry["aspects"]
    ]
    unused = {config for config, _ in listed}
    for config, aspect, detail in differences:
        matches = {
            pattern for pattern, other in listed if other == aspect and fnmatchcase(config, pattern)
        }
        unused -= matches
        if not matches:
            yield f"{config}: {aspect} {detail}"
    yield from (f"{pattern}: listed, but it does not differ" for pattern in sorted(unused))


async def run(*addresses: str) -> tuple[int, list[Difference]]:
    (host, kafka_port), (_, tidings_port) = (address.rsplit(":", 1) for address in addresses)
    async with (
        await connect(host, int(kafka_port)) as kafka,
        await connect(host, int(tidings_port)) as tidings,
    ):
        return await compare(kafka, tidings)


def main() -> int:
    # Use the same retention on both brokers; the test helpers change Kafka's default.
    settings = ["log.retention.ms=604800000"]
    with (
        brokers.kafka(settings=settings, is_measured=False) as kafka,
        brokers.tidings("--retention-ms", "7d") as tidings,
    ):
        count, differences = asyncio.run(run(kafka.address, tidings.address))
    unexpected = list(problems(differences))
    print(*unexpected, sep="\n")
    print(f"{count} configs compared: {len(differences)} differences, {len(unexpected)} unexpected")
    return 1 if unexpected else 0


if __name__ == "__main__":
    sys.exit(main())
