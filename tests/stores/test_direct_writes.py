"""Appends run on the event loop only while the disk is fast. A hung append ends the process."""

import asyncio
import subprocess
import sys
import threading
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests import ROOT
from tests.support.servers import brokers
from tests.support.stores.real_loop import open_sqlite_order, run_real
from tidings.ports import Appended
from tidings.stores import direct_writes
from tidings.stores.direct_writes import FAST_S, PROBATION_WRITES, DirectWrites
from tidings.stores.sqlite import SqliteOrderStore, store
from tidings.types import Slot

TIMEOUT_S = 60


class TimedStore:
    """A store with a fake clock, so that the test sets the duration of each append."""

    def __init__(self, path):
        self._now_s = self._duration_s = 0.0
        self._thread = None
        self.entries = []
        self.writes = DirectWrites(now_s=self._tick)
        self.order = SqliteOrderStore(path, direct_writes=self.writes)

    def _tick(self):
        self._thread = threading.current_thread()
        self._now_s += self._duration_s
        return self._now_s

    async def append(self, duration_s=0.0, entry=b"entry"):
        """Append once the writer thread is idle, and return whether it ran on the event loop."""
        while not self.order._writer.is_idle:  # noqa: ASYNC110 -- no event to await
            await asyncio.sleep(0.001)
        self._duration_s, self._thread = duration_s, None
        assert await self.order.append(Slot(len(self.entries)), entry) == Appended()
        self.entries.append(entry)
        return self._thread is threading.current_thread()

    async def count_indirect_appends(self):
        count = 0
        while not await self.append():
            count += 1
            assert count < 1000
        return count


def with_store(tmp_path, scenario):
    """Run a scenario, then check that the reopened file has all appended entries."""

    async def main():
        timed = TimedStore(tmp_path / "journal")
        with closing(timed.writes):
            await scenario(timed)
            await timed.order.close()
        async with open_sqlite_order(tmp_path / "journal") as order:
            assert await order.read(Slot(0), 10_000) == timed.entries

    run_real(main())


def test_direct_writes_start_after_probation(tmp_path):
    async def scenario(timed):
        assert await timed.count_indirect_appends() == PROBATION_WRITES
        assert await timed.append(FAST_S / 2)
        assert await timed.append()

    with_store(tmp_path, scenario)


def test_longer_stall_causes_longer_probation(tmp_path):
    async def scenario(timed):
        await timed.count_indirect_appends()
        counts = []
        for duration_s in (1.2 * FAST_S, 4.2 * FAST_S):
            assert await timed.append(duration_s)
            counts.append(await timed.count_indirect_appends())
        assert counts == [10, 34]

    with_store(tmp_path, scenario)


def test_slow_disk_never_blocks_the_loop(tmp_path):
    async def scenario(timed):
        assert not any([await timed.append(2 * FAST_S) for _ in range(3 * PROBATION_WRITES)])

    with_store(tmp_path, scenario)


def test_large_entry_goes_to_the_writer_thread(tmp_path):
    async def scenario(timed):
        await timed.count_indirect_appends()
        assert await timed.append(entry=bytes(store.DIRECT_BYTES_MAX))
        assert not await timed.append(entry=bytes(store.DIRECT_BYTES_MAX + 1))

    with_store(tmp_path, scenario)


def test_append_waits_for_a_busy_writer_thread(tmp_path):
    async def scenario(timed):
        await timed.count_indirect_appends()
        released = threading.Event()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(timed.order._writer.call(released.wait))
            append = tasks.create_task(timed.order.append(Slot(len(timed.entries)), b"later"))
            await asyncio.sleep(0)
            was_done = append.done()
            released.set()
        timed.entries.append(b"later")
        assert not was_done

    with_store(tmp_path, scenario)


def test_wal_stays_bounded_with_direct_writes(tmp_path, monkeypatch):
    monkeypatch.setattr(store, "WAL_BYTES_MAX", 100_000)

    async def scenario(timed):
        await timed.count_indirect_appends()
        assert all([await timed.append(entry=bytes(store.DIRECT_BYTES_MAX)) for _ in range(40)])
        assert (tmp_path / "journal-wal").stat().st_size < 200_000

    with_store(tmp_path, scenario)


class ManualEvent:
    """Replaces the watchdog's `Event`, so that the test controls when it wakes."""

    def __init__(self):
        self._due, self._asleep = threading.Semaphore(0), threading.Semaphore(0)
        self._is_set = False

    def wait(self, _timeout_s):
        self._asleep.release()
        self._due.acquire()
        return self._is_set

    def set(self):
        self._is_set = True
        self._due.release()

    def advance(self, count):
        for _ in range(count):
            assert self._asleep.acquire(timeout=TIMEOUT_S)
            self._due.release()
        assert self._asleep.acquire(timeout=TIMEOUT_S)
        self._asleep.release()


@pytest.mark.parametrize(
    ("stalls_s", "reports", "exits"),
    [([10], 0, []), ([9] * 5, 0, []), ([11], 1, []), ([30, 30], 2, []), ([31], 2, [1])],
)
def test_watchdog_logs_stall_and_exits_on_hang(monkeypatch, caplog, stalls_s, reports, exits):
    ticks, statuses = ManualEvent(), []
    monkeypatch.setattr(direct_writes, "Event", lambda: ticks)
    with closing(DirectWrites(exit_process=statuses.append)) as writes:
        for stall_s in stalls_s:
            writes.watched(lambda stall_s=stall_s: ticks.advance(stall_s))
        ticks.advance(40)
    assert (len(caplog.records), statuses) == (reports, exits)


@pytest.mark.extended
@pytest.mark.real
def test_hung_sync_is_logged_and_stops_the_broker_without_loss(tmp_path):
    data, trigger = str(tmp_path / "data"), tmp_path / "hang"
    command = [sys.executable, ROOT / "tests/support/stores/hanging_broker.py", trigger]
    command += ["serve", "--port", "0", "--data", data]
    pipe, errors = subprocess.PIPE, []
    with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            address = process.stdout.readline().partition(";")[0].split()[-1]
            producer = Producer({"bootstrap.servers": address, "linger.ms": 0, "log_level": 0})
            for count in range(1000):
                if count == 5:
                    trigger.touch()
                producer.produce("t", b"x", on_delivery=lambda error, _: errors.append(error))
                while producer.flush(0.1) and process.poll() is None:
                    pass
                if process.poll() is not None:
                    break
            acknowledged = errors.count(None)
            producer.purge()
            producer.flush(TIMEOUT_S)
            assert process.wait(TIMEOUT_S) == 1
        finally:
            process.kill()
        log = process.stderr.read()
    assert "the disk did not respond" in log
    assert "the disk does not respond: exiting" in log
    with brokers.tidings("--data", data) as broker:
        consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "g"})
        _, end_offset = consumer.get_watermark_offsets(TopicPartition("t", 0), TIMEOUT_S)
        consumer.close()
    # The record whose sync hung may be stored without having been acknowledged.
    assert 5 <= acknowledged <= end_offset <= acknowledged + 1
