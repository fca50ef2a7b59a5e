"""Mirrors committed offsets and groups into `__consumer_offsets`, if that topic exists.

The journal stays the truth. Once a second, one broker compares the groups with what the topic
holds, and appends the differences. So commits in between are coalesced, and neither a commit nor a
rebalance waits for the mirror.

A broker that takes over first reads the topic. Every append names the offset that it expects, so a
broker that only believes that it is responsible cannot overwrite newer records.
"""

import asyncio
import logging
import struct
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import msgspec

from tidings.core.groups import Committed, Group
from tidings.engine.log import Log, NewBatch
from tidings.errors import Corrupt, TidingsError
from tidings.kafka.groups import offset_records
from tidings.pacing import Pace, slices
from tidings.ports import Clock
from tidings.protocol.batches.record_batch import Compression, read_header
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.creation import create_topic
from tidings.topics.names import OFFSETS_TOPIC
from tidings.topics.workers import Workers
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)

INTERVAL_S = 1.0
"""The time between two comparisons."""

RETRY_S = 10.0
"""The pause after a failure, because the next attempt reads the whole topic again."""

CONFIGS = {"cleanup.policy": "compact", "segment.bytes": str(16 * 1024 * 1024)}
"""The configs with which a broker creates the topic. Small segments keep a takeover short."""

BATCH_RECORDS_MAX = 500
BATCH_BYTES_MAX = 64 * 1024
"""The records that wait are appended when they reach one of these limits."""

GROUP_BYTES_MAX = 900 * 1024
"""The maximum size of a group's metadata record. Of a larger group, only offsets are mirrored."""

READ_BYTES = 256 * 1024

_Record = tuple[bytes, bytes | None]


class _Target(msgspec.Struct, frozen=True):
    """The topic as the mirror found it. If any of this changes, the mirror reads it again."""

    topic_id: bytes
    start_offsets: list[Offset]
    """By partition. They move if records are deleted, which must then be written again."""


class _Mirrored(NamedTuple):
    """What the topic holds of one group."""

    committed: dict[TopicPartition, Committed]
    version: int


_NOTHING = _Mirrored({}, 0)
_DELETED = Group()


class OffsetMirror:
    """Keeps the topic up to date while this broker is responsible for it."""

    def __init__(
        self, log: Log, clock: Clock, workers: Workers, *, is_own: Callable[[], bool], creates: bool
    ) -> None:
        """With `creates`, the topic is created whenever it is missing."""
        self._log = log
        self._clock = clock
        self._workers = workers
        self._is_own = is_own
        self._creates = creates

    async def run(self) -> None:
        """Mirror until cancelled."""
        while True:
            try:
                if self._creates and OFFSETS_TOPIC not in self._log.state.topics:
                    await create_topic(self._log, OFFSETS_TOPIC, 1, CONFIGS)
                if target := self._target():
                    await self._follow(target)
            except TidingsError as error:
                logger.warning("cannot update %s yet: %s", OFFSETS_TOPIC, error)
                await asyncio.sleep(RETRY_S)
            await asyncio.sleep(INTERVAL_S)

    def _target(self) -> _Target | None:
        state = self._log.state
        topic = state.topics.get(OFFSETS_TOPIC)
        if topic is None or not self._log.has_recovered or not self._is_own():
            return None
        names = (TopicPartition(OFFSETS_TOPIC, index) for index in range(topic.partition_count))
        return _Target(topic.topic_id, [state.log_start_offset(name) for name in names])

    async def _follow(self, target: _Target) -> None:
        writer = _Writer(self._log, self._clock, target)
        await writer.read_topic()
        mirrored: dict[str, _Mirrored] = {}
        compared_slot = None
        while self._target() == target:
            if compared_slot != self._log.state.next_slot:
                compared_slot = self._log.state.next_slot
                await self._compare(mirrored, writer)
            await asyncio.sleep(INTERVAL_S)

    async def _compare(self, mirrored: dict[str, _Mirrored], writer: _Writer) -> None:
        """Write what differs from `mirrored`, and update it."""
        async for group_ids in slices(list(self._log.state.groups)):
            mirrored |= {group_id: _NOTHING for group_id in group_ids if group_id not in mirrored}
        async for group_ids in slices(list(mirrored)):
            for group_id in group_ids:
                group, before = self._log.state.groups.get(group_id, _DELETED), mirrored[group_id]
                if before != (group.committed, group.version):
                    # A copy, because the fold changes the offsets in place.
                    after = mirrored[group_id] = _Mirrored(dict(group.committed), group.version)
                    try:
                        await self._write(writer, group_id, before, after, group.document)
                    except (struct.error, Corrupt) as error:
                        logger.warning("group %.200r cannot be mirrored: %s", group_id, error)
                elif group_id not in self._log.state.groups:
                    del mirrored[group_id]
        await writer.finish_round()

    async def _write(
        self, writer: _Writer, group_id: str, before: _Mirrored, after: _Mirrored, document: bytes
    ) -> None:
        partition = offset_records.partition_of(group_id, writer.partition_count)
        async for name in Pace().over({**before.committed, **after.committed}):
            commit = after.committed.get(name)
            if commit != before.committed.get(name):
                value = None if commit is None else offset_records.offset_value(commit)
                await writer.add(partition, offset_records.offset_key(group_id, name), value)
        if before.version == after.version:
            return
        key = offset_records.group_key(group_id)
        if not after.version:
            await writer.add(partition, key, None)
            return
        encode = partial(offset_records.group_value, document, self._log.state.topic_ids)
        value = await self._workers.run(encode)
        if value is None or len(value) > GROUP_BYTES_MAX:
            writer.keep(partition, key)
        else:
            await writer.add(partition, key, value)


class _Writer:
    """Appends records to the topic, provided that no one else has."""

    def __init__(self, log: Log, clock: Clock, target: _Target) -> None:
        self._log = log
        self._clock = clock
        self._topic_id = target.topic_id
        self._end_offsets = list(target.start_offsets)
        self.partition_count = len(target.start_offsets)
        # The hash of each value that `read_topic` found, by partition and key, until the first
        # round has written the key or has ended.
        self._found: dict[tuple[int, bytes], int] = {}
        self._waiting: dict[int, list[_Record]] = {}
        self._waiting_count = self._waiting_bytes = 0

    async def read_topic(self) -> None:
        """Learn the latest value of each key, and the end offsets."""
        for partition in range(self.partition_count):
            name = TopicPartition(OFFSETS_TOPIC, partition)
            while batches := await self._log.fetch(name, self._end_offsets[partition], READ_BYTES):
                for batch in batches:
                    if not read_header(batch.data).is_control:
                        self._note(partition, batch.data)
                    await asyncio.sleep(0)
                self._end_offsets[partition] = Offset(batches[-1].last_offset + 1)

    def _note(self, partition: int, batch: bytes) -> None:
        for _, record in decode_batch(batch):
            if record.key is None or not record.key.startswith(offset_records.KEY_PREFIXES):
                continue
            if record.value is None:
                self._found.pop((partition, record.key), None)
            else:
                self._found[partition, record.key] = hash(record.value)

    def keep(self, partition: int, key: bytes) -> None:
        """Leave a key's value as it is."""
        self._found.pop((partition, key), None)

    async def add(self, partition: int, key: bytes, value: bytes | None) -> None:
        """Append a record soon, unless the topic already has it."""
        if value is not None and self._found.pop((partition, key), None) == hash(value):
            return
        self._waiting.setdefault(partition, []).append((key, value))
        self._waiting_count += 1
        self._waiting_bytes += len(key) + len(value or b"")
        if self._waiting_count >= BATCH_RECORDS_MAX or self._waiting_bytes >= BATCH_BYTES_MAX:
            await self._flush()

    async def finish_round(self) -> None:
        """Append the waiting records, and tombstones for the keys that no group has any more."""
        stale, self._found = self._found, {}
        async for partition, key in Pace().over(stale):
            await self.add(partition, key, None)
        await self._flush()

    async def _flush(self) -> None:
        waiting, self._waiting = self._waiting, {}
        self._waiting_count = self._waiting_bytes = 0
        now_ms = self._clock.now_ms()
        batches = [
            NewBatch(
                TopicPartition(OFFSETS_TOPIC, partition),
                encode_batch(
                    [RecordFields(now_ms, *record, ()) for record in records], Compression.NONE
                ),
                len(records),
                max_timestamp_ms=now_ms,
                expected_offset=self._end_offsets[partition],
                topic_id=self._topic_id,
            )
            for partition, records in waiting.items()
        ]
        outcomes = await self._log.append_all(batches) if batches else []
        for batch, outcome in zip(batches, outcomes, strict=True):
            if isinstance(outcome, TidingsError):
                raise outcome
            self._end_offsets[batch.partition.partition] = Offset(outcome + batch.record_count)
