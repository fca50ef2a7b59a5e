"""The client releases in the matrix, and how to start the client program with each.

The matrix has every minor release of the Java client since 2.8. For the other clients it has at
least one release for each year since 2020 in which the package registries have one.
"""

import os
import shlex
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests import ROOT
from tests.support.clients.scenarios import CLIENT_SCENARIOS, EXPECTED
from tests.support.servers import dependencies

HERE = Path(__file__).parent


class Release(NamedTuple):
    """One row of the matrix."""

    client: str
    version: str
    command: Callable[[], Sequence[str]]
    """Fetches the release and returns its client program. Raises `dependencies.Missing`."""
    scenarios: Sequence[str]
    """The scenarios to run. A login scenario repeats the first one on a SASL_SSL listener."""

    @property
    def name(self) -> str:
        """The client and version, usable in topic names and file names."""
        return f"{self.client.replace(' ', '-')}-{self.version}"


def _is_at_least(version: str, minimum: str) -> bool:
    return [*map(int, version.split("."))] >= [*map(int, minimum.split("."))]


def _library(
    client: str,
    command: Callable[[str], Sequence[str]],
    versions: str,
    consumer_protocol_since: str | None = None,
) -> list[Release]:
    def scenarios(version: str) -> list[str]:
        has_consumer_protocol = consumer_protocol_since and _is_at_least(
            version, consumer_protocol_since
        )
        return [
            name for name in CLIENT_SCENARIOS if has_consumer_protocol or name != "group-protocol"
        ]

    return [
        Release(client, version, partial(command, version), scenarios(version))
        for version in versions.split()
    ]


def java_client_jars(version: str) -> Path:
    """Return a folder with a release of the Java client. Raises `dependencies.Missing`."""
    return dependencies.release_jars(HERE / "maven" / "kafka-clients.xml", version)


def _java(version: str) -> list[str]:
    return _java_program(dependencies.java_client(), java_client_jars(version), "Client")


def _application(pom: str, main_class: str, version: str) -> list[str]:
    jars = dependencies.release_jars(HERE / "maven" / f"{pom}.xml", version)
    source = HERE / "applications" / f"{main_class.rpartition('.')[2]}.java"
    return _java_program(dependencies.java_classes(source, jars), jars, main_class)


def _java_program(classes: Path, jars: Path, main_class: str) -> list[str]:
    (client,) = jars.glob("kafka-clients-*.jar")
    # Older clients cannot log in on Java 24 or later, which has no `Subject.getSubject`.
    is_current = _is_at_least(client.stem.removeprefix("kafka-clients-"), "3.9.1")
    versions = () if is_current else (17, 21)
    return dependencies.java("-cp", f"{classes}:{jars}/*", main_class, versions=versions)


_CODECS = (
    "cramjam==2.11.0",
    "lz4==4.3.3",
    "python-snappy==0.7.3",
    "xxhash==3.5.0",
    "zstandard==0.23.0",
)
"""The compression libraries of the pure Python clients."""


def _python(package: str, first_for_3_11: str, version: str) -> list[str]:
    python = "3.11" if _is_at_least(version, first_for_3_11) else "3.8"
    requirements = [f"{package}=={version}", *(() if package == "confluent-kafka" else _CODECS)]
    if package == "aiokafka" and not _is_at_least(version, "0.9"):
        # These releases use kafka-python's protocol classes, but set no upper bound on its version.
        requirements.append("kafka-python==2.0.2")
    packages = dependencies.python_packages(python, requirements)
    # -S hides the interpreter's own packages.
    interpreter = [
        "env",
        f"PYTHONPATH={ROOT}{os.pathsep}{packages}",
        dependencies.python(python),
        "-S",
    ]
    return [*interpreter, str(HERE / "python_program.py"), package.replace("-", "_")]


def _sarama(version: str) -> list[str]:
    owner = "IBM" if _is_at_least(version, "1.40") else "Shopify"
    return [str(dependencies.go_client(f"github.com/{owner}/sarama", version, "sarama"))]


def _kafka_go(version: str) -> list[str]:
    return [str(dependencies.go_client("github.com/segmentio/kafka-go", version, "kafka_go"))]


def _franz_go(version: str) -> list[str]:
    extra_files = ["franz_go_consumer_protocol"] if _is_at_least(version, "1.19") else []
    return [
        str(dependencies.go_client("github.com/twmb/franz-go", version, "franz_go", *extra_files))
    ]


def _kafkajs(version: str) -> list[str]:
    return [dependencies.find_program("node"), str(dependencies.kafkajs_client(version))]


def _kcat() -> list[str]:
    dependencies.find_program("kcat")
    return [sys.executable, str(HERE / "kcat_client.py")]


def _kafka_tools() -> list[str]:
    path = f"{dependencies.java_client()}:{dependencies.kafka_jars()}/*"
    java = dependencies.java("-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", path)
    return [sys.executable, str(HERE / "kafka_tools_client.py"), shlex.join(java)]


def _streams(version: str) -> Release:
    protocol = ["streams-protocol"] if _is_at_least(version, "4.2") else []
    command = partial(_application, "kafka-streams", "StreamsCounts", version)
    scenarios = ["streams-count", "streams-exactly-once", *protocol, "login-scram"]
    return Release("Kafka Streams", version, command, scenarios)


def _spring_boot(version: str) -> Release:
    pom = "spring-boot" if version.startswith(("2.", "3.")) else "spring-boot-4"
    command = partial(_application, pom, "orders.SpringOrders", version)
    scenarios = ["spring-listeners", "spring-transactions", "login-scram"]
    return Release("Spring Boot", version, command, scenarios)


RELEASES = {
    release.name: release
    for release in (
        *_library(
            "Java",
            _java,
            "2.8.2 3.0.2 3.1.2 3.2.3 3.3.2 3.4.1 3.5.2 3.6.2 3.7.2 3.8.1 3.9.2 "
            "4.0.2 4.1.2 4.2.0 4.3.2 4.4.0",
            consumer_protocol_since="4.0",
        ),
        *_library(
            "confluent-kafka",
            partial(_python, "confluent-kafka", "2.0"),
            "1.5.0 1.7.0 1.9.2 2.3.0 2.6.1 2.12.2 2.16.2",
            consumer_protocol_since="2.12",
        ),
        *_library("kafka-python", partial(_python, "kafka-python", "2.0"), "2.0.2 2.2.15 3.0.13"),
        *_library(
            "aiokafka",
            partial(_python, "aiokafka", "0.9"),
            "0.7.0 0.7.2 0.8.0 0.10.0 0.12.0 0.15.0",
        ),
        *_library("Sarama", _sarama, "1.30.0 1.33.0 1.38.1 1.43.3 1.46.3 1.62.0"),
        *_library("kafka-go", _kafka_go, "0.4.42 0.4.47 0.4.49 0.4.51"),
        *_library(
            "franz-go",
            _franz_go,
            "1.0.0 1.7.0 1.15.3 1.18.0 1.20.5 1.22.6",
            consumer_protocol_since="1.20",
        ),
        *_library("KafkaJS", _kafkajs, "1.15.0 1.16.0 2.2.4"),
        Release("kafka-tools", "4.4.0", _kafka_tools, list(EXPECTED)),
        Release("kcat", "1.7.1", _kcat, list(EXPECTED)),
        *map(_streams, ("3.0.2", "3.3.2", "3.6.2", "3.9.2", "4.4.0")),
        *map(_spring_boot, ("2.7.18", "3.0.13", "3.3.13", "3.5.16", "4.2.1")),
    )
}
