"""`local-index`: each node knows only its own records. Incorrect with two or more nodes.

    lin-kv   co_<key>         committed offset
             next_<key>       the offset that the next record gets
    seq-kv   <key>_<offset>   {"msg": …}: one record, set once
    memory   the offsets of the records that were sent to this node

A send takes an offset from the counter and stores its record there; only this node ever does. A
poll returns the records whose offsets are in the node's own memory.

Costs, in calls (two messages each): a send takes 2, plus 2 per lost race for the counter. A poll
takes 1 per record that is not cached. A commit or list takes 1 per key.

What breaks it: a second node. The shared counter gives a correct order, but a message sent to n0 is
unknown to n1. A poll on n1 skips it (poll-skip), and clients of n1 never see it (unseen,
lost-write). A restart loses the node's index. `local-index` demonstrates this failure, and `gossip`
fixes it.
"""

import random
from bisect import bisect_left, insort
from collections.abc import Mapping, Sequence

from tidings.challenge.node.committed_offsets import CommittedOffsets
from tidings.challenge.node.concurrency import Backoff, for_each
from tidings.challenge.node.design import Body, Network, Polled
from tidings.challenge.node.group_commit import GroupCommit
from tidings.challenge.node.offset_counter import OffsetCounter
from tidings.challenge.node.polls import POLL_RECORDS_MAX, poll_each
from tidings.challenge.node.records import Record, Records, gapless, message_records
from tidings.errors import TidingsError
from tidings.types import Json


class LocalIndex:
    """The `local-index` design; see the module docstring."""

    def __init__(self, network: Network, rng: random.Random) -> None:
        self._rng = rng
        self._counter = OffsetCounter(network, rng)
        self._records = Records(network)
        self._committed = CommittedOffsets(network, rng)
        self._sends = GroupCommit(self._append)
        # The offsets of the records that this node has stored, by key, ascending. Unlike the
        # index of `gossip`, this is never pruned.
        self._offsets: dict[str, list[int]] = {}

    async def run(self) -> None:
        """Publish sends."""
        await self._sends.run()

    async def send(self, key: str, message: Json) -> int:
        """Append a message; see `Design.send`."""
        return await self._sends.send(key, message)

    async def _append(self, key: str, messages: Sequence[Json]) -> Sequence[int]:
        offsets = self._offsets.setdefault(key, [])
        guess = offsets[-1] + 1 if offsets else 0
        allocated = await self._counter.take(key, len(messages), guess=guess)

        async def store(item: tuple[int, Json]) -> None:
            offset, message = item
            await self._store(key, offset, {"msg": message})

        await for_each(list(zip(allocated, messages, strict=True)), store)
        # All at once, so that a poll never sees the later ones of a batch without the earlier.
        for offset in allocated:
            insort(offsets, offset)
        return allocated

    async def _store(self, key: str, offset: int, record: Record) -> None:
        backoff = Backoff(self._rng)
        while True:
            try:
                created = await self._records.create(key, offset, record)
            except TidingsError:
                await backoff.pause()
                continue
            assert created, "only the node that allocated an offset writes to it"
            return

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        """Return this node's own records, starting at each offset; see `Design.poll`.

        Raises:
            Unavailable: No key could be read from seq-kv.
        """
        return await poll_each(offsets, self._poll_key)

    async def _poll_key(self, key: str, start_offset: int) -> list[tuple[int, Json]]:
        offsets = self._offsets.get(key, [])
        first = bisect_left(offsets, start_offset)
        batch = offsets[first : first + POLL_RECORDS_MAX]
        return message_records(gapless(batch, await self._records.read(key, batch)))

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        """See `Design.commit_offsets`."""
        await self._committed.commit(offsets)

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        """See `Design.list_committed_offsets`."""
        return await self._committed.list(keys)

    def handle_message(self, source: str, body: Body) -> None:
        """Ignore the message: nodes of this design do not talk to each other."""


def create(network: Network, rng: random.Random) -> LocalIndex:
    """Return the design for one node."""
    return LocalIndex(network, rng)
