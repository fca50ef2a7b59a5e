"""Bugs from public trackers, each with a release that has it and one that does not."""

from functools import partial
from typing import NamedTuple

from tests.programs.trouble.bugs.releases import Release


class Trial(NamedTuple):
    """How an application is run and judged."""

    arguments: tuple[str, ...] = ()
    once: bool = False
    ordered: bool = True
    only: tuple[str, ...] = ()
    """The kinds of trouble to use. Without transactions, only some preserve exactly-once output."""
    exclude: tuple[str, ...] = ()
    """Kinds that trigger other bugs, which both releases have."""
    buggy_exclude: tuple[str, ...] = ()
    """Kinds that trigger another bug, which only the buggy release has."""
    partitions: int = 1
    known_bugs: bool = False
    no_restart: bool = False
    """For a bug that only makes the application exit, which a restart would hide."""


class Bug(NamedTuple):
    name: str
    url: str
    summary: str
    buggy: Release
    fixed: Release | None
    trial: Trial = Trial()


def sarama(version: str) -> Release:
    owner = "Shopify" if int(version.split(".")[1]) < 40 else "IBM"
    return Release("go", f"github.com/{owner}/sarama", version, "sarama")


kafka_go = partial(Release, "go", "github.com/segmentio/kafka-go", app="kafka_go")
kafkajs = partial(Release, "npm", "kafkajs", app="kafkajs.js")
java = partial(Release, "maven", "kafka-clients", app="Billing.java")
confluent = partial(Release, "pypi", "confluent-kafka", app="with_confluent_kafka.py")
aiokafka = partial(Release, "pypi", "aiokafka", app="with_aiokafka.py")
kafka_python = partial(Release, "pypi", "kafka-python", app="with_kafka_python.py")
quix = partial(Release, "pypi", "quixstreams", app="with_quix.py")
faststream = partial(
    Release, "pypi", "faststream", app="with_faststream.py", requirements=("confluent-kafka",)
)
faust = partial(Release, "pypi", "faust-streaming", app="with_faust.py")

OLD_AIOKAFKA = ("kafka-python==2.0.2", "packaging")
OLD_FAUST = ("kafka-python==2.0.2", "setuptools<70")

INPUT_LAYOUTS = ("transactional input", "aborted input", "compacted input", "empty batches")

PIPELINED = Trial(ordered=False)
"""Without idempotence, a producer with several requests in flight does not promise order."""

GRACEFUL_REBALANCES = Trial(once=True, only=("second member",), partitions=2)
"""A member that commits when its partitions are revoked gets no record twice."""

BUGS = (
    Bug(
        "Sarama 2129",
        "https://github.com/IBM/sarama/pull/2133",
        "The producer deadlocks after a network error with several requests in flight",
        sarama("1.31.1"),
        sarama("1.33.0"),
        PIPELINED,
    ),
    Bug(
        "Sarama 2150",
        "https://github.com/IBM/sarama/pull/2182",
        "The producer stalls, or writes an internal message, when it retries several requests",
        sarama("1.32.0"),
        sarama("1.33.0"),
        # The stray message crashes this application, and a restart would hide that.
        Trial(ordered=False, only=("cut connection", "restarted broker"), no_restart=True),
    ),
    Bug(
        "Sarama 2053",
        "https://github.com/IBM/sarama/issues/2053",
        "The consumer is stuck at an empty batch",
        sarama("1.30.0"),
        sarama("1.33.0"),
        PIPELINED,
    ),
    Bug(
        "Sarama 3150",
        "https://github.com/IBM/sarama/pull/3150",
        "The consumer is stuck at an empty batch that spans several offsets",
        sarama("1.45.2"),
        sarama("1.46.0"),
        PIPELINED._replace(known_bugs=True),
    ),
    Bug(
        "Sarama 3574",
        "https://github.com/IBM/sarama/pull/3574",
        "A member fails if the coordinator moves right after a rebalance",
        sarama("1.49.0"),
        sarama("1.50.0"),
        Trial(ordered=False, only=("moved coordinator",), no_restart=True),
    ),
    Bug(
        "kafka-go 686",
        "https://github.com/segmentio/kafka-go/issues/686",
        "The writer reorders batches",
        kafka_go("0.4.17"),
        kafka_go("0.4.18"),
        Trial(exclude=("compacted input",)),
    ),
    Bug(
        "kafka-go 813",
        "https://github.com/segmentio/kafka-go/pull/813",
        "The reader is stuck at a batch that ends with compacted records",
        kafka_go("0.4.25"),
        kafka_go("0.4.28"),
    ),
    Bug(
        "KafkaJS 1005",
        "https://github.com/tulios/kafkajs/issues/1005",
        "Concurrent sends of an idempotent producer share a sequence number, and are dropped",
        kafkajs("1.16.0"),
        kafkajs("2.0.0"),
        Trial(("idempotent",), ordered=False),
    ),
    Bug(
        "KafkaJS 562",
        "https://github.com/tulios/kafkajs/issues/562",
        "The consumer is stuck at a batch that ends with compacted records",
        kafkajs("1.11.0"),
        kafkajs("1.12.0"),
        Trial(exclude=("aborted input",), buggy_exclude=("transactional input",)),
    ),
    Bug(
        "KafkaJS 619",
        "https://github.com/tulios/kafkajs/issues/619",
        "The consumer is stuck at a fetch that has only a transaction marker",
        kafkajs("1.11.0"),
        kafkajs("1.12.0"),
        Trial(exclude=("aborted input",), buggy_exclude=("compacted input",)),
    ),
    Bug(
        "KafkaJS 1256",
        "https://github.com/tulios/kafkajs/pull/1256",
        "The consumer is stuck at a fetch that has only aborted records",
        kafkajs("1.15.0"),
        kafkajs("1.16.0"),
    ),
    Bug(
        "KafkaJS 1361",
        "https://github.com/tulios/kafkajs/issues/1361",
        "A member that gets no partitions stops its heartbeats, and never rejoins",
        kafkajs("2.0.0"),
        kafkajs("2.2.4"),
    ),
    Bug(
        "aiokafka 781",
        "https://github.com/aio-libs/aiokafka/issues/781",
        "The consumer crashes at an abort marker without records",
        aiokafka("0.7.2", requirements=OLD_AIOKAFKA),
        aiokafka("0.8.0", requirements=OLD_AIOKAFKA),
    ),
    Bug(
        "KAFKA-13598",
        "https://github.com/apache/kafka/pull/11691",
        "The producer is not idempotent, although that is the documented default",
        java("3.0.0"),
        java("3.0.1"),
        Trial(("RangeAssignor",), once=True, only=("lost acknowledgement", "unconfirmed write")),
    ),
    Bug(
        "KAFKA-14024",
        "https://github.com/apache/kafka/pull/12349",
        "A cooperative member keeps committing instead of rejoining",
        java("3.2.0"),
        java("3.2.3"),
        Trial(("CooperativeStickyAssignor",), partitions=2),
    ),
    Bug(
        "KAFKA-14196",
        "https://github.com/apache/kafka/pull/12603",
        "An eager member consumes past its last commit before a rebalance",
        java("3.2.1"),
        java("3.2.3"),
        GRACEFUL_REBALANCES._replace(arguments=("RangeAssignor",)),
    ),
    Bug(
        "KAFKA-17279",
        "https://github.com/apache/kafka/pull/16826",
        "A member fails if the coordinator is unavailable right after a rebalance",
        java("3.8.0"),
        java("3.9.0"),
        Trial(("RangeAssignor",), only=("refused group request",), no_restart=True),
    ),
    Bug(
        "librdkafka 4059",
        "https://github.com/confluentinc/librdkafka/issues/4059",
        "A commit during a cooperative rebalance loses the assignment",
        confluent("2.8.2"),
        confluent("2.10.0"),
        GRACEFUL_REBALANCES,
    ),
    Bug(
        "librdkafka 5586",
        "https://github.com/confluentinc/librdkafka/issues/5586",
        "A member never fetches if the coordinator moves right after a rebalance",
        confluent("2.16.1"),
        None,
        Trial(known_bugs=True),
    ),
    Bug(
        "Faust 273",
        "https://github.com/faust-streaming/faust/pull/273",
        "Offsets are committed before the producer is flushed",
        faust("0.8.2", requirements=OLD_FAUST, python="3.8"),
        faust("0.8.4", requirements=OLD_FAUST, python="3.8"),
        Trial(ordered=False, exclude=INPUT_LAYOUTS),
    ),
    Bug(
        "Quix Streams 333",
        "https://github.com/quixio/quix-streams/pull/333",
        "Offsets are committed before the output is delivered",
        quix("2.4.2"),
        quix("2.5.0"),
        PIPELINED,
    ),
    Bug(
        "FastStream 2610",
        "https://github.com/ag2ai/faststream/issues/2610",
        "Offsets are committed automatically, whatever the acknowledgement policy",
        faststream("0.6.2"),
        faststream("0.6.3"),
    ),
)

CURRENT = (
    (sarama("1.50.0"), PIPELINED),
    (kafkajs("2.2.4"), Trial()),
    (confluent("2.16.1"), Trial(partitions=2)),
    (aiokafka("0.14.0"), Trial(partitions=2)),
    (kafka_python("3.0.12"), Trial(partitions=2)),
    (quix("3.28.1"), PIPELINED),
    (faust("0.15.3", requirements=("aiokafka==0.14.0",)), PIPELINED),
    (java("4.1.0"), Trial(("CooperativeStickyAssignor",), partitions=2)),
    (
        java("4.1.0"),
        GRACEFUL_REBALANCES._replace(arguments=("CooperativeStickyAssignor", "commit-on-revoke")),
    ),
)
"""Recent releases with safe settings, which should raise no alarm."""
