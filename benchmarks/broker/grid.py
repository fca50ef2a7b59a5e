"""A grid of the client and topic settings that people use, for librdkafka and for Java.

Every row has 6 partitions and records of 200 bytes. Settings have Java's names; `grid_clients`
translates them for librdkafka. Python drives librdkafka, and would limit the fast rows, so
only Java runs those.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from harness.table import Table, format_figure, markdown_table

KAFKA, KAFKA_WITH_FLUSH = "Kafka", "Kafka, flush"
LIBRDKAFKA, JAVA = CLIENTS = ("librdkafka", "java")
RATE = "thousand records/s"
RATIO_MIN = 0.7
"""The goal: Tidings' rate relative to the reference."""


@dataclass(frozen=True, slots=True)
class Produce:
    """A row in which one producer writes `count` records."""

    name: str
    settings: Mapping[str, object]
    count: int = 300_000
    topic_configs: Mapping[str, str] = field(default_factory=dict)
    reference: str = KAFKA
    """Kafka with a flush if the client waits for each sync."""
    clients: Sequence[str] = (JAVA,)


@dataclass(frozen=True, slots=True)
class Consume:
    """A row in which one consumer reads a backlog from its beginning."""

    name: str
    backlog: str
    """A key of `backlogs.BACKLOGS`."""
    settings: Mapping[str, object] = field(default_factory=dict)
    reference: str = KAFKA
    clients: Sequence[str] = (JAVA,)


Row = Produce | Consume

_ONE_RECORD = {"batch.size": 1, "linger.ms": 0}
_ONE_IN_FLIGHT = {"acks": "all", "max.in.flight.requests.per.connection": 1}

ROWS: Sequence[Row] = (
    Produce(
        "produce-throughput",
        {"batch.size": 200_000, "linger.ms": 100, "compression.type": "lz4", "acks": 1},
    ),
    Produce("produce-latency", {"linger.ms": 0, "acks": 1}),
    Produce(
        "produce-durability",
        {**_ONE_IN_FLIGHT, "enable.idempotence": True},
        150_000,
        reference=KAFKA_WITH_FLUSH,
    ),
    Produce("produce-1-record", _ONE_RECORD, 5000, reference=KAFKA_WITH_FLUSH, clients=CLIENTS),
    Produce(
        "produce-2k", {"batch.size": 2048}, 30_000, reference=KAFKA_WITH_FLUSH, clients=CLIENTS
    ),
    # This is Java's default, which the perf tools measure.
    Produce("produce-16k", {"batch.size": 16_384}, 200_000, clients=[LIBRDKAFKA]),
    Produce("produce-1m", {"batch.size": 1_000_000}),
    Produce("produce-gzip", {"compression.type": "gzip"}, 100_000),
    Produce("produce-lz4", {"compression.type": "lz4"}),
    Produce("produce-zstd", {"compression.type": "zstd"}),
    Produce("produce-topic-lz4", {}, topic_configs={"compression.type": "lz4"}),
    Consume("consume-32k-fetches", "16k", {"max.partition.fetch.bytes": 32_768}),
    Consume("consume-1-record", "1-record"),
    Consume("consume-transactions", "transactions", {"isolation.level": "read_committed"}),
    Consume("consume-compacted", "compacted"),
)


def title(row: Row, client: str) -> str:
    """Return the prefix of a row's figures in a `Table`."""
    return f"{row.name}, {client}"


def summary(table: Table, column: str) -> str:
    """Compare `column` with the reference, in one line for each measured row and client."""
    lines = []
    for row in ROWS:
        name = row.name if row.reference == KAFKA else f"{row.name} (flush)"
        for client in row.clients:
            label = f"{title(row, client)}, {RATE}"
            ours, theirs = table.median(label, column), table.median(label, row.reference)
            if ours and theirs:
                ratio = format_figure(round(ours / theirs, 2))
                ratio = ratio if ours / theirs >= RATIO_MIN else f"**{ratio}**"
                lines.append([name, client, format_figure(ours), format_figure(theirs), ratio])
    return markdown_table(["", "client", column, KAFKA, "ratio"], lines) + "\n"
