"""The commit protocol, which lets any broker add a topic's records to its table at any time.

1. Read the table's document. It holds the current metadata file name and the offsets.
2. Read committed records starting at these offsets, and store the new files.
3. Save the document with the new metadata and offsets, provided that its version is unchanged.

A writer that crashes leaves unreferenced files, which `cleanup` deletes. A writer whose save gets
no response reads the document again.

The document is the single source of truth for offsets. They only move forward, in the same save
that adds the preceding records, and merging leaves them unchanged. Offsets are never read from a
snapshot. If another writer has advanced the offsets, the commit is abandoned and never rebased. If
the other writer only merged files, the commit is rebased and retried.

If a value needs a wider field, its commit is *held*: the table is first rewritten with the wider
type, in steps, so that no snapshot has a null in place of that value. If the table cannot widen,
the commit waits, and each attempt fails with the reason.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from tidings.core.table_documents import TableDocument, decode_table, table_name
from tidings.data.columns.type_order import Needs
from tidings.engine.log import Log
from tidings.errors import (
    Conflict,
    Corrupt,
    Indeterminate,
    Unavailable,
    UnknownTopicOrPartition,
)
from tidings.inputs.topic_configs import TABLE_REBUILD
from tidings.inputs.type_hints import TYPES_CONFIG
from tidings.ports import BlobStore, Clock
from tidings.services.iceberg.committed_records import CommittedRecords
from tidings.services.iceberg.files import Files, read_file
from tidings.services.iceberg.format import (
    Addition,
    Change,
    Merger,
    RebuildRefused,
    TableFormat,
    TopicInfo,
    Widening,
)

TRIES_MAX = 20
"""The maximum number of attempts when other brokers change the table concurrently."""

OLD_METADATA_FILES_MAX = 100
"""The number of superseded metadata files kept for readers until `cleanup` deletes them."""

WIDENING_S_MAX = 1800.0
"""How long other brokers leave a table to the broker that widens it, and how long that broker tries
a repair.
"""

WIDENING_TURN_S = 1.0
"""After this long, a widening lets the other tables go on."""

_NO_ROOM = "the disk has no room for a second copy of the table"

logger = logging.getLogger(__name__)


class VersionedDocument(NamedTuple):
    """A table's document and its version. The document is None if there is no table yet."""

    document: TableDocument | None
    version: int


class Loaded(NamedTuple):
    """A table's document, its version, and the metadata that it references."""

    document: TableDocument | None
    version: int
    base: bytes | None

    @property
    def offsets(self) -> Sequence[int] | None:
        """The document's offsets, or None if there is no table yet."""
        return None if self.document is None else self.document.offsets


def known_table(log: Log, topic: str, topic_id: bytes) -> VersionedDocument:
    """Return the table from this broker's local state.

    A table left over from a deleted topic of the same name is ignored.
    """
    shared = log.state.shared.by_name.get(table_name(topic))
    if shared is None:
        return VersionedDocument(None, 0)
    document = decode_table(shared.content)
    return VersionedDocument(document if document.topic_id == topic_id else None, shared.version)


async def read_newest(log: Log, blobs: BlobStore, topic: str, topic_id: bytes) -> Loaded:
    """Return a table's current document and metadata.

    Raises:
        Unavailable: A store did not respond.
        Corrupt: The metadata file is missing or damaged.
    """
    latest = known_table(log, topic, topic_id)
    for _ in range(TRIES_MAX):
        if latest.document is None:
            return Loaded(None, latest.version, None)
        base = await read_file(log, blobs, latest.document.metadata)
        if base is not None:
            return Loaded(latest.document, latest.version, base)
        # This broker may be far behind.
        await log.barrier()
        before, latest = latest, known_table(log, topic, topic_id)
        if latest == before:
            raise Corrupt(f"the metadata file of the table {topic} is missing: {before.document}")
    raise Unavailable(f"the table {topic} changed {TRIES_MAX} times while it was read: try again")


@dataclass(slots=True)
class _Hold:
    """This broker's attempts to widen a table."""

    since_s: float
    is_repair: bool
    """Whether it is for the values that are already in `raw`, and no commit waits."""
    widening: Widening | None = None
    """The attempt in progress."""

    @property
    def is_overdue(self) -> bool:
        """Whether it is a repair that has kept new records out of the table for too long."""
        return self.is_repair and _now_s() - self.since_s > WIDENING_S_MAX


class _Obstacle(NamedTuple):
    """Why a table cannot widen, for as long as its settings and its files stay the same."""

    topic: TopicInfo
    metadata: str
    refusal: str = ""
    """Empty if the disk lacks room."""


class Table:
    """The table of one topic, as one writer sees it."""

    def __init__(
        self,
        log: Log,
        blobs: BlobStore,
        clock: Clock,
        files: Files,
        format_: TableFormat,
        *,
        topic: str,
    ) -> None:
        """The topic must exist."""
        self._log = log
        self._blobs = blobs
        self._clock = clock
        self._files = files
        self._format = format_
        self._topic = topic
        # The metadata files that commits have replaced, each with the loop time of the commit.
        self._replaced: deque[tuple[str, float]] = deque()
        self.topic_id = log.state.topics[topic].topic_id
        self._hold: _Hold | None = None
        self._obstacle: _Obstacle | None = None

    @property
    def is_held(self) -> bool:
        """Whether this broker has begun to widen the table, so that only `resume` may be called."""
        return self._hold is not None

    async def append(self) -> bool:
        """Append newly committed records to the table, and return whether there may be more.

        Raises:
            UnknownTopicOrPartition: The topic was deleted.
            Unavailable, Indeterminate: A store did not respond, or the table cannot widen.
            Corrupt: A store returned data that differs from what was written.
        """
        await self._log.barrier()
        table = await self._load()
        reading = CommittedRecords(self._log, self._topic, table.offsets or ())
        if table.document is not None and reading.offsets == table.offsets and not reading.count:
            return False
        # Do not convert records that cannot be stored.
        await self._log.check_space(0)
        if reason := await self._why_blocked(table):
            raise Unavailable(reason)
        self._files.forget()
        addition = await self._format.addition(self._info(), table.base)
        has_rows, is_full = await _fill(addition, reading)
        if has_rows or table.document is None:
            await self._add(table, addition, reading)
        else:
            document = self._moved(table.document, reading)
            await self._save(table, document)
        return is_full

    async def _add(self, table: Loaded, addition: Addition, reading: CommittedRecords) -> None:
        """Commit new rows, unless another writer advances the offsets first."""
        offsets = table.offsets
        files = await addition.close(await self._files.names())
        if needs := await addition.narrow_fields():
            if not await self._begin_widening(table, needs):
                await self._block(table, "")
            return
        await self._files.store(files)
        for _ in range(TRIES_MAX):
            change = await addition.onto(table.base, await self._files.names(), reading.offsets)
            if change is None:
                return
            document = self._moved(table.document, reading, change)
            if await self._commit(table, change, document) or not self._files.may_be_added:
                return
            table = await self._load()
            if table.offsets != offsets:
                return

    def _moved(
        self, before: TableDocument | None, reading: CommittedRecords, change: Change | None = None
    ) -> TableDocument:
        """Return the document with its offsets advanced past the records that were read."""
        document = before or TableDocument(self.topic_id, "", [], is_repaired=True)
        document = replace(
            document,
            offsets=list(reading.offsets),
            missed=document.missed + reading.missed,
            committed_ms=self._clock.now_ms(),
            held_ms=0,
        )
        return document if change is None else changed(document, change)

    async def repair(self) -> None:
        """Begin to widen the fields whose values an earlier version has left in `raw`.

        Raises:
            UnknownTopicOrPartition, Unavailable, Indeterminate, Corrupt: See `append`.
        """
        await self._log.barrier()
        table = await self._load()
        if table.document is None or table.base is None or table.document.is_repaired:
            return
        self._files.forget()
        document = replace(table.document, raw_rows=await self._format.raw_rows(table.base))
        table = table._replace(document=document)
        if not document.raw_rows:
            await self._end_repair(table)
        elif self._hold and self._hold.is_overdue:
            await self._end_repair(table, f"it took more than {WIDENING_S_MAX / 60:.0f} minutes")
        elif not await self._begin_widening(table, {}):
            await self._end_repair(table, _NO_ROOM)

    async def _end_repair(self, table: Loaded, failure: str = "") -> None:
        """Let a table go on as it is. No record waits for a repair, so it is not tried again."""
        assert table.document is not None, "only a stored table is repaired"
        self._hold = None
        if failure:
            logger.warning("the table of %s was not repaired, because %s", self._topic, failure)
        await self._save(table, replace(table.document, is_repaired=True, held_ms=0))

    async def _begin_widening(self, table: Loaded, needs: Mapping[str, Needs]) -> bool:
        """Hold the table. Return False if the disk has no room to widen it."""
        assert table.document is not None, "only a stored field can be too narrow"
        assert table.base is not None, "it has a document"
        if not await self._has_room_to_copy(table.document):
            return False
        hold = self._hold = self._hold or _Hold(_now_s(), is_repair=not needs)
        if await self._save(table, replace(table.document, held_ms=self._clock.now_ms())):
            hold.widening = await self._format.widening(self._info(), table.base, needs)
        return True

    async def _has_room_to_copy(self, document: TableDocument) -> bool:
        try:
            await self._log.check_space(document.size_bytes)
        except Unavailable:
            await self._log.check_space(0)  # This raises too if the store does not respond.
            return False
        return True

    async def _block(self, table: Loaded, refusal: str) -> None:
        """End the hold, and remember the obstacle so that no attempt repeats the work in vain."""
        assert table.document is not None, "only a stored field can be too narrow"
        self._hold = None
        self._obstacle = _Obstacle(self._info(), table.document.metadata, refusal)
        if table.document.held_ms:
            await self._save(table, replace(table.document, held_ms=0))

    async def _why_blocked(self, table: Loaded) -> str:
        """Return why the table still cannot widen, or an empty string."""
        obstacle, document = self._obstacle, table.document
        if obstacle and document and obstacle[:2] == (self._info(), document.metadata):
            if obstacle.refusal:
                return (
                    f"a field must widen, but {obstacle.refusal}. Set the former configs again, or "
                    f"run `tidings tables rebuild {self._topic}`"
                )
            if not await self._has_room_to_copy(document):
                return (
                    f"a field must widen, but {_NO_ROOM}. Free some space, or pin the field's "
                    f"type in {TYPES_CONFIG}"
                )
        self._obstacle = None
        return ""

    async def resume(self) -> None:
        """Continue a widening for a while. After a failed attempt, begin again.

        Raises:
            UnknownTopicOrPartition, Unavailable, Indeterminate, Corrupt: See `append`.
        """
        hold = self._hold
        assert hold is not None, "the table is held"
        # Any error ends the attempt.
        widening, hold.widening = hold.widening, None
        if widening is None or hold.is_overdue:
            await (self.repair() if hold.is_repair else self.append())
            self._hold = hold if hold.widening else None
            return
        end_s = _now_s() + WIDENING_TURN_S
        try:
            while (files := await widening.step(await self._files.names())) is not None:
                await self._files.store(files)
                if _now_s() >= end_s:
                    hold.widening = widening
                    return
        except RebuildRefused as error:
            give_up = self._end_repair if hold.is_repair else self._block
            await give_up(await self._load(), str(error))
            return
        table = await self._load()
        if table.document is not None and table.base is not None:
            change = await widening.onto(table.base, await self._files.names())
            if change is not None and await self._commit(
                table, change, replace(changed(table.document, change), is_repaired=True, held_ms=0)
            ):
                self._hold = None

    async def merge(self) -> bool:
        """Merge small files, and return whether there were enough to merge.

        Raises:
            UnknownTopicOrPartition, Unavailable, Indeterminate, Corrupt: See `append`.
        """
        table = await self._load()
        if table.base is None:
            return False
        await self._log.check_space(0)
        self._files.forget()
        merger = await self._format.merge(table.base, await self._files.names())
        if merger is None:
            return False
        await self._replace(table, merger)
        return True

    async def _replace(self, table: Loaded, merger: Merger) -> None:
        """Commit merged files, on top of any rows that were appended in the meantime."""
        await self._files.store(merger.files)
        for _ in range(TRIES_MAX):
            if table.document is None or table.base is None:
                return
            change = await merger.onto(table.base, await self._files.names())
            if change is None:
                return
            document = changed(table.document, change)
            if await self._commit(table, change, document) or not self._files.may_be_added:
                return
            table = await self._load()

    async def rebuild(self) -> None:
        """Rewrite all rows with the topic's settings, then clear the `table.rebuild` config.

        The config stays set if the hints change or another broker changes the table during the
        rebuild. If the rebuild is refused, the config becomes `false`.

        Raises:
            UnknownTopicOrPartition, Unavailable, Indeterminate, Corrupt: See `append`.
        """
        self._hold = None
        await self._log.barrier()
        table, topic = await self._load(), self._info()
        outcome = None
        try:
            if not await self._rewrite(table, topic):
                return
        except RebuildRefused as error:
            logger.warning("the table of %s was not rebuilt: %s", self._topic, error)
            outcome = "false"
        if self._info() == topic:
            await self._log.alter_topic(
                self._topic, {TABLE_REBUILD: outcome}, topic_id=self.topic_id
            )

    async def _rewrite(self, table: Loaded, topic: TopicInfo) -> bool:
        """Return False if another writer has changed the table meanwhile."""
        if table.document is None or table.base is None:
            return True
        await self._log.check_space(table.document.size_bytes)
        self._files.forget()
        rebuild = await self._format.rebuild(topic, table.base)
        while files := await rebuild.next_file(await self._files.names()):
            await self._files.store(files)
        table = await self._load()
        if table.document is None or table.base is None:
            return False
        change = await rebuild.onto(table.base, await self._files.names())
        return change is not None and await self._commit(
            table, change, changed(table.document, change)
        )

    def _info(self) -> TopicInfo:
        self._check_topic()
        config = self._log.config_of(self._log.state.topics[self._topic])
        hints, formats = config.table_types, config.record_formats
        return TopicInfo(self._topic, self.topic_id, hints, formats)

    async def drop(self, before_ms: int) -> None:
        """Drop the data files whose records are all older than `before_ms`.

        Raises:
            UnknownTopicOrPartition, Unavailable, Indeterminate, Corrupt: See `append`.
        """
        for _ in range(TRIES_MAX):
            table = await self._load()
            if table.document is None or table.base is None:
                return
            self._files.forget()
            change = await self._format.drop(table.base, await self._files.names(), before_ms)
            if change is None:
                return
            document = changed(table.document, change)
            if await self._commit(table, change, document, frees_space=True):
                return

    async def _load(self) -> Loaded:
        self._check_topic()
        return await read_newest(self._log, self._blobs, self._topic, self.topic_id)

    def _check_topic(self) -> None:
        topic_state = self._log.state.topics.get(self._topic)
        if topic_state is None or topic_state.topic_id != self.topic_id:
            raise UnknownTopicOrPartition(f"the topic {self._topic} was deleted")

    async def _commit(
        self, table: Loaded, change: Change, document: TableDocument, *, frees_space: bool = False
    ) -> bool:
        """Store a change's files, then save the document. Return False on a conflict."""
        await self._files.store(change.files, metadata=change.metadata, frees_space=frees_space)
        if not await self._save(table, document):
            await self._files.delete(change.metadata)
            return False
        replaced, now_s = self._replaced, _now_s()
        if table.document is not None:
            replaced.append((table.document.metadata, now_s))
        # V6: after a failover, the table may need an earlier file again.
        due_s = now_s - self._log.delete_delay_s
        while len(replaced) > OLD_METADATA_FILES_MAX and replaced[0][1] <= due_s:
            await self._files.delete(replaced.popleft()[0])
        return True

    async def _save(self, table: Loaded, document: TableDocument) -> bool:
        self._check_topic()
        name = table_name(self._topic)
        try:
            version = await self._log.save_documents(
                {name: msgspec.msgpack.encode(document), **self._files.documents},
                versions={name: table.version, **self._files.versions},
            )
        except Conflict:
            return False
        except Indeterminate:
            await self._log.barrier()
            if known_table(self._log, self._topic, self.topic_id).document != document:
                raise
        else:
            self._files.note_committed(version)
        return True


def changed(document: TableDocument, change: Change) -> TableDocument:
    """Return a table's document with `change` applied."""
    return replace(
        document,
        metadata=change.metadata,
        size_bytes=change.size_bytes,
        files=change.file_count,
        records=change.records,
        raw_rows=change.raw_rows,
        data_files=None,
    )


def _now_s() -> float:
    return asyncio.get_running_loop().time()


async def _fill(addition: Addition, reading: CommittedRecords) -> tuple[bool, bool]:
    """Add records to `addition` until it is full. Return (has rows, is full)."""
    has_rows = False
    while batches := await reading.next():
        added_count = len(batches)
        if any(batch.data for batch in batches):
            added_count = await addition.add(batches)
            has_rows |= any(batch.data for batch in batches[:added_count])
        reading.take(batches[:added_count])
        if added_count < len(batches):
            return has_rows, True
    return has_rows, False
