"""`gossip`: like `local-index`, but the nodes send each other their new records.

    lin-kv   co_<key>         committed offset
             next_<key>       the offset that the next record gets
    seq-kv   <key>_<offset>   {"msg": …} or {"tombstone": true}: set once
    memory   an `OffsetIndex` per key, pruned as consumers commit; a fixed cache of records

A send takes an offset from the counter, creates its record there and gossips it. A poll reads
upward from the requested offset, and never skips an offset whose content is unknown:

- G1  it returns a record, or skips a tombstone, only if that value is stored permanently;
- G2  it stops at the first offset where it finds neither, even if it knows later records;
- G3  it fills an overdue offset, whose writer is dead or slow, by creating a tombstone. If that
      succeeds, the writer's own create fails and the writer takes a new offset. If it fails, the
      record is there and can be read. A tombstone is never replaced.

Gossip is only an optimization: a node reads unknown records from seq-kv, and the next offset from
lin-kv. Without gossip, polls return the same records, but later.

- New records and committed offsets go to every other node in batches.
- Every `DIGEST_INTERVAL_S`, a node sends its end offsets to a random peer and learns where it is
  behind. This recovers from messages lost in a partition.

Costs, in calls (two messages each): a send takes 2, plus 2 per lost race for the counter. A poll
takes 0 if all records are known and cached, otherwise 1 per record, plus 1 per key every
`PROBE_INTERVAL_S` at the end of a log. A commit or list takes 1 per key. Gossip takes n-1 messages
per node every `GOSSIP_INTERVAL_S`, if there are updates.

What breaks it: a poll that skips a missing offset (its record appears later: poll-skip); abandoning
an offset without a tombstone (its record may still appear); treating a timeout as a failure (the
message is stored twice).
"""

import asyncio
import random
from collections.abc import Mapping, Sequence

from tidings.challenge.node.committed_offsets import CALL_TIMEOUT_S, CommittedOffsets
from tidings.challenge.node.concurrency import Backoff, for_each
from tidings.challenge.node.design import Body, Network, Polled
from tidings.challenge.node.freshness import Freshness
from tidings.challenge.node.gossip_buffer import GossipBuffer
from tidings.challenge.node.group_commit import GroupCommit
from tidings.challenge.node.lru_cache import LruCache
from tidings.challenge.node.offset_counter import OffsetCounter
from tidings.challenge.node.offset_index import OffsetIndex
from tidings.challenge.node.polls import POLL_RECORDS_MAX, poll_each
from tidings.challenge.node.records import TOMBSTONE, Record, Records, gapless, message_records
from tidings.errors import TidingsError
from tidings.stores.maelstrom_kv import KeyValue
from tidings.types import Json

KEYS_MAX = 65_536
"""Maximum number of keys with an index. An evicted key is reloaded when a client polls it."""

GOSSIP_INTERVAL_S = 0.2
"""How long updates accumulate before they are sent."""

DIGEST_INTERVAL_S = 2.0
"""The mean interval between digests, each sent to a random peer."""

DIGEST_KEYS_MAX = 1_024
"""The number of keys in a digest. The most recently used keys are chosen."""

PROBE_INTERVAL_S = 2.0
"""A poll at the end of a key reads its counter from lin-kv after this long without updates."""


class Gossip:
    """The `gossip` design; see the module docstring."""

    def __init__(self, network: Network, rng: random.Random) -> None:
        self._network = network
        self._rng = rng
        self._peers = [node for node in network.node_ids if node != network.node_id]
        self._counter = OffsetCounter(network, rng)
        self._records = Records(network)
        self._freshness = Freshness(
            network, KeyValue(network, "seq-kv", timeout_s=CALL_TIMEOUT_S), rng
        )
        self._committed = CommittedOffsets(network, rng)
        self._sends = GroupCommit(self._append)
        self._indexes: LruCache[str, OffsetIndex] = LruCache(KEYS_MAX)
        self._buffer = GossipBuffer()

    async def run(self) -> None:
        """Publish sends, and exchange updates with the other nodes."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._sends.run())
            tasks.create_task(self._freshness.run())
            if self._peers:
                tasks.create_task(self._send_updates())
                tasks.create_task(self._send_digests())

    def _index(self, key: str) -> OffsetIndex:
        index = self._indexes.get(key)
        if index is None:
            index = OffsetIndex()
            self._indexes.put(key, index)
        return index

    async def send(self, key: str, message: Json) -> int:
        """Append a message; see `Design.send`."""
        return await self._sends.send(key, message)

    async def _append(self, key: str, messages: Sequence[Json]) -> Sequence[int]:
        offsets: dict[int, int] = {}
        while len(offsets) < len(messages):
            unplaced = [number for number in range(len(messages)) if number not in offsets]
            guess = self._index(key).end_offset
            allocated = await self._counter.take(key, len(unplaced), guess=guess)

            async def store(item: tuple[int, int]) -> None:
                number, offset = item
                if await self._store(key, offset, {"msg": messages[number]}):
                    offsets[number] = offset

            await for_each(list(zip(unplaced, allocated, strict=True)), store)
        return [offsets[number] for number in range(len(messages))]

    async def _store(self, key: str, offset: int, record: Record) -> bool:
        """Store a record at an offset allocated to this node.

        Return False if the offset already has a tombstone (G3).
        """
        backoff = Backoff(self._rng)
        while True:
            try:
                stored = await self._records.create(key, offset, record)
            except TidingsError:
                # It may be stored. Taking another offset now could store it twice.
                await backoff.pause()
                continue
            self._index(key).learn_end(offset + 1)
            if stored:
                self._index(key).add(offset)
                self._buffer.add_record(key, offset, record)
            return stored

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        """Return the known records, starting at each offset; see `Design.poll`.

        Raises:
            Unavailable: No service replied, and nothing was in memory.
        """
        return await poll_each(offsets, self._poll_key)

    async def _poll_key(self, key: str, start_offset: int) -> list[tuple[int, Json]]:
        index = self._index(key)
        while True:
            if start_offset >= index.end_offset:
                await self._probe(key, index)
            wanted = range(start_offset, min(index.end_offset, start_offset + POLL_RECORDS_MAX))
            records = gapless(wanted, await self._read(key, index, wanted))
            messages = message_records(records)
            if messages or not wanted or len(records) < len(wanted):
                return messages
            # Only tombstones. The client never sees them, so it cannot skip them itself.
            start_offset = wanted.stop

    async def _read(self, key: str, index: OffsetIndex, offsets: range) -> dict[int, Record]:
        """Return the values at these offsets, and fill overdue offsets with tombstones."""
        records = await self._records.read(key, offsets)
        missing = [offset for offset in offsets if offset not in records]
        if missing:
            self._freshness.want()
            now = asyncio.get_running_loop().time()
            records |= await self._fill_holes(key, index.overdue(missing, now))
        for offset in records:
            index.add(offset)
        return records

    async def _probe(self, key: str, index: OffsetIndex) -> None:
        now = asyncio.get_running_loop().time()
        if index.checked_at is None or now >= index.checked_at + PROBE_INTERVAL_S:
            index.checked_at = now
            index.learn_end(await self._counter.read(key))

    async def _fill_holes(self, key: str, holes: Sequence[int]) -> dict[int, Record]:
        """Try to create a tombstone at each offset. Return the tombstones by offset (G3)."""
        tombstones: dict[int, Record] = {}

        async def fill(offset: int) -> None:
            try:
                if await self._records.create(key, offset, TOMBSTONE):
                    tombstones[offset] = TOMBSTONE
            except TidingsError:
                pass  # The outcome is unknown, so this poll stops there. The next one retries.

        await for_each(holes, fill)
        # Where the record won the race, our view now includes it, so the next poll returns it.
        return tombstones

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        """Commit offsets and prune the index below them; see `Design.commit_offsets`."""
        await self._committed.commit(offsets)
        for key, offset in offsets.items():
            self._prune(key, offset)
            self._buffer.add_committed(key, offset)

    def _prune(self, key: str, committed_offset: int) -> None:
        index = self._index(key)
        index.prune(min(committed_offset, index.end_offset))

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        """See `Design.list_committed_offsets`."""
        return await self._committed.list(keys)

    async def _send_updates(self) -> None:
        while True:
            await self._buffer.wait()
            await asyncio.sleep(GOSSIP_INTERVAL_S)
            body = {"type": "gossip", **self._buffer.take()}
            for peer in self._peers:
                self._network.send(peer, body)

    async def _send_digests(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0.5, 1.5) * DIGEST_INTERVAL_S)
            peer = self._rng.choice(self._peers)
            self._network.send(peer, {"type": "gossip_digest", "ends": self._known_ends()})

    def _known_ends(self) -> dict[str, int]:
        newest = self._indexes.newest(DIGEST_KEYS_MAX)
        return {key: index.end_offset for key, index in newest if index.end_offset > 0}

    def handle_message(self, source: str, body: Body) -> None:
        """Handle updates or a digest from another node."""
        match body.get("type"):
            case "gossip":
                self._learn_records(body.get("records", {}))
                self._learn_ends(body.get("ends", {}))
                for key, offset in body.get("committed", {}).items():
                    self._prune(key, offset)
            case "gossip_digest":
                peer_ends = body["ends"]
                ahead = {
                    k: end for k, end in self._known_ends().items() if end > peer_ends.get(k, 0)
                }
                self._learn_ends(peer_ends)
                if ahead:
                    self._network.send(source, {"type": "gossip", "ends": ahead})
            case _:
                pass

    def _learn_records(self, records: Mapping[str, Sequence[tuple[int, Record]]]) -> None:
        now = asyncio.get_running_loop().time()
        for key, stored in records.items():
            index = self._index(key)
            index.checked_at = now
            for offset, record in stored:
                self._records.remember(key, offset, record)
                index.add(offset)

    def _learn_ends(self, ends: Mapping[str, int]) -> None:
        for key, end_offset in ends.items():
            self._index(key).learn_end(end_offset)


def create(network: Network, rng: random.Random) -> Gossip:
    """Return the design for one node."""
    return Gossip(network, rng)
