"""The share partitions that this broker leads.

A group's progress in a partition is stored in a small document that all brokers share. The leader
keeps this progress in memory, together with the record locks, which are not stored.

    H4  an acknowledgement is durable before it is answered;
    H5  a broker saves only changes based on the latest document. If another broker has saved it,
        this one drops the partition, and clients look for its leader.

A redelivery is durable before the member gets the records. A first delivery does not wait for a
write: it is saved with the next acknowledgement, or else after `SAVE_DELAY_S`.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Protocol

from tidings.core.shared_documents import SharedDocument, SharedDocuments
from tidings.core.sharing import (
    SharePartition,
    SharePartitionDocument,
    SharingRules,
    decode_share_partition,
    encode_share_partition,
)
from tidings.engine.read.watch import Watch
from tidings.errors import Conflict, TidingsError, Unavailable
from tidings.kafka.groups.limit_warnings import LimitWarnings
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.pacing import slices
from tidings.topics.share_documents import DOCUMENTS, STORAGE_FULL, STORED_BYTES_MAX, ShareKey
from tidings.types import TopicPartition

PARTITIONS_MAX = 20_000
"""The maximum number of share partitions in memory. Those without locks are evicted first."""

SAVE_DELAY_S = 0.25
"""How long a change that no request waits for stays unsaved."""

FINAL_SAVE_TIMEOUT_S = 1.0
"""How long a stopping broker waits for those changes to be saved."""

OnExhausted = Callable[[ShareKey, range], None]
"""Receives the offsets of records that have reached the delivery limit."""

OnFailed = Callable[["LiveSharePartition"], None]
"""Receives a partition whose stored state has records that wait for their dead letters."""


class ShareState(Protocol):
    """The subset of the folded state that share groups use."""

    @property
    def shared(self) -> SharedDocuments:
        """The documents that all brokers share."""


class ShareLog(Protocol):
    """The part of the engine's `Log` that share groups use to store their progress."""

    @property
    def state(self) -> ShareState:
        """The folded state. Do not modify it."""

    async def barrier(self) -> None:
        """Wait until all stored entries are folded."""

    async def save_documents(
        self, documents: Mapping[str, bytes | None], *, versions: Mapping[str, int] | None = None
    ) -> int:
        """Replace documents, provided that none has changed. Return their new version."""


class LiveSharePartition:
    """The in-memory state of a share partition."""

    def __init__(
        self,
        key: ShareKey,
        log: ShareLog,
        forget: Callable[[], None],
        on_exhausted: OnExhausted,
        on_failed: OnFailed,
    ) -> None:
        """Create the partition. Call `begin` before using it."""
        self.key = key
        self._document_name = key.document
        self.partition: SharePartition
        # Requests that wait for its records.
        self.watches: dict[Watch, TopicPartition] = {}
        self._log = log
        self._forget = forget
        self._on_exhausted = on_exhausted
        self._on_failed = on_failed
        # The records that reached the delivery limit in `_latest`, and are not reported yet.
        self._exhausted: list[range] = []
        self._version = 0
        # The newest state to store, its sequence number, and that of the state last stored.
        self._latest = SharePartitionDocument(0)
        self._latest_count = 0
        self._saved_count = 0
        # The document that is being saved, if any.
        self._saving: bytes | None = None
        self._is_settled = asyncio.Event()
        self.is_given_up = False

    def begin(self, document: SharePartitionDocument, version: int, rules: SharingRules) -> None:
        """Initialize the state from a document. A new document has version 0."""
        self.partition = SharePartition(document, loop_now_ms(), rules)
        self._version = version
        self._latest = document

    @property
    def is_outdated(self) -> bool:
        """Whether another broker has changed or removed the stored document (H5)."""
        stored = self._log.state.shared.by_name.get(self._document_name)
        version = stored.version if stored else 0
        # The fold may have this broker's own document before `_save` knows its version.
        is_own = stored is not None and stored.content == self._saving
        return version != self._version and not is_own

    @property
    def has_moved(self) -> bool:
        """Whether the start offset has advanced since the last save."""
        return self.partition.start_offset > self._latest.start_offset

    async def save(self, *, takes_over: bool = False) -> None:
        """Wait until the current state is durable (H4).

        Calls that arrive while a save is in progress are combined into the next save.

        With `takes_over`, the state is saved even if unchanged, which fences the previous leader.

        Raises:
            Conflict: Another broker has saved the document and now leads the partition.
            Unavailable, Indeterminate: The save failed, or its outcome is unknown.
        """
        document = self.partition.document
        if takes_over or document != self._latest:
            self._latest = document
            self._exhausted += self.partition.take_exhausted()
            self._latest_count += 1
        needed_count = self._latest_count
        while self._saved_count < needed_count:
            if self.is_given_up:
                raise Conflict("another broker has become the leader of the partition")
            if self._saving is not None:
                await self._is_settled.wait()
            else:
                await self._save()

    async def _save(self) -> None:
        self._is_settled.clear()
        # Acknowledgements that arrive during the save are not part of it.
        count, name = self._latest_count, self._document_name
        content = self._saving = encode_share_partition(self._latest)
        exhausted, self._exhausted = self._exhausted, []
        try:
            self._version = await self._log.save_documents(
                {name: content}, versions={name: self._version}
            )
            self._saved_count = count
        except BaseException:
            # The state in memory may depend on changes that were never stored.
            self.give_up()
            raise
        finally:
            self._saving = None
            self._is_settled.set()
        for offsets in exhausted:
            self._on_exhausted(self.key, offsets)
        if self._latest.failed:
            self._on_failed(self)

    def give_up(self) -> None:
        """Drop the partition and its locks. Waiting requests retry."""
        self.is_given_up = True
        self._forget()
        self.wake()

    def wake(self) -> None:
        """Wake the requests that wait for records."""
        for watch, name in self.watches.items():
            watch.stir(name)


class SharePartitions:
    """All in-memory share partitions."""

    def __init__(
        self,
        log: ShareLog,
        *,
        has_rivals: bool,
        on_exhausted: OnExhausted = lambda *_: None,
        on_failed: OnFailed = lambda _: None,
    ) -> None:
        """`has_rivals` is whether other brokers could lead the same partitions."""
        self._log = log
        self._has_rivals = has_rivals
        self._live: dict[ShareKey, LiveSharePartition] = {}
        self._on_exhausted = on_exhausted
        self._on_failed = on_failed
        self._unsaved: dict[ShareKey, LiveSharePartition] = {}
        self._has_unsaved = asyncio.Event()
        self._warnings = LimitWarnings()
        # Set when a partition is usable, or failed to load.
        self._loading: dict[ShareKey, asyncio.Event] = {}

    def __iter__(self) -> Iterator[LiveSharePartition]:
        """Iterate over a snapshot of the partitions in memory."""
        return iter(list(self._live.values()))

    def stored(self, key: ShareKey) -> SharedDocument | None:
        """Return the stored document of a partition."""
        return self._log.state.shared.by_name.get(key.document)

    def loaded(self, key: ShareKey) -> LiveSharePartition | None:
        """Return a partition if it is in memory. It may be outdated."""
        return self._live.get(key)

    async def find(
        self, key: ShareKey, rules: SharingRules, first_offset: FirstOffset
    ) -> LiveSharePartition:
        """Return a partition, from memory or from the journal.

        A new partition starts at the offset that `first_offset` returns. The caller must have
        checked that this broker leads it.

        Raises:
            Unavailable, Indeterminate, Conflict: It could not be loaded; try again.
        """
        while key in self._loading:
            await self._loading[key].wait()
        live = self._live.get(key)
        if live is not None and live.is_outdated:
            live.give_up()
            live = None
        if live is None:
            live = await self._load(key, rules, first_offset)
        return live

    async def _load(
        self, key: ShareKey, rules: SharingRules, first_offset: FirstOffset
    ) -> LiveSharePartition:
        loaded = self._loading[key] = asyncio.Event()
        try:
            self._evict_unused()
            if self._has_rivals:
                await self._log.barrier()
            live = LiveSharePartition(
                key, self._log, lambda: self._forget(live), self._on_exhausted, self._on_failed
            )
            stored = self.stored(key)
            if stored is None:
                if self.is_storage_full:
                    raise self._refusal(STORAGE_FULL)
                document = SharePartitionDocument(await first_offset())
            else:
                document = decode_share_partition(stored.content)
            live.begin(document, stored.version if stored else 0, rules)
            if self._has_rivals or stored is None:
                # This fences the former leader, and stores the start offset.
                await live.save(takes_over=True)
            self._live[key] = live
            # Loading archives the records that were locked for their last delivery.
            self.save_soon(live)
            if document.failed:
                self._on_failed(live)
            return live
        finally:
            del self._loading[key]
            loaded.set()

    def save_soon(self, live: LiveSharePartition) -> None:
        """Save a partition in the background, unless a request saves it first."""
        self._unsaved[live.key] = live
        self._has_unsaved.set()

    async def run(self) -> None:
        """Do the saves that `save_soon` has scheduled, until cancelled."""
        while True:
            await self._has_unsaved.wait()
            await asyncio.sleep(SAVE_DELAY_S)
            self._has_unsaved.clear()
            unsaved, self._unsaved = self._unsaved, {}
            await _save_all(list(unsaved.values()))

    async def save_all(self) -> None:
        """Save every partition that has changed. Call this before the broker stops."""
        with suppress(TimeoutError):
            async with asyncio.timeout(FINAL_SAVE_TIMEOUT_S):
                await _save_all(list(self))

    def _forget(self, live: LiveSharePartition) -> None:
        if self._live.get(live.key) is live:
            del self._live[live.key]

    @property
    def is_storage_full(self) -> bool:
        """Whether share group storage is full, so that no new share partition can be created."""
        return self._log.state.shared.size_of(DOCUMENTS) >= STORED_BYTES_MAX

    def _refusal(self, reason: str) -> Unavailable:
        self._warnings.warn(reason)
        return Unavailable(reason)

    def _evict_unused(self) -> None:
        if len(self._live) < PARTITIONS_MAX:
            return
        for live in self:
            if live.partition.next_expiry_ms is None and not live.watches:
                live.give_up()
        if len(self._live) >= PARTITIONS_MAX:
            raise self._refusal(f"too many share partitions are in use (limit: {PARTITIONS_MAX})")

    def wake(self, group_id: str) -> None:
        """Wake a group's requests that wait for records."""
        for live in self:
            if live.key.group_id == group_id:
                live.wake()

    def release(self, group_id: str, member_id: str, rules: SharingRules) -> None:
        """Release all record locks that a member holds."""
        now_ms = loop_now_ms()
        for live in self:
            if live.key.group_id == group_id and live.partition.release(member_id, now_ms, rules):
                self.save_soon(live)
                live.wake()


async def _save_all(partitions: list[LiveSharePartition]) -> None:
    async def save(live: LiveSharePartition) -> None:
        # After a failure the partition is dropped, and the next request loads it again.
        with suppress(TidingsError):
            await live.save()

    # Concurrent saves share one write.
    async with asyncio.TaskGroup() as tasks:
        async for chunk in slices(partitions):
            for live in chunk:
                tasks.create_task(save(live))


class FirstOffset(Protocol):
    """Finds the offset at which a new group starts to read a partition."""

    async def __call__(self) -> int:
        """Return the offset."""
