"""The share partitions in this broker's memory: their loading, saving and eviction."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress

from tidings.core.share_partition import SharePartition
from tidings.core.shared_documents import ABSENT, SharedDocument
from tidings.core.sharing import Incident, SharingRules, decode_share_partition
from tidings.errors import TidingsError, Unavailable
from tidings.kafka.groups.limit_warnings import LimitWarnings
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.live_share_partition import LiveSharePartition, PartitionOwner, ShareLog
from tidings.pacing import slices, with_pauses
from tidings.topics.share_documents import STORAGE_FULL, ShareKey, is_storage_full, stored_parts
from tidings.types import TopicPartition

PARTITIONS_MAX = 20_000
"""The maximum number of share partitions in memory. Those without locks are evicted first."""

SAVE_DELAY_S = 0.25
"""How long a change that no request waits for stays unsaved, and the pause after a failed save."""

FINAL_SAVE_TIMEOUT_S = 1.0
"""How long a stopping broker waits for those changes to be saved."""

OnIncidents = Callable[[ShareKey, list[tuple[Incident, range]]], None]

OnFailed = Callable[[LiveSharePartition], None]
"""Receives a partition that has records that wait for their dead letters."""

FirstOffset = Callable[[], Awaitable[int]]
"""Finds the offset at which a new group starts to read a partition."""


class SharePartitions:
    """All in-memory share partitions."""

    def __init__(
        self,
        log: ShareLog,
        *,
        has_rivals: bool,
        on_incidents: OnIncidents = lambda *_: None,
        on_failed: OnFailed = lambda _: None,
    ) -> None:
        """`has_rivals` is whether other brokers could lead the same partitions."""
        self._log = log
        self._has_rivals = has_rivals
        self._live: dict[tuple[str, bytes, int], LiveSharePartition] = {}
        self._on_incidents = on_incidents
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
        """Return the stored head of a partition."""
        return self._log.state.shared.by_name.get(key.document)

    def loaded(self, key: tuple[str, bytes, int]) -> LiveSharePartition | None:
        """Return a partition if it is in memory. It may be outdated."""
        return self._live.get(key)

    async def find(
        self, key: ShareKey, name: TopicPartition, rules: SharingRules, first_offset: FirstOffset
    ) -> LiveSharePartition:
        """Return a partition, from memory or from the journal.

        A new partition starts at the offset that `first_offset` returns. The caller must have
        checked that this broker leads it.

        Raises:
            Unavailable, Indeterminate, Conflict: It could not be loaded; try again.
            Corrupt: Its documents are damaged.
        """
        while key in self._loading:
            await self._loading[key].wait()
        live = self._live.get(key)
        if live is not None and live.is_outdated:
            live.give_up()
            live = None
        if live is None:
            live = await self._load(key, name, rules, first_offset)
        return live

    async def _load(
        self, key: ShareKey, name: TopicPartition, rules: SharingRules, first_offset: FirstOffset
    ) -> LiveSharePartition:
        loaded = self._loading[key] = asyncio.Event()
        try:
            self._evict_unused()
            if self._has_rivals:
                await self._log.barrier()
            if stored := self.stored(key):
                live = await self._restore(key, name, stored, rules)
            elif is_storage_full(self._log.state.shared):
                raise self._refusal(STORAGE_FULL)
            else:
                partition = SharePartition(await first_offset())
                live = LiveSharePartition(key, name, self._log, self, partition, (ABSENT, ()))
            if self._has_rivals or stored is None:
                await _take_over(live)
            self._live[key] = live
            # This archives the records that were locked for their last delivery.
            live.expire(loop_now_ms(), rules)
            self.note_saved(live, [])
            return live
        finally:
            del self._loading[key]
            loaded.set()

    async def _restore(
        self, key: ShareKey, name: TopicPartition, stored: SharedDocument, rules: SharingRules
    ) -> LiveSharePartition:
        head = decode_share_partition(stored.content)
        contents = [*stored_parts(self._log.state.shared, key, head), stored.content]
        partition = SharePartition(head.start_offset)
        documents = map(decode_share_partition, contents)
        await with_pauses(partition.restore(documents, loop_now_ms(), rules))
        cuts = head.parts.cuts if head.parts else ()
        live = LiveSharePartition(key, name, self._log, self, partition, (stored.version, cuts))
        if partition.start_offset != head.start_offset:
            # The save that stores letters does not move the start offset yet.
            partition.runs.note_change(head.start_offset, partition.start_offset)
            self.save_soon(live)
        return live

    def save_soon(self, live: LiveSharePartition) -> None:
        """See `PartitionOwner`."""
        self._unsaved[live.key] = live
        self._has_unsaved.set()

    def note_saved(self, live: LiveSharePartition, incidents: list[tuple[Incident, range]]) -> None:
        """See `PartitionOwner`."""
        if incidents:
            self._on_incidents(live.key, incidents)
        if live.partition.has_failures:
            self._on_failed(live)

    def note_failure(self, error: TidingsError) -> None:
        """See `PartitionOwner`."""
        self._warnings.warn(
            "share groups deliver nothing while their progress cannot be stored", str(error)
        )

    def forget(self, live: LiveSharePartition) -> None:
        """See `PartitionOwner`."""
        if self._live.get(live.key) is live:
            del self._live[live.key]

    async def run(self) -> None:
        """Do the saves that `save_soon` has scheduled, until cancelled."""
        while True:
            await self._has_unsaved.wait()
            await asyncio.sleep(SAVE_DELAY_S)
            self._has_unsaved.clear()
            unsaved, self._unsaved = self._unsaved, {}
            await _save_all(unsaved.values())

    async def save_all(self) -> None:
        """Save every partition that has changed. Call this before the broker stops."""
        with suppress(TimeoutError):
            async with asyncio.timeout(FINAL_SAVE_TIMEOUT_S):
                await _save_all(self)

    @property
    def has_room(self) -> bool:
        """Whether another partition can be loaded without evicting any."""
        return len(self._live) < PARTITIONS_MAX

    def _refusal(self, reason: str) -> Unavailable:
        self._warnings.warn(reason)
        return Unavailable(reason)

    def _evict_unused(self) -> None:
        if self.has_room:
            return
        for live in self:
            if live.partition.next_expiry_ms is None and live.is_saved and live.line is None:
                live.give_up()
        if not self.has_room:
            raise self._refusal(f"too many share partitions are in use (limit: {PARTITIONS_MAX})")


_owner: type[PartitionOwner] = SharePartitions


async def _take_over(live: LiveSharePartition) -> None:
    """Fence the former leader, and store the start offset."""
    try:
        await live.save(takes_over=True)
    except BaseException:
        live.give_up()
        raise


async def _save_all(partitions: Iterable[LiveSharePartition]) -> None:
    # Concurrent saves share one write.
    async with asyncio.TaskGroup() as tasks:
        async for chunk in slices(partitions):
            for live in chunk:
                if not live.is_saved:
                    tasks.create_task(live.try_to_save())
