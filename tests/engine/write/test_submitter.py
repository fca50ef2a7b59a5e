"""Submitting operations: blobs, size and queue limits, cancellation and expiry."""

import asyncio
from contextlib import nullcontext, suppress
from random import Random

import pytest

from tests.support.engine.single_node import (
    A,
    RecordingPeers,
    WatchedBlobs,
    WatchedOrder,
    create_of,
    entry_of,
    make_log,
    read_all,
    running,
)
from tests.support.entry_limit import check_entry_limit
from tests.support.next_level import pretend_next_level
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import CreateTopic, Entry, InBlob, RegisterProducer, operation_size
from tidings.core.levels import BASE_LEVEL
from tidings.crc import crc32c
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import InvalidRequest, Unavailable
from tidings.stores.folder import open_folder
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.types import Offset, TopicPartition


def rival_entry(number: int) -> Entry:
    return entry_of(create_of(f"t{number}"), number=number)


@on_virtual_time
async def test_blob_is_durable_before_its_entry_is_appended() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        order.calls.clear()
        await log.append(A, b"large", create_topic=True)
        assert order.calls == ["put data", "append 0"]
        assert await read_all(log) == [b"large"]


@on_virtual_time
async def test_failed_blob_put_raises_unavailable_and_appends_nothing() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = make_log(order, blobs)
    async with running(log):
        blobs.lost_puts = 1000
        with pytest.raises(Unavailable):
            await log.append(A, b"large", create_topic=True)
        blobs.lost_puts = 0
        assert order.entries() == []
        assert await log.append(A, b"other", create_topic=True) == 0
        assert await read_all(log) == [b"other"]


@on_virtual_time
async def test_small_records_are_appended_during_a_blob_store_outage() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = make_log(order, blobs)
    loop = asyncio.get_running_loop()
    async with running(log):
        await log.create_topic("a")
        blobs.lost_puts = 10**6
        results = [log.append_soon([NewBatch(A, data)]) for data in (b"1", b"large", b"2")]
        start_s = loop.time()
        assert [len(await result) for result in (results[0], results[2])] == [1, 1]
        with pytest.raises(Unavailable, match="could not be stored: no answer"):
            await results[1]
        assert await log.append(A, b"3") == 2
        assert loop.time() - start_s < Settings().blob_timeout_s
        blobs.lost_puts = 0
        await asyncio.sleep(Settings().blob_timeout_s)
        # The background probe has found the store available again.
        assert await log.append_all([NewBatch(A, b"large"), NewBatch(A, b"4")]) == [3, 4]
        assert await read_all(log) == [b"1", b"2", b"3", b"large", b"4"]


@on_virtual_time
async def test_small_record_does_not_wait_for_a_slow_blob_put() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs, timeout_s = WatchedBlobs(order), 0.5
    blobs.time_out("put", timeout_s)
    log = make_log(order, blobs, settings=Settings(lanes=1))
    loop = asyncio.get_running_loop()
    async with running(log):
        await log.create_topic("a")
        large = log.append_soon([NewBatch(A, b"large")])
        await asyncio.sleep(timeout_s / 2)
        start_s = loop.time()
        assert await log.append(A, b"1") == 0
        assert loop.time() - start_s < Settings().blob_timeout_s
        with pytest.raises(Unavailable, match="could not be stored: no answer"):
            await large


@on_virtual_time
async def test_request_too_large_for_an_entry_is_rejected_atomically() -> None:
    order = WatchedOrder(MemoryOrderStore(entry_bytes_max=1000))
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.append(A, b"first", create_topic=True)
        offsets = {TopicPartition("a" * 50, number): Offset(1) for number in range(20)}
        with pytest.raises(InvalidRequest, match="too large"):
            await log.commit_offsets("group", offsets)
        assert len(order.entries()) == 1


@on_virtual_time
async def test_requests_near_the_entry_limit_are_stored_or_refused() -> None:
    order = WatchedOrder(MemoryOrderStore(entry_bytes_max=2000))
    peers = RecordingPeers("n2147483647", ("n2147483647",))
    log = make_log(order, WatchedBlobs(order), peers=peers)
    version = 0
    async with running(log):
        for size in range(1500, 2000):
            with suppress(InvalidRequest):
                version = await log.save_group("g", version + 1, bytes(size))
    assert 100 < version < 500


@pytest.mark.parametrize("spill_bytes_max", [0, 8 * 1024 * 1024])
@on_virtual_time
async def test_entry_size_limit_is_enforced_in_memory(spill_bytes_max: int) -> None:
    settings = Settings(spill_bytes_max=spill_bytes_max)
    log = make_log(MemoryOrderStore(), MemoryBlobStore(), settings=settings)
    async with running(log):
        await check_entry_limit(log)


def test_entry_size_limit_is_enforced_in_a_data_folder(tmp_path) -> None:
    async def main() -> None:
        async with open_folder(tmp_path / "data", Random(1)) as folder:
            log = make_log(folder.order, folder.blobs)
            async with running(log):
                await check_entry_limit(log)

    asyncio.run(main())


@on_virtual_time
async def test_request_larger_than_the_queue_is_rejected_permanently() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=Settings(queued_bytes_max=1000))
    async with running(log):
        with pytest.raises(InvalidRequest, match="too large"):
            await log.append(A, b"x" * 2000, create_topic=True)


@on_virtual_time
async def test_blob_name_is_not_reused_after_an_indeterminate_put() -> None:
    """The first put might still complete and occupy the name."""
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = make_log(order, blobs)
    async with running(log):
        blobs.lost_puts, blobs.stores_lost_puts = 1000, True
        with pytest.raises(Unavailable):
            await log.append(A, b"first", create_topic=True)
        blobs.lost_puts = 0
        await log.append(A, b"second", create_topic=True)
        assert await read_all(log) == [b"second"]


@on_virtual_time
async def test_large_batches_of_a_submission_share_one_blob() -> None:
    order = WatchedOrder(inline_bytes_max=3)
    blobs = WatchedBlobs(order)
    log = make_log(order, blobs)
    async with running(log), asyncio.TaskGroup() as tasks:
        order.is_open.clear()
        tasks.create_task(log.append(A, b"0", create_topic=True))
        await asyncio.sleep(1)
        data = [b"large 1", b"in", b"large 2", b"large 3"]
        for value in data:
            tasks.create_task(log.append(A, value))
        await asyncio.sleep(1)
        order.is_open.set()
    async with running(log):
        assert await read_all(log) == [b"0", *data]
    assert len(blobs.names()) == 1
    index = log.journal.state.partitions[A].entries
    locations = [entry.where for entry in index if isinstance(entry.where, InBlob)]
    assert [(location.position, location.size_bytes) for location in locations] == [
        (0, 7),
        (7, 7),
        (14, 7),
    ]
    assert [location.checksum for location in locations] == [
        crc32c(data[index]) for index in (0, 2, 3)
    ]


async def append_while_blocked(log: Log, order: WatchedOrder, data: list[bytes]) -> None:
    """Append batches that queue up behind an in-flight submission."""
    async with asyncio.TaskGroup() as tasks:
        order.is_open.clear()
        tasks.create_task(log.append(A, b"0", create_topic=True))
        await asyncio.sleep(1)
        for value in data:
            tasks.create_task(log.append(A, value))
        await asyncio.sleep(1)
        order.is_open.set()


@on_virtual_time
async def test_small_batches_spill_into_a_blob_when_the_entry_is_full() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    spilling = Settings(submission_bytes_max=5000, spill_bytes_max=50_000)
    log = make_log(order, blobs, settings=spilling)
    data = [b"%d" % number * 900 for number in range(20)]
    async with running(log):
        await append_while_blocked(log, order, data)
        assert len(order.entries()) == 2
        assert len(blobs.names()) == 1
        assert await read_all(log) == [b"0", *data]


@on_virtual_time
async def test_small_batches_stay_inline_if_they_fit_the_entry() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = make_log(
        order, blobs, settings=Settings(submission_bytes_max=5000, spill_bytes_max=50_000)
    )
    async with running(log):
        await append_while_blocked(log, order, [b"%d" % number * 900 for number in range(4)])
        assert len(order.entries()) == 2
        assert blobs.names() == []


@on_virtual_time
async def test_batches_beyond_the_spill_limit_wait_for_the_next_submission() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    log = make_log(
        order, blobs, settings=Settings(submission_bytes_max=5000, spill_bytes_max=10_000)
    )
    async with running(log):
        await append_while_blocked(log, order, [b"%d" % number * 900 for number in range(20)])
        assert len(order.entries()) == 3
        assert len(blobs.names()) == 2


@on_virtual_time
async def test_blob_references_count_toward_the_submission_size_limit() -> None:
    order = WatchedOrder()
    log = make_log(
        order,
        WatchedBlobs(order),
        settings=Settings(submission_bytes_max=2000, spill_bytes_max=10**6),
    )
    async with running(log):
        await append_while_blocked(log, order, [b"x" * 100] * 40)
        assert len(order.entries()) > 4
        assert all(
            sum(map(operation_size, submission.operations)) <= 2000
            for entry in order.entries()
            for submission in entry.submissions
        )


@pytest.mark.parametrize("spill_bytes_max", [0, 10**6])
@on_virtual_time
async def test_oversized_request_of_small_batches_is_stored_in_a_blob(
    spill_bytes_max: int,
) -> None:
    order = WatchedOrder(MemoryOrderStore(entry_bytes_max=5000, inline_bytes_max=1000))
    log = make_log(order, WatchedBlobs(order), settings=Settings(spill_bytes_max=spill_bytes_max))
    batches = [NewBatch(A, b"%d" % number * 900) for number in range(10)]
    async with running(log):
        await log.create_topic("a")
        assert await log.append_all(batches) == list(range(10))
        assert await read_all(log) == [batch.data for batch in batches]


@on_virtual_time
async def test_operations_beyond_the_queue_limit_are_rejected_and_never_applied() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=Settings(queued_operations_max=3))
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.is_open.clear()
        first = tasks.create_task(log.append(A, b"in flight"))
        await asyncio.sleep(1)
        queued = [tasks.create_task(log.append(A, b"queued")) for _ in range(3)]
        await asyncio.sleep(0)
        with pytest.raises(Unavailable):
            await log.append(A, b"too many")
        order.is_open.set()
        await first
        for task in queued:
            await task
        assert await log.append(A, b"later") == 4
        assert b"too many" not in await read_all(log)


@pytest.mark.parametrize(
    ("queued_operations_max", "entry_bytes_max", "entries"),
    [(3, 10**6, 3), (100, 600, 3), (100, 10**6, 1)],
)
@on_virtual_time
async def test_oversized_list_of_operations_is_submitted_in_parts(
    queued_operations_max: int, entry_bytes_max: int, entries: int
) -> None:
    order = WatchedOrder(MemoryOrderStore(entry_bytes_max=entry_bytes_max))
    settings = Settings(queued_operations_max=queued_operations_max)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    names = [f"topic {number}" for number in range(8)]
    async with running(log):
        operations = [create_of(name) for name in names]
        with pytest.raises(InvalidRequest) if entries > 1 else nullcontext():
            await log._submitter.submit(operations)
        results = await log._submitter.submit_in_parts(operations)
        assert len(results) == len(names)
        assert list(log.state.topics) == names
        assert len(order.entries()) == (entries if entries > 1 else 2)


@on_virtual_time
async def test_bytes_beyond_the_queue_limit_are_rejected_until_it_drains() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=Settings(queued_bytes_max=1000))
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.is_open.clear()
        tasks.create_task(log.append(A, b"in flight"))
        await asyncio.sleep(1)
        tasks.create_task(log.append(A, bytes(500)))
        await asyncio.sleep(0)
        with pytest.raises(Unavailable):
            await log.append(A, bytes(500))
        order.is_open.set()
        await asyncio.sleep(1)
        assert await log.append(A, bytes(500)) == 2


@on_virtual_time
async def test_cancelled_caller_removes_its_queued_operations() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), settings=Settings(queued_operations_max=2))
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.is_open.clear()
        first = tasks.create_task(log.append(A, b"first"))
        await asyncio.sleep(1)
        cancelled = tasks.create_task(log.append(A, b"leaver"))
        await asyncio.sleep(1)
        cancelled.cancel()
        order.is_open.set()
        assert await first == 0
        assert [await log.append(A, b"next") for _ in range(3)] == [1, 2, 3]
        assert b"leaver" not in await read_all(log)


@on_virtual_time
async def test_cancelling_an_in_flight_append_does_not_affect_others() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.is_open.clear()
        cancelled = tasks.create_task(log.append(A, b"leaver"))
        await asyncio.sleep(1)
        cancelled.cancel()
        other = tasks.create_task(log.append(A, b"other"))
        await asyncio.sleep(1)
        order.is_open.set()
        assert await other == 1


@on_virtual_time
async def test_expired_submission_is_resubmitted_and_applied_once() -> None:
    """Other nodes fill the journal past the submission's last slot while it is in flight."""
    order = WatchedOrder()
    log = make_log(
        order, WatchedBlobs(order), settings=Settings(submission_window_slots=2, gossip=False)
    )
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.is_open.clear()
        append = tasks.create_task(log.append(A, b"x"))
        await asyncio.sleep(0.1)
        order.fill(*(rival_entry(number) for number in range(1, 9)))
        order.is_open.set()
        assert await append == 0
        assert await read_all(log) == [b"x"]
        numbers = [
            submission.number
            for entry in order.entries()
            for submission in entry.submissions
            if submission.origin != "n9/1"
        ]
        assert numbers[-1] > 2, "the submission was not resubmitted"


@on_virtual_time
async def test_operation_is_rejected_until_the_journal_has_its_format_level(monkeypatch) -> None:
    monkeypatch.setattr(RegisterProducer, "level", pretend_next_level(monkeypatch))
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order), known_level=BASE_LEVEL)
    async with running(log):
        await log.create_topic("a")
        with pytest.raises(Unavailable, match="older version"):
            await log._submitter.submit([RegisterProducer("t", 1000)])
    assert len(order.entries()) == 1


@on_virtual_time
async def test_mistyped_operation_is_rejected_before_it_is_queued() -> None:
    order = WatchedOrder()
    async with running(log := make_log(order, WatchedBlobs(order))):
        with pytest.raises(InvalidRequest, match="cannot be stored"):
            await log._submitter.submit([CreateTopic("a", 1.5, bytes(16))])
    assert order.entries() == []
