"""One node's view of the journal: receives new entries and folds them into the state.

The order store is the only authority, but reading every slot from it would cost each node a round
trip for each entry. So the store is the fallback, and most entries arrive without a read. Nothing
is lost if gossip is: reads only get slower.

Entries come from the node's own publisher, from gossip and from the order store, in any order and
more than once. The node folds each once, in slot order. It reads the store when an entry is
missing, when no entry has arrived for a while (anti-entropy), and when a caller needs the newest
state (barrier).

    J1  `state` is the fold of the slots below `state.next_slot`. A node may lag behind another, but
        they never disagree;
    J2  every slot below `filled` is filled, whether this node has its entry yet or not;
    J3  an entry is folded only if it, or the store, confirms that it follows the last folded entry;
    J4  work that was derived from the state ends when a checkpoint replaces that state.

A store may roll back to an earlier state, because a backup was restored or a lagging replica took
over. This node may then have folded entries that the store has lost. So whenever the node reads the
store, and at intervals while idle, it compares its newest entry with the store's. That entry is
the node's *anchor*: an entry has the same predecessors in every history that contains it (U6).

If the anchor was trimmed, the node jumps to a checkpoint. It then cannot know whether it only
lagged or had followed a lost history, hence J4.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager

from tidings.core.blob_names import CheckpointName, named_checkpoint
from tidings.core.checkpoint import load_checkpoint
from tidings.core.entry import Entry, decode_entry, mark_of
from tidings.core.levels import FENCED_LEVEL
from tidings.core.pages import IN_PLACE, PageFormat
from tidings.core.salvage import salvage_entry
from tidings.core.state import Applied, State
from tidings.engine.barriers import Barriers
from tidings.engine.cache import LoadingCache
from tidings.engine.read.footprint import entry_footprint
from tidings.engine.settings import Settings
from tidings.engine.wakeup import Wakeup
from tidings.engine.write.early_entries import EarlyEntries, HeldEntry
from tidings.engine.write.reachability import Reachability
from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.ports import Anchor, BlobStore, OrderStore, Trimmed
from tidings.system.backoff import Backoff
from tidings.system.outage_log import OutageLog
from tidings.types import Slot

logger = logging.getLogger(__name__)

CHECKPOINT_CELL = "checkpoint"

MARKS_MAX = 1024
"""The number of recent entries against which a peer's anchor can be checked."""

JUMP_ATTEMPTS_MAX = 16
"""The number of checkpoints that one jump tries, if newer ones replace them while they are read."""

Observer = Callable[[Slot, Entry, list[Applied]], None]
"""Called, synchronously and in slot order, for each entry that this node folds."""


def checkpoint_slot(cell: bytes | None) -> int:
    """Return the first slot that the newest checkpoint does not cover; 0 without a checkpoint.

    Raises:
        Corrupt: The cell does not contain a slot number.
    """
    return named_checkpoint(cell).slot


def _decoded(slot: Slot, data: bytes) -> Entry:
    """Decode a slot's entry. Operations that cannot be decoded are logged and skipped.

    Raises:
        Corrupt: The bytes are damaged, or were written by a newer version.
    """
    try:
        return decode_entry(data)
    except Corrupt as error:
        entry = salvage_entry(data)
        logger.error("slot %d: an invalid operation was repaired or skipped: %s", slot, error)  # noqa: TRY400
        return entry


class RolledBack(Corrupt):
    """The order store was rolled back, and has lost entries that this node has folded."""

    def __init__(self, slot: Slot) -> None:
        super().__init__(
            f"the order store has lost slot {slot}, which was filled before: the store was "
            "rolled back. Was a backup restored, or did a lagging replica take over? Restart this "
            "node: it continues with what the store holds now"
        )


class Missing(Corrupt):
    """The data is not at the location recorded in the state: it was moved, deleted or lost.

    Run a barrier and look up the location again. If the data is still missing, it has been lost.
    """


class Jumped(Indeterminate):
    """Work was interrupted because a checkpoint replaced the state that it was based on (J4)."""


class Journal:
    """A journal and its state, replayed through the last entry known to this node."""

    def __init__(
        self,
        store: OrderStore,
        blobs: BlobStore,
        settings: Settings,
        page_format: PageFormat = IN_PLACE,
    ) -> None:
        self.store = store
        self._blobs = blobs
        self._settings = settings
        # Replaced only by `_jump`; always access it through the journal.
        self.state = State(page_format)
        # Invariant J2. Never less than `state.next_slot`.
        self.filled = Slot(0)
        # Entries at or after state.next_slot that arrived out of order.
        self._ahead = EarlyEntries(settings)
        # The marks (`mark_of`) of the newest folded entries, the last of which is the anchor.
        self._marks: deque[bytes] = deque(maxlen=MARKS_MAX)
        # Whether the store can be rolled back. Maelstrom's services cannot, nor can they trim.
        self._may_go_back = store.can_trim
        # Recent and reloaded entries, for readers and for peers that lack them.
        self.entries: LoadingCache[Slot, tuple[bytes, Entry]] = LoadingCache(
            self._load_entry, settings.entry_cache_bytes
        )
        self.reachability = Reachability(settings.forward_timeout_max_s)
        self._outage = OutageLog(
            logger, "cannot read the journal, will retry", "the journal can be read again"
        )
        self.observers: list[Observer] = []
        # Called when the state was replaced by a checkpoint instead of being folded forward.
        self.jump_observers: list[Callable[[], None]] = []
        # The tasks that a jump cancels. Those that it has cancelled are no longer listed.
        self._dependents: list[asyncio.Task[object]] = []
        # Set once the node has caught up for the first time.
        self.recovered = asyncio.Event()
        # Set when `filled` or `state` advances, or an entry is needed urgently. `_follow` clears
        # it.
        self._moved = Wakeup()
        # Whether a caller waits for the missing entry.
        self._urgent = False
        # How many slots beyond the gap to read with it, in case they are also filled.
        self._look_ahead_slots = 0
        self._barriers = Barriers(self.catch_up, settings)

    # Learning -----------------------------------------------------------------------------------

    def take(self, slot: Slot, data: bytes, entry: Entry, *, is_stored: bool = True) -> None:
        """Accept the entry of a slot, and fold every entry that is next in order.

        `data` is the encoded entry. `is_stored` means that the order store has just appended the
        entry, or returned it as a successor of this node's newest entry (J3).
        """
        if slot >= self.filled:
            self.filled = Slot(slot + 1)
        if is_stored and slot == self.state.next_slot:
            self._apply(slot, data, entry)
        else:
            self._ahead.hold(slot, HeldEntry(data, entry, is_stored), self.state.next_slot)
        if self._ahead.size_bytes:
            self._fold()
        # If no other node writes, `_follow` has work only when an entry is missing.
        if not self.store.is_exclusive or self.filled > self.state.next_slot:
            self._moved.set()

    def learn(self, start: Slot, entries: Sequence[bytes], *, is_stored: bool = False) -> None:
        """Accept the entries of consecutive slots; see `take`.

        Raises:
            Corrupt: An entry cannot be decoded, or a stored one differs from the folded one. The
                later entries were not accepted.
        """
        for place, data in enumerate(entries):
            slot = Slot(start + place)
            if slot >= self.state.next_slot and (is_stored or slot not in self._ahead):
                self.take(slot, data, _decoded(slot, data), is_stored=is_stored)
            elif is_stored and self.has_folded(Anchor(slot, mark_of(data))) is False:
                # Gossip has brought an entry of a lost history while the store was being read.
                raise RolledBack(slot)
            else:
                self.note_filled(slot)

    def note_filled(self, slot: Slot, *, urgent: bool = False) -> None:
        """Record that a slot is filled. With `urgent`, read its entry now if it is missing."""
        if slot >= self.filled:
            self.filled = Slot(slot + 1)
            self._moved.set()
        if urgent and slot >= self.state.next_slot:
            self._urgent = True
            self._moved.set()

    def look_ahead(self) -> None:
        """Read the missing entries now, plus a few later slots in case this node is far behind."""
        self._look_ahead_slots = self._settings.look_ahead_slots
        self._urgent = True
        self._moved.set()

    def _fold(self) -> None:
        while (held := self._ahead.take(self.state.next_slot)) is not None:
            data, entry, is_stored = held
            slot = self.state.next_slot
            if not is_stored and not self._follows(entry):
                self.note_filled(slot, urgent=True)
                return
            self._apply(slot, data, entry)

    def _apply(self, slot: Slot, data: bytes, entry: Entry) -> None:
        """Fold the entry of the next slot, and call the observers."""
        self._marks.append(mark_of(data))
        self.entries.put(slot, (data, entry), entry_footprint(data, entry))
        applied = self.state.apply(slot, entry)
        for observe in self.observers:
            observe(slot, entry, applied)

    @property
    def anchor(self) -> Anchor | None:
        """The newest folded entry; None if there is none, or the store cannot be rolled back."""
        if not (self._marks and self._may_go_back):
            return None
        return Anchor(Slot(self.state.next_slot - 1), self._marks[-1])

    def has_folded(self, anchor: Anchor) -> bool | None:
        """Whether this node has folded this very entry; None if its slot is too new or too old."""
        position = anchor.slot - self.state.next_slot
        return self._marks[position] == anchor.mark if -len(self._marks) <= position < 0 else None

    def _follows(self, entry: Entry) -> bool:
        """Whether a peer's entry is known to follow the newest folded entry (J3)."""
        anchor = self.anchor
        if anchor is None:
            return True
        if not entry.before:
            # Publishers below this level do not record the previous entry's mark.
            return self.state.level < FENCED_LEVEL
        return entry.before == anchor.mark

    async def _load_entry(self, slot: Slot) -> tuple[tuple[bytes, Entry], int]:
        entries = await self.store.read(slot, 1)
        if isinstance(entries, Trimmed) or not entries:
            raise Missing(f"slot {slot} was filled, but the order store no longer holds its entry")
        entry = _decoded(slot, entries[0])
        return (entries[0], entry), entry_footprint(entries[0], entry)

    # Following ----------------------------------------------------------------------------------

    async def run(self) -> None:
        """Recover, then follow the journal until cancelled."""
        await self._recover()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._barriers.serve(tasks))
            tasks.create_task(self._follow())

    async def _recover(self) -> None:
        backoff = self._settings.backoff()
        while True:
            try:
                await self._jump()
                await self.catch_up()
            except Unavailable as error:
                self._outage.note_failure(error)
                await backoff.pause()
            else:
                self.recovered.set()
                return

    async def _follow(self) -> None:
        backoff = self._settings.backoff()
        idle = Backoff(self._settings.anti_entropy_s, self._settings.anti_entropy_idle_s)
        while True:
            start = self.state.next_slot
            try:
                if self.filled + self._look_ahead_slots > start:
                    await self._close_gap(start)
                elif not await self._moves_within(idle.delay_s):
                    await self.catch_up()
                backoff.reset()
            except Unavailable as error:
                self._outage.note_failure(error)
                await backoff.pause()
            if self.state.next_slot > start:
                idle.reset()
            else:
                idle.double()

    async def _close_gap(self, start: Slot) -> None:
        """Wait briefly for the entry of slot `start`, then read missing entries from the store."""
        time = asyncio.get_running_loop().time
        deadline_s = time() + self._settings.gap_timeout_s
        while self.state.next_slot == start and not self._urgent:
            if not await self._moves_within(deadline_s - time()) or time() >= deadline_s:
                break
        if self.state.next_slot > start:
            return
        # The wait applies once per gap, not per slot, so read the entire gap.
        end = self.filled + self._look_ahead_slots
        self._urgent, self._look_ahead_slots = False, 0
        while (count := end - self.state.next_slot) > 0:
            count = min(count, self._settings.read_slots_max)
            if await self._read_on(count) < count:
                return

    def _moves_within(self, timeout_s: float) -> Awaitable[bool]:
        """Wait until a slot is filled or folded; return False on timeout."""
        self._moved.clear()
        return self._moved.wait_for(timeout_s)

    async def catch_up(self) -> None:
        """Read the journal from the store up to its first empty slot.

        Raises:
            Unavailable: The store did not respond.
            Corrupt: An entry cannot be decoded.
        """
        count = 1
        while True:
            # Read all slots known to be filled in one call. Past those, double the count each time.
            count = max(count, self.filled - self.state.next_slot)
            count = min(count, self._settings.read_slots_max)
            if await self._read_on(count) < count:
                return
            count *= 2

    async def _read_on(self, count: int) -> int:
        """Read up to `count` more slots, and return the number of filled slots.

        Raises:
            Unavailable: The store did not respond.
            Corrupt: An entry cannot be decoded, or the store was rolled back.
        """
        start, anchor, filled = self.state.next_slot, self.anchor, self.filled
        first = start if anchor is None else anchor.slot
        entries = await self.store.read(first, count + start - first)
        self.reachability.record_response()
        self._outage.note_success()
        if isinstance(entries, Trimmed):
            return await self._read_past_trimmed(start, count)
        if anchor is not None and (not entries or mark_of(entries.pop(0)) != anchor.mark):
            raise RolledBack(anchor.slot)
        if anchor is not None and not entries and start < filled:
            # J2 no longer holds, and a submission may be waiting for that slot to be folded.
            raise RolledBack(start)
        self.learn(start, entries, is_stored=True)
        return len(entries)

    async def _read_past_trimmed(self, start: Slot, count: int) -> int:
        """Like `_read_on`, if slot `start` or the previous one was trimmed."""
        entries = await self.store.read(start, count)
        checkpoint = await self._jump()
        if self.state.next_slot > start:
            return count
        if isinstance(entries, Trimmed):
            raise Corrupt(f"slot {start} was trimmed, but no checkpoint covers it")
        if checkpoint.slot == start and checkpoint.history != self.state.history:
            raise RolledBack(Slot(start - 1))
        self.learn(start, entries, is_stored=True)
        return len(entries)

    # Jumping ------------------------------------------------------------------------------------

    async def _jump(self) -> CheckpointName:
        """Replace the state with the newest checkpoint if that is ahead; return the checkpoint.

        Raises:
            Unavailable: A store did not respond.
            Corrupt: The checkpoint cannot be read.
        """
        for _ in range(JUMP_ATTEMPTS_MAX):
            cell = await self.store.read_cell(CHECKPOINT_CELL)
            name = named_checkpoint(cell)
            if name.slot <= self.state.next_slot:
                return name
            if (state := await self._load_checkpoint(cell)) is None:
                continue
            adjacent = await self._read_adjacent(name.slot) if self._may_go_back else None
            # The entry belongs to the checkpoint's history only if the store still names it.
            if not self._may_go_back or await self.store.read_cell(CHECKPOINT_CELL) == cell:
                break
        else:
            raise Unavailable("checkpoints are replaced faster than this node reads them")
        if name.slot > self.state.next_slot:
            self._replace_state(state)
            if adjacent is not None:
                slot, data = adjacent
                if slot < name.slot:
                    self._marks.append(mark_of(data))
                else:
                    self.learn(slot, [data], is_stored=True)
            self._fold()
        return name

    async def _read_adjacent(self, checkpoint: Slot) -> tuple[Slot, bytes] | None:
        """Return the entry after a checkpoint, or else the one before it, as the new anchor."""
        for slot in (checkpoint, Slot(checkpoint - 1)):
            entries = await self.store.read(slot, 1)
            if not isinstance(entries, Trimmed) and entries:
                return slot, entries[0]
        return None

    async def _load_checkpoint(self, cell: bytes | None) -> State | None:
        """Return the state of the checkpoint in the cell, or None if a newer one replaced it."""
        name = named_checkpoint(cell)
        try:
            state = load_checkpoint(name, await self._blobs.get(name.blob))
        except Corrupt:
            # It may have been deleted while it was read.
            if await self.store.read_cell(CHECKPOINT_CELL) == cell:
                raise
            return None
        if state.page_format != self.state.page_format:
            raise Corrupt(
                f"this journal has pages of {state.page_format}, but this node is set to "
                f"{self.state.page_format}: use the settings with which the journal was created"
            )
        return state

    def _replace_state(self, state: State) -> None:
        # The new index refers to these slots, whose cached entries may be from a lost history.
        for slot in range(state.durable_slot, self.state.next_slot):
            self.entries.drop(Slot(slot))
        self.state = state
        self._marks.clear()
        self.filled = max(self.filled, state.next_slot)
        self._ahead.drop_below(state.next_slot)
        while self._dependents:
            self._dependents.pop().cancel()
        for observe in self.jump_observers:
            observe()

    @contextmanager
    def same_history(self) -> Iterator[None]:
        """Interrupt the block if a checkpoint replaces the state (J4).

        Use it around work that reads the state, waits, and then submits or deletes something. The
        block is cancelled within the jump, so its operations are not published afterwards. Blocks
        of one task must not be nested.

        Raises:
            Jumped: The block was interrupted. Its earlier operations may have taken effect.
        """
        task = asyncio.current_task()
        assert task is not None
        assert task not in self._dependents, "J4: the blocks are nested"
        self._dependents.append(task)
        try:
            yield
        except asyncio.CancelledError:
            if task not in self._dependents and task.uncancel() == 0:
                raise Jumped("this node fell behind, and continued from a checkpoint") from None
            raise
        finally:
            if task in self._dependents:
                self._dependents.remove(task)

    # Barriers -----------------------------------------------------------------------------------

    async def barrier(self) -> None:
        """Wait until this node has folded all entries that were stored when the call began.

        Concurrent callers share one read of the store. If no other node writes, no read is needed.

        Raises:
            Unavailable: The store did not respond.
        """
        if self.store.is_exclusive and self.recovered.is_set():
            return
        await self._barriers.wait()
