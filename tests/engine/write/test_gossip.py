"""Gossip is only an optimization: messages may be lost, late or invalid."""

import asyncio
from contextlib import suppress

import msgspec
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
from tidings.core.entry import InBlob, RewritePage, decode_submission, encode_entry
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.engine.write.gossip import Entries, Forward, Ping, Pong
from tidings.engine.write.preference import Preference
from tidings.errors import Unavailable
from tidings.stores.memory import MemoryOrderStore
from tidings.types import Slot

NAMES = ("n0", "n1")
PUBLISHER = Preference("n0", NAMES, "journal", Settings()).preferred()
FORWARDER = "n1" if PUBLISHER == "n0" else "n0"
"""The node that forwards its submissions to `PUBLISHER`."""

PAST_TIMEOUT_S = 10.0
"""Long enough for a node to give up on its preferred publisher."""


class TwoNodes:
    """Two nodes on the same stores, whose messages the test delivers manually."""

    def __init__(self, settings: Settings | None = None) -> None:
        inner = MemoryOrderStore()
        self.orders = {name: WatchedOrder(inner) for name in NAMES}
        blobs = WatchedBlobs(self.orders["n0"])
        self.mail = {name: RecordingPeers(name, NAMES) for name in NAMES}
        self.logs = {
            name: make_log(
                self.orders[name], blobs, peers=self.mail[name], settings=settings, life=life
            )
            for life, name in enumerate(NAMES)
        }

    @property
    def publisher(self) -> Log:
        return self.logs[PUBLISHER]

    @property
    def forwarder(self) -> Log:
        return self.logs[FORWARDER]

    def forwards(self) -> list[bytes]:
        """Return the Forward messages that the forwarder has sent."""
        return [data for _, data in self.mail[FORWARDER].sent if self._is_kind(data, Forward)]

    def entry_messages(self) -> list[bytes]:
        """Return the Entries messages that the publisher has sent."""
        return [data for _, data in self.mail[PUBLISHER].sent if self._is_kind(data, Entries)]

    def _is_kind(self, data: bytes, kind: type) -> bool:
        return isinstance(msgspec.msgpack.decode(data, type=Forward | Entries), kind)


@on_virtual_time
async def test_forwarded_operation_completes_without_delay() -> None:
    nodes = TwoNodes()
    async with running(*nodes.logs.values()), asyncio.TaskGroup() as tasks:
        append = tasks.create_task(nodes.forwarder.append(A, b"x", create_topic=True))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        (forward,) = nodes.forwards()
        nodes.publisher.handle_message(FORWARDER, forward)
        for _ in range(10):
            await asyncio.sleep(0)
        (entries_message,) = nodes.entry_messages()
        nodes.forwarder.handle_message(PUBLISHER, entries_message)
        assert await append == 0
        assert asyncio.get_running_loop().time() == 0
        assert "append 0" not in nodes.orders[FORWARDER].calls


INCOMPLETE_GOSSIP = pytest.mark.parametrize(
    "settings",
    [
        Settings(linger_s=0, gossip_bytes_max=1),
        Settings(linger_s=0, entry_cache_bytes=1500),
    ],
    ids=["full message", "evicted entry"],
)


@INCOMPLETE_GOSSIP
@on_virtual_time
async def test_waiting_node_reads_the_entries_that_gossip_omits_at_once(settings) -> None:
    nodes = TwoNodes(settings)
    async with running(*nodes.logs.values()), asyncio.TaskGroup() as tasks:
        for _ in range(3):
            await nodes.publisher.append(A, b"x", create_topic=True)
        append = tasks.create_task(nodes.forwarder.append(A, b"y", create_topic=True))
        await asyncio.sleep(0.001)
        nodes.publisher.handle_message(FORWARDER, *nodes.forwards())
        await asyncio.sleep(0.001)
        nodes.forwarder.handle_message(PUBLISHER, *nodes.entry_messages())
        assert nodes.forwarder.state.next_slot == 0
        await asyncio.sleep(0.001)
        assert append.result() == 3


@INCOMPLETE_GOSSIP
@on_virtual_time
async def test_idle_node_reads_the_entries_that_gossip_omits_after_a_pause(settings) -> None:
    nodes = TwoNodes(settings)
    async with running(*nodes.logs.values()):
        for _ in range(3):
            await nodes.publisher.append(A, b"x", create_topic=True)
        await asyncio.sleep(2 * settings.gossip_interval_s)
        nodes.forwarder.handle_message(PUBLISHER, *nodes.entry_messages())
        await asyncio.sleep(settings.gap_timeout_s / 2)
        assert nodes.forwarder.state.next_slot == 0
        await asyncio.sleep(settings.gap_timeout_s)
        assert nodes.forwarder.state.next_slot == 3


@on_virtual_time
async def test_forwarded_submission_is_published_unchanged_with_local_ones() -> None:
    nodes = TwoNodes()
    create = msgspec.msgpack.decode(msgspec.msgpack.encode(CREATE_A))
    newer_submission = ["n1/1.0", 1, 99, [create], 0, "a field of later versions"]
    async with running(nodes.publisher):
        nodes.publisher.handle_message(FORWARDER, msgspec.msgpack.encode([0, 0, newer_submission]))
        assert await nodes.publisher.append(A, b"x") == 0
        (stored,) = nodes.orders[PUBLISHER].inner._slots.values()
        assert msgspec.msgpack.encode(newer_submission) in stored
        assert [
            len(submission.operations)
            for submission in nodes.orders[PUBLISHER].entries()[0].submissions
        ] == [
            1,
            1,
        ]


@on_virtual_time
async def test_entries_are_pushed_immediately_only_to_peers_with_waiting_readers() -> None:
    nodes = TwoNodes(Settings(gossip_waiting_s=1.0))

    async def is_sent_immediately() -> bool:
        await asyncio.sleep(0.5)
        while nodes.mail[FORWARDER].sent:
            nodes.publisher.handle_message(FORWARDER, nodes.mail[FORWARDER].sent.pop()[1])
        nodes.mail[PUBLISHER].sent.clear()
        await nodes.publisher.append(A, b"x", create_topic=True)
        return bool(nodes.entry_messages())

    async with running(*nodes.logs.values()):
        assert not await is_sent_immediately()
        with nodes.forwarder.watch([A]):
            assert all([await is_sent_immediately() for _ in range(10)])
        assert not any([await is_sent_immediately() for _ in range(10)][-2:])


def test_older_nodes_ignore_the_waiting_readers_field() -> None:
    class ReleasedEntries(msgspec.Struct, array_like=True, tag=1):
        start: int
        entries: list[bytes]

    message = msgspec.msgpack.encode(Entries(Slot(5), [], has_waiting_readers=True))
    assert msgspec.msgpack.decode(message, type=ReleasedEntries) == ReleasedEntries(5, [])


@on_virtual_time
async def test_operation_forwarded_twice_is_applied_once() -> None:
    nodes = TwoNodes()
    async with running(*nodes.logs.values()), asyncio.TaskGroup() as tasks:
        append = tasks.create_task(nodes.forwarder.append(A, b"x", create_topic=True))
        await asyncio.sleep(0.01)
        for _ in range(3):
            nodes.publisher.handle_message(FORWARDER, nodes.forwards()[0])
            await asyncio.sleep(0.02)
        assert await append == 0
        nodes.publisher.handle_message(FORWARDER, nodes.forwards()[0])
        assert await nodes.publisher.append(A, b"y") == 1
        assert await read_all(nodes.publisher) == [b"x", b"y"]


@on_virtual_time
async def test_operation_published_by_both_nodes_is_applied_once() -> None:
    """The forwarder times out and publishes, and then the slow publisher does so too."""
    nodes = TwoNodes()
    async with running(*nodes.logs.values()), asyncio.TaskGroup() as tasks:
        append = tasks.create_task(nodes.forwarder.append(A, b"x", create_topic=True))
        await asyncio.sleep(0.01)
        nodes.orders[PUBLISHER].is_open.clear()
        nodes.publisher.handle_message(FORWARDER, nodes.forwards()[0])
        await asyncio.sleep(PAST_TIMEOUT_S)
        assert await append == 0
        nodes.orders[PUBLISHER].is_open.set()
        # The publisher lost slot 0, and may put the same submission into slot 1.
        await asyncio.sleep(PAST_TIMEOUT_S)
        for log in nodes.logs.values():
            assert await log.end_offset(A) == 1


@on_virtual_time
async def test_duplicate_entry_in_the_journal_changes_nothing() -> None:
    nodes = TwoNodes()
    async with running(*nodes.logs.values()):
        await nodes.forwarder.append(A, b"x", create_topic=True)
        order = nodes.orders[PUBLISHER]
        order.fill(*order.entries())
        for log in nodes.logs.values():
            assert await log.end_offset(A) == 1
            assert log.journal.state.next_slot == 2
        assert await nodes.forwarder.append(A, b"y") == 1


@on_virtual_time
async def test_forwarded_operation_survives_a_publisher_crash() -> None:
    nodes = TwoNodes()
    async with running(nodes.forwarder), asyncio.TaskGroup() as tasks:
        async with running(nodes.publisher):
            append = tasks.create_task(nodes.forwarder.append(A, b"x", create_topic=True))
            await asyncio.sleep(0.01)
            nodes.orders[PUBLISHER].is_open.clear()
            nodes.publisher.handle_message(FORWARDER, nodes.forwards()[0])
            await asyncio.sleep(0.01)
            assert "append 0" in nodes.orders[PUBLISHER].calls
        assert await append == 0
        assert await read_all(nodes.forwarder) == [b"x"]


@on_virtual_time
async def test_entries_are_batched_for_idle_peers() -> None:
    nodes = TwoNodes()
    async with running(*nodes.logs.values()):
        await nodes.publisher.create_topic("a")
        for number in range(5):
            await nodes.publisher.append(A, b"%d" % number)
        assert nodes.entry_messages() == []
        await asyncio.sleep(0.5)
        (entries_message,) = nodes.entry_messages()
        nodes.forwarder.handle_message(PUBLISHER, entries_message)
        assert nodes.forwarder.journal.state.next_slot == 6
        assert await read_all(nodes.forwarder) == [b"0", b"1", b"2", b"3", b"4"]
        await asyncio.sleep(10)
        assert len(nodes.entry_messages()) == 1


@on_virtual_time
async def test_forwarder_appends_directly_if_the_publisher_is_silent() -> None:
    nodes = TwoNodes()
    async with running(*nodes.logs.values()):
        offsets = [await nodes.forwarder.append(A, b"x", create_topic=True) for _ in range(10)]
        assert offsets == list(range(10))
        assert await nodes.publisher.end_offset(A) == 10


# Membership changes ----------------------------------------------------------------------------


@on_virtual_time
async def test_gossip_starts_when_a_node_joins() -> None:
    nodes = TwoNodes()
    for name in NAMES:
        nodes.mail[name].node_ids.remove(PUBLISHER if name == FORWARDER else FORWARDER)
    async with running(*nodes.logs.values()), asyncio.TaskGroup() as tasks:
        assert await nodes.forwarder.append(A, b"alone", create_topic=True) == 0
        await nodes.publisher.barrier()
        assert await nodes.publisher.append(A, b"alone") == 1
        await asyncio.sleep(1)
        assert not nodes.mail[PUBLISHER].sent
        assert not nodes.mail[FORWARDER].sent
        for name in NAMES:
            nodes.mail[name].node_ids[:] = NAMES
        await nodes.forwarder.barrier()
        append = tasks.create_task(nodes.forwarder.append(A, b"together"))
        await asyncio.sleep(0.01)
        nodes.publisher.handle_message(FORWARDER, nodes.forwards()[0])
        await asyncio.sleep(0.01)
        nodes.forwarder.handle_message(PUBLISHER, nodes.entry_messages()[0])
        assert await append == 2


@on_virtual_time
async def test_gossip_stops_when_a_node_leaves() -> None:
    nodes = TwoNodes()
    async with running(*nodes.logs.values()):
        await nodes.publisher.append(A, b"0", create_topic=True)
        await asyncio.sleep(1)
        assert nodes.entry_messages()
        for name in NAMES:
            nodes.mail[name].node_ids[:] = [name]
            nodes.mail[name].sent.clear()
        assert await nodes.publisher.append(A, b"1") == 1
        await nodes.forwarder.barrier()
        assert await nodes.forwarder.append(A, b"2") == 2
        await asyncio.sleep(1)
        assert not nodes.mail[PUBLISHER].sent
        assert not nodes.mail[FORWARDER].sent


@on_virtual_time
async def test_returning_node_receives_entries_from_the_start() -> None:
    """The node may have restarted and lost the entries that it received earlier."""
    nodes = TwoNodes()
    async with running(nodes.publisher):
        await nodes.publisher.append(A, b"0", create_topic=True)
        await asyncio.sleep(1)
        nodes.mail[PUBLISHER].node_ids.remove(FORWARDER)
        await nodes.publisher.append(A, b"1")
        await asyncio.sleep(1)
        nodes.mail[PUBLISHER].node_ids.append(FORWARDER)
        nodes.mail[PUBLISHER].sent.clear()
        await nodes.publisher.append(A, b"2")
        await asyncio.sleep(1)
        (entries_message,) = nodes.entry_messages()
        assert msgspec.msgpack.decode(entries_message, type=Entries).start == 0


@pytest.mark.parametrize(
    "message",
    [
        b"",
        b"?",
        b"\xff" * 100,
        msgspec.msgpack.encode(None),
        msgspec.msgpack.encode([9]),
        msgspec.msgpack.encode(Entries(Slot(0), [b"?"])),
        msgspec.msgpack.encode(Entries(Slot(0), [])),
        msgspec.msgpack.encode([1, 0, ["text"]]),
        # Invalid forwarded submissions: not an array, and an unknown operation.
        msgspec.msgpack.encode([0, 0, "text"]),
        msgspec.msgpack.encode([0, 0, ["n1/1.0", 1, 99, [[99]]]]),
        msgspec.msgpack.encode(Entries(Slot(-5), [encode_entry(entry_of(CREATE_A))] * 3)),
    ],
    ids=repr,
)
@on_virtual_time
async def test_malformed_gossip_is_ignored(message: bytes) -> None:
    nodes = TwoNodes()
    async with running(nodes.publisher):
        nodes.publisher.handle_message(FORWARDER, message)
        await asyncio.sleep(PAST_TIMEOUT_S)
        assert await nodes.publisher.append(A, b"x", create_topic=True) == 0


@on_virtual_time
async def test_repeated_and_unordered_gossip_is_folded_once() -> None:
    nodes = TwoNodes()
    async with running(nodes.publisher):
        entries = [entry_of(CREATE_A, append_of(b"%d" % n), number=n) for n in range(1, 5)]
        nodes.orders[PUBLISHER].fill(*entries)
        for start in (3, 2, 3, 0, 1, 0):
            data = [encode_entry(entry) for entry in entries[start : start + 2]]
            message = msgspec.msgpack.encode(Entries(Slot(start), data))
            nodes.publisher.handle_message(FORWARDER, message)
        assert await read_all(nodes.publisher) == [b"1", b"2", b"3", b"4"]


PING = msgspec.msgpack.encode(Ping())


@on_virtual_time
async def test_forwarding_stops_after_a_timeout_and_resumes_after_a_pong() -> None:
    nodes = TwoNodes()
    sent = nodes.mail[FORWARDER].sent

    async def messages_of_an_append() -> list[bytes]:
        await asyncio.sleep(1)
        sent.clear()
        await nodes.forwarder.append(A, b"x", create_topic=True)
        return [data for _, data in sent]

    async with running(*nodes.logs.values()):
        await messages_of_an_append()
        assert len(nodes.forwards()) == 1
        assert await messages_of_an_append() == [PING]
        nodes.publisher.handle_message(FORWARDER, PING)
        ((_, pong),) = nodes.mail[PUBLISHER].sent
        nodes.forwarder.handle_message(PUBLISHER, pong)
        await messages_of_an_append()
        assert len(nodes.forwards()) == 1


@pytest.mark.parametrize("failure", ["hangs", "unsettled", "refused"])
@on_virtual_time
async def test_publisher_ignores_pings_while_its_appends_fail(failure: str) -> None:
    nodes = TwoNodes()
    order, sent = nodes.orders[PUBLISHER], nodes.mail[PUBLISHER].sent

    def responds_to_ping() -> bool:
        sent.clear()
        nodes.publisher.handle_message(FORWARDER, PING)
        return [type(msgspec.msgpack.decode(data, type=Pong)) for _, data in sent] == [Pong]

    async with running(nodes.publisher):
        await nodes.publisher.create_topic("a")
        if failure == "hangs":
            order.is_open.clear()
        else:
            order.script = [failure]
        results = nodes.publisher.append_soon([NewBatch(A, b"x")])
        await asyncio.sleep(PAST_TIMEOUT_S if failure == "hangs" else 0.01)
        assert not responds_to_ping()
        order.is_open.set()
        with suppress(Unavailable):
            await results
        await nodes.publisher.append(A, b"y")
        await asyncio.sleep(PAST_TIMEOUT_S)
        assert responds_to_ping()


@on_virtual_time
async def test_gossip_message_has_only_the_newest_entries_within_its_size_limit() -> None:
    nodes = TwoNodes(Settings(gossip_bytes_max=2000))
    async with running(nodes.publisher):
        for _ in range(5):
            await nodes.publisher.append(A, bytes(700), create_topic=True)
        await asyncio.sleep(1)
    (data,) = nodes.entry_messages()
    message = msgspec.msgpack.decode(data, type=Entries)
    assert (message.start, len(message.entries)) == (3, 2)


@on_virtual_time
async def test_page_rewrite_is_never_forwarded() -> None:
    """After a rollback of the order store, a peer could apply it to different records."""
    nodes = TwoNodes()
    async with running(nodes.forwarder):
        await nodes.forwarder._submitter.submit([RewritePage(0, None, InBlob("x", 0, 1), 0, 0)])
        assert nodes.forwards() == []
        await nodes.forwarder.create_topic("a")
        assert len(nodes.forwards()) == 1


@pytest.mark.parametrize("is_awaited", [True, False])
@on_virtual_time
async def test_submission_that_misses_a_slot_is_spread_or_emptied(is_awaited) -> None:
    nodes = TwoNodes(Settings(spreads_submissions=True))
    order, mail = nodes.orders[PUBLISHER], nodes.mail[PUBLISHER]
    async with running(nodes.publisher), asyncio.TaskGroup() as tasks:
        order.is_open.clear()
        creation = tasks.create_task(nodes.publisher.create_topic("b"))
        await asyncio.sleep(0.1)
        order.fill(rival := entry_of(CREATE_A))
        nodes.publisher.journal.learn(Slot(0), [encode_entry(rival)], is_stored=True)
        if not is_awaited:
            creation.cancel()
        await asyncio.sleep(1)
        forwards = [msgspec.msgpack.decode(data, type=Forward) for _, data in mail.sent]
        copies = [decode_submission(forward.submission) for forward in forwards]
        assert [bool(copy.operations) for copy in copies] == [is_awaited] * 2
        # U4: a peer may publish its copy, so a refusal by the store must not fail the call.
        order.script = ["refused"]
        order.is_open.set()
