"""Metrics of a broker's current state. They are computed only at scrape time."""

import sys
import time
from collections.abc import Iterator
from itertools import islice

import tidings
from tidings.core.extents import compacted_part, end_of
from tidings.core.levels import NEWEST_LEVEL
from tidings.engine.calls.base import eraser_of
from tidings.kafka.broker import Broker
from tidings.kafka.server.connections import Connections, Guests
from tidings.system.open_files import open_files_max
from tidings.types import TopicPartition
from tidings.web.prometheus import Family, Sample

SERIES_MAX = 10_000
"""The maximum number of time series in a metric that is labeled by partition (and group)."""


def families(broker: Broker, connections: Connections) -> Iterator[Family]:
    """Yield the metrics."""
    yield _gauge("tidings_build_info", "Always 1.", 1, version=tidings.__version__)
    yield _gauge("tidings_connections", "Open connections.", connections.count)
    yield _gauge(
        "tidings_connection_bytes",
        "Memory held by pending requests and unsent responses, across all connections.",
        connections.held_bytes,
    )
    yield Family(
        "tidings_connections_refused_total",
        "counter",
        "Clients that were disconnected at once because a limit was reached.",
        [Sample(count, {"limit": limit}) for limit, count in connections.refusals.items()],
    )
    yield Family(
        "tidings_produce_errors_total",
        "counter",
        "Record batches that were not acknowledged, by Kafka's error code.",
        [
            Sample(count, {"error": code.name.upper()})
            for code, count in broker.produce_errors.counts.items()
        ],
    )
    yield Family(
        "tidings_read_failures_total",
        "counter",
        "Reads of records that failed, because a store was unavailable or the records are lost.",
        [Sample(count, {"reason": name}) for name, count in broker.log.read_failure_counts.items()],
    )
    if connections.guests is not None:
        yield from _guests(connections.guests)
    yield Family(
        "tidings_throttled_total",
        "counter",
        "Requests and connections that exceeded a quota.",
        [Sample(count, {"quota": quota.value}) for quota, count in broker.quotas.throttled.items()],
    )
    yield from _journal(broker)
    yield from _partitions(broker)
    yield _oldest_transaction(broker)
    yield from _process()
    for more in broker.more_metrics:
        yield from more()


def _gauge(name: str, meaning: str, value: float, **labels: str) -> Family:
    return Family(name, "gauge", meaning, [Sample(value, labels)])


def _guests(guests: Guests) -> Iterator[Family]:
    yield _gauge(
        "tidings_guests", "Clients that are in a TLS handshake or authenticating.", guests.count
    )
    yield Family(
        "tidings_guests_turned_away_total",
        "counter",
        "Clients whose TLS handshake or authentication failed.",
        [Sample(guests.rejected_count)],
    )
    yield Family(
        "tidings_logins_total",
        "counter",
        "SASL logins, including reauthentications.",
        [Sample(count, {"outcome": outcome}) for outcome, count in guests.logins.items()],
    )
    if guests.certificate_expires_s is not None:
        yield _gauge(
            "tidings_certificate_expiry_timestamp_seconds",
            "Expiry time of the broker's certificate.",
            guests.certificate_expires_s,
        )


def _journal(broker: Broker) -> Iterator[Family]:
    journal = broker.log.journal
    state = journal.state
    yield _gauge("tidings_format_level", "The format level of the journal.", state.level)
    yield _gauge(
        "tidings_format_level_max",
        "The highest format level that this version supports.",
        NEWEST_LEVEL,
    )
    yield _gauge(
        "tidings_journal_next_slot", "The next journal slot to apply.", float(state.next_slot)
    )
    yield _gauge(
        "tidings_journal_durable_slot",
        "The first slot that no durable index page covers.",
        float(state.durable_slot),
    )
    yield _gauge(
        "tidings_unwritten_pages",
        "Complete index pages that are not in the blob store yet.",
        len(state.unwritten),
    )
    last_pass = eraser_of(broker.log).last_pass
    yield _gauge(
        "tidings_erasure_timestamp_seconds",
        "Records that were deleted before this Unix time have left the stores; 0 if unknown.",
        last_pass.started_ms / 1000 if last_pass else 0,
    )
    yield _gauge("tidings_index_entries", "Index entries in memory.", state.index_size)
    yield _gauge(
        "tidings_entry_cache_bytes", "Size of the journal entry cache.", journal.entries.size
    )


def _partitions(broker: Broker) -> Iterator[Family]:
    state = broker.log.state
    yield _gauge("tidings_topics", "Topics.", len(state.topics))
    count = sum(topic.partition_count for topic in state.topics.values())
    yield _gauge("tidings_partitions", "Partitions.", count)
    partitions = list(islice(state.partitions.items(), SERIES_MAX))
    yield Family(
        "tidings_partition_end_offset",
        "gauge",
        "The log end offset of each non-empty partition.",
        [Sample(partition.end_offset, partition_labels(name)) for name, partition in partitions],
    )
    yield Family(
        "tidings_partition_log_start_offset",
        "gauge",
        "The log start offset of each non-empty partition.",
        [
            Sample(partition.log_start_offset, partition_labels(name))
            for name, partition in partitions
        ],
    )
    yield Family(
        "tidings_partition_compacted_offset",
        "gauge",
        "The first uncompacted offset of each partition of a compacted topic.",
        [
            Sample(end_of(compacted), partition_labels(name))
            for name, partition in partitions
            if (compacted := compacted_part(partition.extents))
        ],
    )


def partition_labels(name: TopicPartition) -> dict[str, str]:
    """Return the labels that identify a partition."""
    return {"topic": name.topic, "partition": str(name.partition)}


def _oldest_transaction(broker: Broker) -> Family:
    now_ms = broker.clock.now_ms()
    ages_ms = [now_ms - producer.started_ms for _, producer in broker.log.state.transactions.open]
    return _gauge(
        "tidings_transaction_age_seconds",
        "Age of the oldest open transaction; 0 if there is none.",
        max([0, *ages_ms]) / 1000,
    )


def _process() -> Iterator[Family]:
    yield Family(
        "process_cpu_seconds_total",
        "counter",
        "CPU time of this process.",
        [Sample(time.process_time())],
    )
    if (files_max := open_files_max()) is not None:
        yield _gauge("process_max_fds", "The limit of open files.", files_max)
    import psutil  # noqa: PLC0415 -- a faster start

    process = psutil.Process()
    yield _gauge("process_resident_memory_bytes", "Resident memory.", process.memory_info().rss)
    if sys.platform != "win32":
        yield _gauge("process_open_fds", "Open files.", process.num_fds())
