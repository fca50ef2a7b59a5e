"""A share partition in the memory of its leader, and the saves that keep its documents current.

A group's progress in a partition is stored in small documents that all brokers share. The leader
keeps this progress in memory, together with the record locks, which are not stored.

    H4  an acknowledgement is durable before it is answered;
    H5  a broker saves only changes based on the latest document. If another broker has saved it,
        this one drops the partition, and clients look for its leader;
    H7  after a failed save, nothing is delivered until a save has succeeded.

A redelivery is durable before the member gets the records. A first delivery does not wait for a
write: it is saved with the next acknowledgement, or else in the background.

A failed save changes nothing in memory, and is repeated. So a store that refuses writes for a while
ends no lock, and repeats no job whose acknowledgement has arrived.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Protocol

from tidings.core.levels import QUEUES_LEVEL
from tidings.core.share_partition import SharePartition
from tidings.core.share_parts import changes_of
from tidings.core.shared_documents import SharedDocuments
from tidings.core.sharing import (
    Incident,
    SharingRules,
    decode_share_partition,
    encode_share_partition,
)
from tidings.core.space import Space
from tidings.engine.log import NewBatch
from tidings.errors import Conflict, Indeterminate, TidingsError
from tidings.topics.share_documents import ShareKey, is_storage_full
from tidings.types import TopicPartition

WAITING_MAX = 50_000
"""How many records of a partition may wait for a retry, before further ones count as in flight.

A change of the oldest moves the lists of all others in memory, in about 0.05 ms at this size.
"""

UNSURE_SAVES_MAX = 16
"""How many saves with an unknown outcome are recognized if they take effect after all."""


class ShareState(Protocol):
    """The subset of the folded state that share groups use."""

    @property
    def shared(self) -> SharedDocuments:
        """The documents that all brokers share."""

    @property
    def level(self) -> int:
        """The format level."""


class ShareLog(Protocol):
    """The part of the engine's `Log` that share groups use to store their progress."""

    @property
    def state(self) -> ShareState:
        """The folded state. Do not modify it."""

    async def barrier(self) -> None:
        """Wait until all stored entries are folded."""

    async def save_documents(
        self,
        documents: Mapping[str, bytes | None],
        *,
        versions: Mapping[str, int] | None = None,
        batches: Sequence[NewBatch] = (),
        space: Space | None = None,
    ) -> int:
        """Replace documents, provided that none has changed. Return their new version."""


class PartitionOwner(Protocol):
    """Holds the partitions in memory."""

    def forget(self, live: LiveSharePartition) -> None:
        """Drop a partition."""

    def save_soon(self, live: LiveSharePartition) -> None:
        """Save a partition in the background, unless a request saves it first."""

    def note_saved(self, live: LiveSharePartition, incidents: list[tuple[Incident, range]]) -> None:
        """Take the incidents whose consequences are now durable."""

    def note_failure(self, error: TidingsError) -> None:
        """Take the reason why a save has failed."""


class Line(Protocol):
    """The fetches that wait for a partition."""

    def wake(self) -> None:
        """Wake the fetches in turn, for as long as the partition has records or an error."""

    def resume(self) -> None:
        """Go on after a read, which may have locked records, and may have left some."""


class LiveSharePartition:
    """The in-memory state of a share partition."""

    def __init__(
        self,
        key: ShareKey,
        name: TopicPartition,
        log: ShareLog,
        owner: PartitionOwner,
        partition: SharePartition,
        stored: tuple[int, Sequence[int]],
    ) -> None:
        """`stored` is the version and the cuts of the head that `partition` was restored from."""
        self.key = key
        self.name = name
        """The partition of the log. A topic id never gets another name."""
        self.partition = partition
        self.line: Line | None = None
        """The fetches that wait for its records, if there are any."""
        self.reading = asyncio.Lock()
        """Held from a read to its acquisition, so that members do not read the same records."""
        self.is_given_up = False
        self.has_failed = False
        """Whether the last save has failed (H7)."""
        self._document_name = key.document
        self._log = log
        self._owner = owner
        self._version, self._cuts = stored
        partition.runs.changed.clear()
        self._saved_count = partition.runs.change_count
        # The heads that were sent to replace that version. At most one of them takes effect.
        self._sent: list[bytes] = []
        self._is_settled = asyncio.Event()
        self._is_settled.set()
        self.update_limit()

    @property
    def is_outdated(self) -> bool:
        """Whether another broker has changed or removed the stored document (H5)."""
        stored = self._log.state.shared.by_name.get(self._document_name)
        version = stored.version if stored else 0
        return version != self._version and (stored is None or stored.content not in self._sent)

    @property
    def is_saved(self) -> bool:
        """Whether all changes are durable."""
        return self._saved_count == self.partition.runs.change_count

    def update_limit(self) -> None:
        """Let many records wait only while they can be stored in parts."""
        state = self._log.state
        has_room = state.level >= QUEUES_LEVEL and not is_storage_full(state.shared)
        self.partition.waiting_max = WAITING_MAX if has_room else 0

    def expire(self, now_ms: int, rules: SharingRules) -> bool:
        """End some of the locks and delays that are over; return whether there were any."""
        if has_expired := self.partition.expire(now_ms, rules):
            self.note_change()
        return has_expired

    def note_change(self) -> None:
        """Save and announce a change that no request waits for."""
        if not self.is_saved:
            self._owner.save_soon(self)
        self.wake()

    async def save(self, *, takes_over: bool = False) -> None:
        """Wait until the current state is durable (H4).

        Calls that arrive while a save is in progress are combined into the next save.

        With `takes_over`, the state is saved even if unchanged, which fences the previous leader.

        Raises:
            Conflict: Another broker has saved the document and now leads the partition.
            Unavailable, Indeterminate: The save failed, or its outcome is unknown.
        """
        runs = self.partition.runs
        if takes_over:
            runs.note_change(runs.end_offset, runs.end_offset)
        needed_count = runs.change_count
        while self._saved_count < needed_count:
            if not self._is_settled.is_set():
                await self._is_settled.wait()
                continue
            version = self._version
            self._is_settled.clear()
            try:
                if runs.held:
                    # The acknowledgements of other members may have arrived, and share the save.
                    await asyncio.sleep(0)
                await self._save((), Space.DRAINING)
            except TidingsError as error:
                if self._version != version:
                    continue
                if not self.is_given_up:
                    self.has_failed = True
                    self._owner.note_failure(error)
                raise
            finally:
                self._is_settled.set()

    async def save_with_letters(
        self, letters: NewBatch, offsets: Sequence[int], rules: SharingRules
    ) -> None:
        """Append the letters of failed records, and finish those records, in one step (H6).

        Raises:
            Conflict, Unavailable, Indeterminate: See `save`.
            UnknownTopicOrPartition, InvalidRequest: The letters cannot be appended.
        """
        while not self._is_settled.is_set():
            await self._is_settled.wait()
        self.partition.begin_letters(offsets)
        are_stored = False
        self._is_settled.clear()
        try:
            # One failed job must not keep a backlog on a full disk, so letters use the reserve.
            await self._save([letters], Space.PASSING)
            are_stored = True
        finally:
            self._is_settled.set()
            self.partition.end_letters(rules, are_stored=are_stored)
            self.note_change()

    async def _save(self, batches: Sequence[NewBatch], space: Space) -> None:
        if self.is_given_up:
            raise Conflict("another broker has become the leader of the partition")
        partition, runs, name = self.partition, self.partition.runs, self._document_name
        head, parts = changes_of(
            partition, self._cuts, may_cut=self._log.state.level >= QUEUES_LEVEL
        )
        encoded_head = encode_share_partition(head)
        documents: dict[str, bytes | None] = {name: encoded_head}
        for cut, part in parts.items():
            documents[self.key.part(cut)] = None if part is None else encode_share_partition(part)
        # Acknowledgements that arrive during the save are not part of it.
        count, changed, incidents = runs.change_count, runs.changed, partition.incidents
        runs.changed, partition.incidents = [], []
        self._sent.append(encoded_head)
        try:
            self._version = await self._log.save_documents(
                documents, versions={name: self._version}, batches=batches, space=space
            )
        except BaseException as error:
            runs.changed[:0], partition.incidents[:0] = changed, incidents
            is_refused = isinstance(error, TidingsError) and not isinstance(error, Indeterminate)
            # If letters turn out to be stored, the partition is loaded again.
            if is_refused or batches or len(self._sent) > UNSURE_SAVES_MAX:
                self._sent.pop()
            if self._recognize() or not (isinstance(error, Conflict) or self.is_outdated):
                self._owner.save_soon(self)
            else:
                self.give_up()
            raise
        self._saved_count, self._sent = count, []
        self._cuts = head.parts.cuts if head.parts else ()
        if parts:
            self.update_limit()
        if self.has_failed:
            self.has_failed = False
            self.wake()
        self._owner.note_saved(self, incidents)

    def _recognize(self) -> bool:
        """Continue from an earlier save that has taken effect after all, if there is one."""
        stored = self._log.state.shared.by_name.get(self._document_name)
        if stored is None or stored.version == self._version or stored.content not in self._sent:
            return False
        parts = decode_share_partition(stored.content).parts
        self._version, self._cuts, self._sent = stored.version, parts.cuts if parts else (), []
        return True

    async def try_to_save(self) -> None:
        """Like `save`, for a caller that need not know the outcome."""
        with suppress(TidingsError):
            await self.save()

    def give_up(self) -> None:
        """Drop the partition and its locks. Waiting requests retry."""
        self.is_given_up = True
        self._owner.forget(self)
        self.wake()

    def wake(self) -> None:
        """Wake the requests that wait for records."""
        if self.line is not None:
            self.line.wake()
