"""Deletes the table files that no snapshot refers to.

    reserved ──► closed: no commit may add them ──► unneeded: no snapshot names them
                                                              └──► deleted, an hour later

A reader may still be using a snapshot that has just expired, so its files are kept for that hour.
Any broker may perform any step at any time.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import batched, chain

import msgspec
from msgspec.structs import replace

from tidings.core.table_documents import (
    RESERVED,
    TABLES,
    ReservedFiles,
    decode_reserved,
    file_name,
    newest_table,
)
from tidings.engine.log import Log
from tidings.engine.upkeep.deletion import Deleter
from tidings.errors import Conflict, TidingsError
from tidings.pacing import Pace
from tidings.ports import BlobStore, Clock
from tidings.services.iceberg.format import TableFormat
from tidings.services.iceberg.table import read_newest

CHECK_INTERVAL_S = 600.0
"""The interval between cleanup rounds."""

STEP_MS = 60 * 60 * 1000
"""The time that files spend in each cleanup state, unless the log's delete delay is longer."""

DOCUMENTS_MAX = 500
"""The maximum number of documents saved at once."""

DELETED_MAX = 10_000
"""The maximum number of files deleted per table and round. Table writes pause during a round."""

FALLBACK_ROUNDS = 6
"""Every Nth round covers all tables, in case a preferred broker has table writing disabled."""

logger = logging.getLogger(__name__)


class Cleaner:
    """Deletes unneeded table files."""

    def __init__(self, log: Log, blobs: BlobStore, clock: Clock, format_: TableFormat) -> None:
        self._log = log
        self._blobs = blobs
        self._deleter = Deleter(blobs)
        self._clock = clock
        self._format = format_
        self._next_s = 0.0
        self._rounds = 0

    async def look(self, is_preferred: Callable[[str], bool]) -> bool:
        """Run a cleanup round if one is due, and return whether it ran."""
        now_s = asyncio.get_running_loop().time()
        if now_s < self._next_s or not self._log.state.shared.size_of(RESERVED):
            return False
        self._next_s = now_s + CHECK_INTERVAL_S
        self._rounds += 1
        is_for_all = self._rounds % FALLBACK_ROUNDS == 0
        for topic_id, reserved in self._reserved().items():
            topic = self._log.state.topic_ids.get(topic_id, "")
            if is_for_all or is_preferred(topic):
                try:
                    await self.clean(topic, topic_id, reserved)
                except Conflict:
                    logger.debug("another broker is cleaning up the table of %s", topic)
                except TidingsError as error:
                    logger.warning("unused table files will be deleted later: %s", error)
        await self._forget_tables()
        return True

    async def _forget_tables(self) -> None:
        """Delete the table documents of deleted topics."""
        state = self._log.state
        lost = {
            name: document.version
            for name, document in state.shared.by_name.items()
            if name.startswith(TABLES) and newest_table(state, name.removeprefix(TABLES)) is None
        }
        if lost:
            with suppress(TidingsError):
                await self._log.save_documents(dict.fromkeys(lost), versions=lost)

    def _reserved(self) -> Mapping[bytes, _Reserved]:
        """Return the reservation documents, grouped by topic id."""
        by_topic: dict[bytes, dict[str, tuple[int, ReservedFiles]]] = {}
        for name, document in self._log.state.shared.by_name.items():
            if name.startswith(RESERVED):
                topic_id = bytes.fromhex(name.removeprefix(RESERVED).partition("/")[0])
                files = decode_reserved(document.content)
                by_topic.setdefault(topic_id, {})[name] = document.version, files
        return by_topic

    async def clean(self, topic: str, topic_id: bytes, reserved: _Reserved) -> None:
        """Advance a table's files to their next state. `topic` is empty for a deleted topic.

        Raises:
            Conflict: Another broker is cleaning up the same table.
            Unavailable, Indeterminate, Corrupt: See `read_newest`.
        """
        due = dict(filter(self._is_due, reserved.items()))
        versions = {name: version for name, (version, _) in due.items()}
        opened = {name: files for name, (_, files) in due.items() if not files.is_closed}
        closed = {name: files for name, (_, files) in due.items() if files.is_closed}
        changes = {name: replace(files, is_closed=True) for name, files in opened.items()}
        await self._save(changes, versions)
        if not closed:
            return
        # All reservations are closed, so a file that the current table does not need will never be
        # needed.
        await self._log.barrier()
        needed = dict.fromkeys(await self._needed(topic, topic_id))
        unneeded: dict[str, list[str]] = {}
        file_count = 0
        steps: dict[str, ReservedFiles | None] = {}
        pace = Pace()
        for name, files in closed.items():
            if file_count >= DELETED_MAX:
                break
            after = self._stepped(_origin(name), files, needed)
            if after != files:
                steps[name] = after
                unneeded[name] = [file_name(_origin(name), number) for number in files.unneeded]
                file_count += len(files.unneeded)
            await pace.add(1, per_turn=DOCUMENTS_MAX)
        try:
            await self._deleter.delete_all(list(chain.from_iterable(unneeded.values())))
        except TidingsError:
            done = [name for name in steps if self._deleter.has_deleted(unneeded[name])]
            await self._save({name: steps[name] for name in done}, versions)
            raise
        await self._save(steps, versions)

    def _is_due(self, item: tuple[str, tuple[int, ReservedFiles]]) -> bool:
        _, (_, files) = item
        since_ms = files.unneeded_ms or files.reserved_ms
        return abs(self._clock.now_ms() - since_ms) >= max(STEP_MS, 1000 * self._log.delete_delay_s)

    async def _needed(self, topic: str, topic_id: bytes) -> list[str]:
        """Return the names of all files that a table needs. Empty if the topic was deleted."""
        if not topic:
            return []
        table = await read_newest(self._log, self._blobs, topic, topic_id)
        if table.document is None or table.base is None:
            return []
        return [table.document.metadata, *await self._format.files_of(table.base)]

    def _stepped(
        self, origin: str, files: ReservedFiles, needed: Mapping[str, None]
    ) -> ReservedFiles | None:
        """Return an updated reservation: deleted files are removed, and newly unneeded ones marked.

        Returns None if no files remain.
        """
        left = [number for number in files.numbers if number not in files.unneeded]
        unneeded = [number for number in left if file_name(origin, number) not in needed]
        if not left:
            return None
        if not unneeded and not files.unneeded:
            return files
        return replace(files, numbers=left, unneeded=unneeded, unneeded_ms=self._clock.now_ms())

    async def _save(
        self, changes: Mapping[str, ReservedFiles | None], versions: Mapping[str, int]
    ) -> None:
        """Save documents, unless they have changed since they were read."""
        for chunk in map(dict, batched(changes.items(), DOCUMENTS_MAX, strict=False)):
            encoded = {
                name: None if files is None else msgspec.msgpack.encode(files)
                for name, files in chunk.items()
            }
            await self._log.save_documents(
                encoded, versions={name: versions[name] for name in chunk}
            )


def _origin(name: str) -> str:
    """Extract the origin from the name of a reservation document."""
    return name.rpartition("/")[2]


_Reserved = Mapping[str, tuple[int, ReservedFiles]]
"""Maps the name of each reservation document to its version and contents."""
