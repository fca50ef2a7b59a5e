"""The rows that Kafka's perf tools measure, on backlogs much larger than a broker's own caches."""

import itertools
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import clients
import keyed_backlog
import perf_tools
from harness import processes
from harness.session import MeasurementError
from measures import Figures, Load, RunningBroker, Scenario, latencies

WRITES_PER_BACKLOG = 4
"""A warm-up pass and three rounds of a write row leave the backlog for the read rows."""

LIVE_RATE = 200
"""The records per second that the live consumer receives."""

_group_numbers = itertools.count()


@dataclass(frozen=True, slots=True)
class Backlog:
    """The shape of a topic. Its newest records are read, because warm-ups differ in length."""

    partitions: int
    record_bytes: int
    share: float = 1.0
    """Its size relative to `Load.backlog_mb`."""
    keyed_batch_records: int | None = None
    """If set, the records have keys, and each batch has this many records."""

    def topic(self, broker: RunningBroker) -> str:
        """Return the topic, and create it on first use."""
        return broker.topic(f"backlog-of-{self.record_bytes}", self.partitions)

    def count(self, load: Load) -> int:
        """Return the number of records."""
        return int(load.backlog_mb * 1e6 * self.share / self.record_bytes)


def write(backlog: Backlog, broker: RunningBroker, load: Load) -> Figures:
    """Write a part of a backlog with the producer's defaults."""
    topic, count = backlog.topic(broker), backlog.count(load) // WRITES_PER_BACKLOG
    with processes.measuring(broker.process_id) as usage:
        mib_per_s = perf_tools.produce(broker.address, topic, count, backlog.record_bytes)
    payload_bytes = count * backlog.record_bytes
    return {
        "MiB/s": mib_per_s,
        "broker CPU s per GiB": usage.cpu_s / payload_bytes * 2**30,
        "bytes written per payload byte": usage.written_bytes / payload_bytes,
        "peak memory, MB": usage.peak_resident_mb,
    }


def read(
    backlog: Backlog,
    broker: RunningBroker,
    load: Load,
    *,
    group_count: int = 1,
    is_cold: bool = False,
) -> Figures:
    """Read a backlog. Several groups read equal parts of it concurrently.

    For a cold read, the broker is not restarted, because a JVM would lose its compiled code.
    """
    groups, count = _position_groups(backlog, broker, load, group_count)
    if is_cold:
        _evict_from_page_cache(broker.folder)
    else:
        _load_into_page_cache(backlog, broker)
    with processes.measuring(broker.process_id) as usage:
        replay = perf_tools.consume(broker.address, backlog.topic(broker), count, groups)
    return _replay_figures(replay, usage)


def read_beside_live_consumer(backlog: Backlog, broker: RunningBroker, load: Load) -> Figures:
    """Read a backlog, and meanwhile measure the end-to-end latency of another topic."""
    groups, count = _position_groups(backlog, broker, load, 1)
    _load_into_page_cache(backlog, broker)
    with (
        _live_traffic(broker.address, broker.topic("live", 1)) as latencies_s,
        processes.measuring(broker.process_id) as usage,
    ):
        replay = perf_tools.consume(broker.address, backlog.topic(broker), count, groups)
    during_replay = [
        latency_s
        for sent_s, latency_s in latencies_s.items()
        if replay.started_s <= sent_s <= replay.ended_s
    ]
    return _replay_figures(replay, usage) | latencies("live consumer", during_replay)


def _replay_figures(replay: perf_tools.Replay, usage: processes.Usage) -> Figures:
    return {
        "MiB/s": replay.mib_per_s,
        "broker CPU s per GiB": usage.cpu_s / replay.payload_mib * 1024,
        "bytes read per byte sent": usage.read_bytes / replay.received_bytes,
        "of these from the disk": usage.disk_read_bytes / replay.received_bytes,
        "peak memory, MB": usage.peak_resident_mb,
    }


def _position_groups(
    backlog: Backlog, broker: RunningBroker, load: Load, group_count: int
) -> tuple[list[str], int]:
    """Spread new groups evenly over a backlog. Return them, and the record count for each."""
    ends = fill(backlog, broker, load)
    count, total = int(backlog.count(load) * load.read_share) // group_count, sum(ends)
    groups = [f"benchmark-{next(_group_numbers)}" for _ in range(group_count)]
    for number, group in enumerate(groups, 1):
        offsets = [end * (total - number * count) // total for end in ends]
        clients.commit(broker.address, group, backlog.topic(broker), offsets)
    return groups, count


def fill(backlog: Backlog, broker: RunningBroker, load: Load) -> list[int]:
    """Write the records that a backlog still lacks, and return its end offsets."""
    address, topic, partitions = broker.address, backlog.topic(broker), backlog.partitions
    ends = clients.end_offsets(address, topic, partitions)
    missing = backlog.count(load) - sum(ends)
    if missing <= 0:
        return ends
    if backlog.keyed_batch_records:
        # Kafka's tool cannot write keys.
        keyed_backlog.write(address, topic, partitions, missing, backlog.keyed_batch_records)
    else:
        perf_tools.produce(address, topic, missing, backlog.record_bytes)
    os.sync()
    return clients.end_offsets(address, topic, partitions)


def _load_into_page_cache(backlog: Backlog, broker: RunningBroker) -> None:
    """Read a backlog's files, because some virtual machines evict pages during the other turns."""
    created_s, buffer = broker.topics_created_s[backlog.topic(broker)], bytearray(2**20)
    for path in filter(Path.is_file, broker.folder.rglob("*")):
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            # Kafka's indexes are large sparse files.
            if path.stat().st_mtime >= created_s and not path.suffix.endswith("index"):
                while file.readinto(buffer):
                    pass


def _evict_from_page_cache(folder: Path) -> None:
    for path in filter(Path.is_file, folder.rglob("*")):
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def _live_traffic(address: str, topic: str) -> Iterator[dict[float, float]]:
    """Produce and consume at `LIVE_RATE`. Yield the latencies by send time, both in seconds."""
    latencies_s: dict[float, float] = {}
    is_running = True

    def exchange() -> None:
        producer = clients.new_producer(address, linger_ms=0)
        (end,) = clients.end_offsets(address, topic, 1)
        with clients.assigned_consumer(address, topic, 1, end) as consumer:
            due_s, in_flight = _wall_clock_s(), 0
            while is_running or in_flight:
                now_s = _wall_clock_s()
                if now_s > due_s + clients.WAIT_TIMEOUT_S:
                    raise MeasurementError(f"{in_flight} live records did not arrive")
                if is_running and now_s >= due_s:
                    producer.produce(topic, f"{now_s:<{clients.TIMESTAMPED_VALUE_BYTES}}".encode())
                    due_s, in_flight = due_s + 1 / LIVE_RATE, in_flight + 1
                # librdkafka rounds a timeout down to milliseconds.
                message = consumer.poll(max(due_s - now_s, 0.001))
                if message is not None and clients.is_record(message):
                    sent_s = float(message.value() or b"")
                    latencies_s[sent_s] = _wall_clock_s() - sent_s
                    in_flight -= 1
        producer.flush(clients.WAIT_TIMEOUT_S)

    with ThreadPoolExecutor(1) as thread:
        traffic = thread.submit(exchange)
        try:
            yield latencies_s
        finally:
            is_running = False
        traffic.result()


def _wall_clock_s() -> float:
    return time.time()  # noqa: TID251 -- Kafka's tool reports its times on this clock


_SIX, _HUNDRED, _THOUSAND = Backlog(6, 200), Backlog(100, 1024), Backlog(1000, 1024)
_KEYED = Backlog(100, keyed_backlog.RECORD_BYTES, share=0.2, keyed_batch_records=5)

SLOW_SYNC_ROW = "write-3-slow-sync"
"""This row runs on separate brokers, whose syncs are delayed."""

ROWS: dict[str, Scenario] = {
    "write-6": partial(write, _SIX),
    "read-6": partial(read, _SIX),
    "write-100": partial(write, _HUNDRED),
    "read-100": partial(read, _HUNDRED),
    "four-groups": partial(read, _HUNDRED, group_count=4),
    "live": partial(read_beside_live_consumer, _HUNDRED),
    "cold": partial(read, _HUNDRED, is_cold=True),
    "keyed": partial(read, _KEYED),
    "write-1000": partial(write, _THOUSAND),
    "read-1000": partial(read, _THOUSAND),
    SLOW_SYNC_ROW: partial(write, Backlog(3, 1024, share=0.2)),
}
"""The rows of one backlog are adjacent, so that only that backlog must fit into the page cache."""
