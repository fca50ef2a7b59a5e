"""An acknowledged append is stored exactly once, whatever the store responds."""

import asyncio
from functools import partial
from random import Random

import pytest

from tests.support.engine.single_node import (
    CREATE_A,
    A,
    RecordingPeers,
    WatchedBlobs,
    WatchedOrder,
    append_of,
    entry_of,
    make_log,
    read_all,
    running,
)
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import Submission
from tidings.core.levels import FIRST_LEVEL
from tidings.core.pages import PageFormat
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.engine.write.publisher import Publisher
from tidings.errors import Indeterminate, Unavailable
from tidings.ports import Trimmed
from tidings.stores.memory import MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.types import Offset, Slot


@on_virtual_time
async def test_append_is_acknowledged_only_after_it_is_stored() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log), asyncio.TaskGroup() as tasks:
        await log.create_topic("a")
        order.is_open.clear()
        append = tasks.create_task(log.append(A, b"x"))
        await asyncio.sleep(100)
        assert not append.done()
        assert await read_all(log) == []
        order.is_open.set()
        assert await append == 0
        assert len(order.entries()) == 2


@pytest.mark.parametrize("tells_entry", [True, False])
@pytest.mark.parametrize(
    "script", [["lost reply"], ["unsettled", "lost reply"], ["lost reply", "unsettled"]], ids=str
)
@on_virtual_time
async def test_append_with_a_lost_response_is_not_duplicated(
    script: list[str], tells_entry: bool
) -> None:
    order = WatchedOrder()
    order.returns_occupying_entry = tells_entry
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        order.script = [*script]
        assert await log.append(A, b"x", create_topic=True) == 0
        assert await log.append(A, b"y") == 1
        assert [call for call in order.calls if call == "append 1"] == ["append 1"]
        assert len(order.entries()) == 2
        assert await read_all(log) == [b"x", b"y"]


@pytest.mark.parametrize("tells_entry", [True, False])
@on_virtual_time
async def test_append_moves_to_the_next_slot_if_a_rival_wins_during_a_retry(
    tells_entry: bool,
) -> None:
    order = WatchedOrder()
    order.returns_occupying_entry = tells_entry
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        order.script = ["unsettled"]
        rivals = [entry_of(CREATE_A, append_of(b"rival"))]

        def overtake(_slot: int) -> None:
            if not order.script and rivals:
                order.fill(rivals.pop())

        order.before_append = overtake
        assert await log.append(A, b"x", create_topic=True) == 1
        assert await read_all(log) == [b"rival", b"x"]


@on_virtual_time
async def test_lost_append_request_is_retried_in_the_same_slot() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        order.script = ["unsettled"] * 5
        assert await log.append(A, b"x", create_topic=True) == 0
        assert order.calls.count("append 0") == 6
        assert len(order.entries()) == 1


@on_virtual_time
async def test_operations_are_batched_while_an_append_is_in_flight() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log), asyncio.TaskGroup() as tasks:
        order.is_open.clear()
        first = tasks.create_task(log.append(A, b"0", create_topic=True))
        await asyncio.sleep(1)
        others = [tasks.create_task(log.append(A, b"x")) for _ in range(50)]
        await asyncio.sleep(1)
        order.is_open.set()
        assert await first == 0
        assert [await task for task in others] == list(range(1, 51))
        assert len(order.entries()) == 2


async def append_concurrently(log: Log, count: int) -> None:
    async with asyncio.TaskGroup() as tasks:
        for _ in range(count):
            tasks.create_task(log.append(A, b"x"))


@on_virtual_time
async def test_publisher_lingers_until_the_size_or_time_limit() -> None:
    order = WatchedOrder()
    settings = Settings(lanes=4, linger_s=0, gather_operations=3, gather_s=1)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    loop = asyncio.get_running_loop()
    async with running(log):
        await log.create_topic("a")
        assert loop.time() == 1
        await append_concurrently(log, 2)
        assert loop.time() == 2
        await append_concurrently(log, 3)
        assert loop.time() == 2
        assert [
            sum(len(submission.operations) for submission in entry.submissions)
            for entry in order.entries()
        ] == [1, 2, 3]


@on_virtual_time
async def test_publisher_lingers_longer_on_a_slow_store() -> None:
    order = WatchedOrder()
    settings = Settings(linger_s=0, courtesy=0, gather_operations=2, gather_appends=5)
    log = make_log(order, WatchedBlobs(order), settings=settings)
    loop = asyncio.get_running_loop()
    async with running(log):
        order.is_open.clear()
        loop.call_later(1, order.is_open.set)
        await log.create_topic("a")
        assert loop.time() == 1
        # The moving average of the append latency is now 0.2 s, so the linger time is 1 s.
        await log.append(A, b"x")
        assert loop.time() == pytest.approx(2)


@on_virtual_time
async def test_publisher_skips_from_a_trimmed_slot_to_the_journal_end() -> None:
    order = WatchedOrder()
    blobs = WatchedBlobs(order)
    lagging, other = make_log(order, blobs), make_log(order, blobs, life=2)
    async with running(lagging):
        async with running(other):
            await other.create_topic("a")
            for _ in range(300 * 4):
                await other.commit_offsets("g", {A: 0})  # type: ignore[dict-item]
        cell = await order.read_cell("checkpoint")
        assert cell is not None
        await order.trim(int(cell))  # type: ignore[arg-type]
        assert lagging.journal.state.next_slot < int(cell)
        assert await lagging.append(A, b"x") == 0
        assert lagging.journal.state.next_slot > int(cell)


@on_virtual_time
async def test_u4_full_store_gives_a_definite_error_and_then_recovers() -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.create_topic("a")
        order.script = ["refused", "refused"]
        for data in (b"x", b"y"):
            with pytest.raises(Unavailable, match="the disk is full"):
                await log.append(A, data)
        assert await log.append(A, b"z") == 0
        assert await read_all(log) == [b"z"]


@on_virtual_time
async def test_u4_full_store_does_not_reject_an_append_with_an_unknown_outcome() -> None:
    order = WatchedOrder()
    order.returns_occupying_entry = False
    log = make_log(order, WatchedBlobs(order))
    async with running(log):
        await log.create_topic("a")
        order.script = ["lost reply", "refused", "refused"]
        assert await log.append(A, b"x") == 0
        assert await read_all(log) == [b"x"]


@on_virtual_time
async def test_u4_full_store_does_not_reject_a_forwarded_submission() -> None:
    order = WatchedOrder()
    peers = RecordingPeers("n0", ("n0", "n1", "n2", "n3"))
    log = make_log(order, WatchedBlobs(order), peers=peers)
    async with running(log):
        order.script = ["refused", "refused"]
        assert await log.append(A, b"x", create_topic=True) == 0
        assert peers.sent, "n0 must not be the preferred publisher"
        assert not order.script


@pytest.mark.parametrize("is_first_refusable", [True, False])
@on_virtual_time
async def test_u4_rejection_does_not_spread_to_the_next_submission(
    *, is_first_refusable: bool
) -> None:
    order = WatchedOrder()
    log = make_log(order, WatchedBlobs(order))
    clock = SimClock(lambda: 0.0)
    publisher = Publisher(
        "p", log.journal, clock, Random("p"), Settings(), known_level=lambda: FIRST_LEVEL
    )
    refused: list[Unavailable] = []
    first = Submission("n0", 1, Slot(9), [CREATE_A])
    second = Submission("n0", 2, Slot(9), [append_of(b"x")])

    def offer_second(_slot: Slot) -> None:
        # The lane learned the first outcome through gossip and offers its next submission.
        publisher.offer(second, None if is_first_refusable else refused.append)

    publisher.offer(first, refused.append if is_first_refusable else None)
    order.before_append = offer_second
    order.script = ["refused"]
    async with running(log), asyncio.TaskGroup() as tasks:
        publishing = tasks.create_task(publisher.run())
        await asyncio.sleep(60.0)
        publishing.cancel()
    assert not refused
    assert [entry.submissions for entry in order.entries()] == [[second]]


async def publish(log: Log, *submissions: Submission) -> None:
    """Offer submissions at once, as if peers had forwarded them, and run a publisher."""
    clock = SimClock(lambda: 0.0)
    publisher = Publisher(
        "p", log.journal, clock, Random("p"), Settings(), known_level=lambda: FIRST_LEVEL
    )
    for submission in submissions:
        publisher.offer(submission)
    async with asyncio.TaskGroup() as tasks:
        publishing = tasks.create_task(publisher.run())
        await asyncio.sleep(60.0)
        publishing.cancel()


@on_virtual_time
async def test_forwarded_submissions_are_split_at_the_entry_size_limit() -> None:
    order = WatchedOrder(MemoryOrderStore(entry_bytes_max=2000))
    submissions = [Submission(f"n{n}", 1, Slot(9), [append_of(bytes(700))]) for n in range(5)]
    async with running(log := make_log(order, WatchedBlobs(order))):
        await publish(log, *submissions)
    expected = [submissions[:2], submissions[2:4], submissions[4:]]
    assert [entry.submissions for entry in order.entries()] == expected


@on_virtual_time
async def test_applied_and_expired_submissions_are_not_published() -> None:
    order = WatchedOrder()
    applied = Submission("n1", 1, Slot(9), [CREATE_A])
    expired = Submission("n2", 1, Slot(0), [append_of(b"x")])
    valid = Submission("n3", 1, Slot(1), [append_of(b"y")])
    async with running(log := make_log(order, WatchedBlobs(order))):
        await publish(log, applied)
        await publish(log, applied, expired, valid)
    assert [entry.submissions for entry in order.entries()] == [[applied], [valid]]


@on_virtual_time
async def test_u5_forwarded_submission_is_dropped_after_a_slow_append() -> None:
    order = WatchedOrder()
    async with running(log := make_log(order, WatchedBlobs(order))):
        order.is_open.clear()
        order.fill(rival := entry_of(CREATE_A))
        asyncio.get_running_loop().call_later(30, order.is_open.set)
        await publish(log, Submission("n1", 1, Slot(9), [append_of(b"x")]))
    assert "append 0" in order.calls
    assert order.entries() == [rival]


@pytest.mark.parametrize(
    ("offered_at_s", "is_spread", "missed_slots", "is_published"),
    [
        (29.5, True, 1, True),
        (28.5, True, 1, False),
        (29.5, False, 1, False),
        (29.5, True, 2, False),
    ],
    ids=["fresh", "too old", "sent only once", "sent before a pause"],
)
@on_virtual_time
async def test_u5_only_a_fresh_copy_of_a_spread_submission_survives_a_slow_append(
    offered_at_s: float, is_spread: bool, missed_slots: int, is_published: bool
) -> None:
    order, loop = WatchedOrder(), asyncio.get_running_loop()
    forwarded = Submission("n1", 1, Slot(9), [append_of(b"x")])
    log = make_log(order, WatchedBlobs(order), settings=Settings(courtesy=0))
    async with running(log):
        await log.create_topic("a")
        anchor = log.journal.anchor
        if missed_slots == 2:
            await log.create_topic("b")
        order.is_open.clear()
        loop.call_later(30, order.is_open.set)
        offer = partial(log._parts.publisher.offer, anchor=anchor, is_spread=is_spread)
        loop.call_later(offered_at_s, offer, forwarded)
        await log.create_topic("c")
        await asyncio.sleep(10)
    assert any(forwarded in entry.submissions for entry in order.entries()) == is_published


@pytest.mark.parametrize("kept_count", [0, 1])
@on_virtual_time
async def test_u5_shortened_copy_replaces_a_spread_submission(kept_count) -> None:
    order = WatchedOrder()
    forwarded = Submission("n1", 1, Slot(9), [append_of(b"x"), append_of(b"y")])
    shortened = Submission("n1", 1, Slot(9), forwarded.operations[:kept_count])
    async with running(log := make_log(order, WatchedBlobs(order))):
        for copy in (forwarded, shortened, forwarded):
            log._parts.publisher.offer(copy, is_spread=True)
        await asyncio.sleep(1)
    assert [entry.submissions for entry in order.entries()] == [[shortened]]


@pytest.mark.parametrize(
    ("window_slots", "message"), [(256, "published, but"), (2, "may have been published")]
)
@on_virtual_time
async def test_append_in_a_trimmed_slot_is_indeterminate_and_not_repeated(
    window_slots: int, message: str
) -> None:
    order = WatchedOrder()
    blobs, page_format = WatchedBlobs(order), PageFormat(4, 100, 10**6, has_segments=True)
    # The lagging node must not read its entry before the slot is trimmed.
    settings = Settings(
        submission_window_slots=window_slots, anti_entropy_s=1000, anti_entropy_idle_s=1000
    )
    lagging = make_log(order, blobs, settings=settings, page_format=page_format)
    other = make_log(
        order.inner, blobs, life=2, settings=Settings(checkpoint_pages=1), page_format=page_format
    )
    async with running(lagging, other):
        await lagging.create_topic("a")
        order.script = ["lost reply"]
        order.before_append = lambda _slot: order.is_open.clear()
        results = lagging.append_soon([NewBatch(A, b"x")])
        await asyncio.sleep(1)
        order.before_append = lambda _slot: None
        while not isinstance(await order.inner.read(Slot(1), 1), Trimmed):
            await other.commit_offsets("g", {A: Offset(1)})
            await asyncio.sleep(5)
        order.is_open.set()
        with pytest.raises(Indeterminate, match=message):
            await results
        assert await read_all(lagging) == [b"x"]


@on_virtual_time
async def test_u1_append_is_not_retried_once_its_slot_is_folded() -> None:
    """After a rollback, a retry would fill the slot with an entry whose blob may be deleted."""
    order = WatchedOrder()
    async with running(log := make_log(order, WatchedBlobs(order))):
        attempts = []
        order.before("append", attempts.append)
        order.lose_response("append")
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(log.append(A, b"record", create_topic=True))
            await asyncio.sleep(0.5)
            await log.journal.barrier()
        attempt_count = len(attempts)
        await asyncio.sleep(10)
        assert len(attempts) == attempt_count > 0
