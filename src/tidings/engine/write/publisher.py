"""The publish loop, which fills the journal's slots. This is the entire consensus protocol.

While one append is in progress, submissions accumulate: the node's own, and those that other nodes
forwarded. When the append returns, all of them form the next entry. A node that loses a slot
retries the same submissions in the next slot.

There is no election, because the store's compare-and-swap already picks one winner for each slot.
Nodes prefer one publisher only to avoid contention, and any may publish at any time. A loser does
not read the slot that it lost: gossip will bring that entry, and its own operations mean the same
in any slot. It only needs to know that the slot is filled, so a loss costs one call instead of two.
The winner learns first that the next slot is empty, and would always win again, so it pauses for a
fraction of a round trip.

The hard case is an append without a response. It may have filled the slot, or may still do so. The
publisher repeats the same bytes in the same slot, which the store can accept only once, until it
learns who has the slot.

    U1  an append is retried unchanged in the same slot until its outcome is known, or until the
        store reports that it has lost a blob that the entry needs. U6 has the exception;
    U2  a slot is tried only once the previous one is known to be filled (`Journal.filled`);
    U3  an entry reaches the journal, and through it other nodes, only after its slot is filled;
    U4  a submission is returned as refused only if no append that contained it can have taken
        effect, on this node or any other;
    U5  after a slow append, nothing is published for callers that have stopped waiting. Their
        operations are left out, and the rest settles the submission's number even if another node
        has a full copy. A forwarded submission is dropped, unless its node keeps sending it, has
        done so within `SLOW_APPEND_S`, and had then folded every slot but the latest;
    U6  if the store can be rolled back, every append names this node's anchor, so it takes effect
        only in the history that this node has folded. A forwarded submission is published only once
        this node has folded its sender's anchor. An append after unread slots is never retried: the
        same entry could then follow different entries in two histories, and would be no anchor.

The fold decides what an entry does. It drops a submission that reaches the journal twice or too
late, so a node may publish before it has folded all earlier entries.
"""

import asyncio
import logging
import math
import random
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from tidings.core.entry import Entry, Submission, encode_entry, encode_submission
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.state import Applied
from tidings.engine.journal import Journal, Missing
from tidings.engine.settings import Settings
from tidings.engine.wakeup import Wakeup
from tidings.engine.write.lost_blobs import needed_blobs, without_blobs
from tidings.engine.write.sizes import ENVELOPE_BYTES
from tidings.errors import Unavailable
from tidings.ports import (
    Anchor,
    Appended,
    AppendOutcome,
    BlobsLost,
    Clock,
    Occupied,
    Trimmed,
    Unsettled,
    append_anchored,
    append_with_blobs,
)
from tidings.system.outage_log import OutageLog
from tidings.types import Slot

logger = logging.getLogger(__name__)

Refuse = Callable[[Unavailable], None]
"""A callback that receives the error if a submission is known to have reached neither the journal
nor a peer.
"""

WantedPart = Callable[[], Submission]
"""Returns a submission without the operations whose callers have stopped waiting."""

SMOOTHING = 0.2
"""The weight of the latest sample in the moving average of the append latency."""

SLOW_APPEND_S = 1.0
"""The latency above which an append counts as slow, because callers may have timed out."""

LOST_SLOTS_MAX = 2
"""The number of consecutive slots lost to other nodes after which this node searches for the end of
the journal concurrently.
"""


class _Offer(msgspec.Struct, frozen=True):
    """A submission to publish."""

    submission: Submission
    encoded: msgspec.Raw
    """The submission as encoded in an entry. Forwarded submissions are copied rather than
    re-encoded.
    """
    refuse: Refuse | None
    """A callback that returns the submission to its lane. Set only if no other node can have a copy
    (U4).
    """
    wanted_part: WantedPart | None
    """None for a submission forwarded by a peer."""
    anchor: Anchor | None
    """The anchor of the peer that forwarded the submission, if the peer named one."""
    spread_at: float
    """The loop time at which this copy arrived, if the peer keeps sending it while it is wanted."""

    def with_submission(self, submission: Submission) -> _Offer:
        """Return a copy of this offer with a different submission."""
        if submission is self.submission:
            return self
        return replace(self, submission=submission, encoded=encode_submission(submission))


def _replaces(new: Submission, old: Submission, *, is_spread: bool) -> bool:
    """Whether a submission replaces the offer of its origin. Omitted operations stay omitted."""
    if new.number == old.number:
        return is_spread and len(new.operations) <= len(old.operations)
    return new.number > old.number


class Publisher:
    """Publishes submissions, one append at a time."""

    def __init__(
        self,
        incarnation: str,
        journal: Journal,
        clock: Clock,
        rng: random.Random,
        settings: Settings,
        *,
        known_level: Callable[[], int],
    ) -> None:
        """`known_level` returns the highest format level that all nodes of the cluster support."""
        self._incarnation = incarnation
        self._journal = journal
        self._clock = clock
        self._rng = rng
        self._settings = settings
        self._known_level = known_level
        self._loop = asyncio.get_running_loop()
        self._has_rivals = not journal.store.is_exclusive
        # Whether the order store may lack blobs that an entry names.
        self._may_lack_blobs = hasattr(journal.store, "append_with_blobs")
        # The newest unpublished submission of each origin.
        self._offered: dict[str, _Offer] = {}
        self._wakeup = Wakeup()
        # The pause between appends while the order store rejects them or does not respond.
        self._pause = settings.backoff()
        self._outage = OutageLog(
            logger, "the order store accepted no entry", "the order store accepts entries again"
        )
        # Whether callers may have stopped waiting since the last entry was built.
        self._may_have_abandoned = False
        # The moving average of the order store's append latency, in seconds.
        self._append_s = 0.0
        # Whether an offer waits for an entry that its sender has folded, and this node has not.
        self._is_behind_sender = False
        journal.observers.append(self._observe)
        journal.jump_observers.append(self._observe_jump)

    def offer(
        self,
        submission: Submission,
        refuse: Refuse | None = None,
        wanted_part: WantedPart | None = None,
        *,
        encoded: msgspec.Raw | None = None,
        anchor: Anchor | None = None,
        is_spread: bool = False,
    ) -> None:
        """Queue a submission for the next entry, unless it is already settled.

        If the order store refuses the append, `refuse` is called, and the submission is not tried
        again. Pass `refuse` only if no other node has the submission.

        After a slow append, the result of `wanted_part` is published instead. Omit `wanted_part`
        for forwarded submissions: their own nodes publish them if this node does not.

        `encoded` is the submission's existing encoding, if there is one. `anchor` is that of the
        node that forwarded it. With `is_spread`, that node keeps sending it while it is wanted.

        Raises:
            Corrupt: The submission has values of the wrong type, and is not published.
        """
        waiting = self._offered.get(submission.origin)
        if waiting is None or _replaces(submission, waiting.submission, is_spread=is_spread):
            encoded = encoded or encode_submission(submission)
            spread_at = self._loop.time() if is_spread else -math.inf
            offer = _Offer(submission, encoded, refuse, wanted_part, anchor, spread_at)
            self._offered[submission.origin] = offer
            self._wakeup.set()

    def note_shared(self, submission: Submission) -> None:
        """Record that another node gets a copy, so that the submission cannot be refused (U4)."""
        offer = self._offered.get(submission.origin)
        if offer is not None and offer.submission.number == submission.number:
            self._offered[submission.origin] = replace(offer, refuse=None)

    def _observe(self, _slot: Slot, _entry: Entry, _applied: list[Applied]) -> None:
        if self._is_behind_sender:
            self._is_behind_sender = False
            self._wakeup.set()

    def _observe_jump(self) -> None:
        # J4: the jump has cancelled the callers whose operations came from the replaced state.
        self._may_have_abandoned = True
        for origin, offer in self._offered.items():
            self._offered[origin] = replace(offer, spread_at=-math.inf)

    async def run(self) -> None:
        """Publish until cancelled."""
        await self._journal.recovered.wait()
        paused_until_s = -math.inf
        while True:
            await self._wakeup.wait()
            # The pause has usually ended by now, unless the node is busy, and then needs no timer.
            if (pause_s := paused_until_s - self._loop.time()) > 0:
                await asyncio.sleep(pause_s)
            self._wakeup.clear()
            if self._settings.gather_operations > 1:
                await self._linger()
            started = self._loop.time()
            if await self._publish() and (self._settings.linger_s or self._has_rivals):
                paused_until_s = max(
                    started + self._settings.linger_s, self._loop.time() + self._courtesy_s()
                )

    async def _linger(self) -> None:
        """Wait until enough operations are queued, or the oldest one has waited long enough."""
        settings = self._settings
        timeout_s = max(settings.gather_s, settings.gather_appends * self._append_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._operation_count < settings.gather_operations:
                    await self._wakeup.wait()
                    self._wakeup.clear()

    @property
    def _operation_count(self) -> int:
        return sum(len(offer.submission.operations) for offer in self._offered.values())

    def _courtesy_s(self) -> float:
        """Return the pause that lets other writing nodes, if any, compete for the next slot.

        The node that filled a slot is the first to learn that the next one is empty. Without a
        pause, an equally fast node that receives no gossip from the winner could lose every slot.
        """
        if not self._has_rivals:
            return 0.0
        return self._rng.uniform(0, self._settings.courtesy * self._append_s)

    async def _publish(self) -> bool:
        """Publish the submissions in one slot, trying the next slot if another node wins.

        Return False if all submissions turned out to be settled.
        """
        losses = 0
        while True:
            slot = self._journal.filled
            offers = self._gather(slot)
            if not offers:
                return False
            anchor = self._journal.anchor
            entry, data = self._entry_of(slot, offers, anchor)
            started = self._loop.time()
            if anchor is None or entry.before:
                is_ours = await self._fill(slot, data, entry)
            else:
                is_ours = await self._fill_after_unread(slot, data, entry, anchor)
            self._may_have_abandoned |= self._loop.time() - started > SLOW_APPEND_S
            if is_ours:
                for submission in entry.submissions:
                    self._withdraw(submission)
                return True
            losses += 1
            if losses >= LOST_SLOTS_MAX:
                self._journal.look_ahead()

    def _gather(self, slot: Slot) -> list[_Offer]:
        """Return the offers that are still valid at `slot` and fit in a single entry."""
        if self._may_have_abandoned:
            self._may_have_abandoned = False
            self._drop_abandoned(slot)
        chosen: list[_Offer] = []
        size_left = self._journal.store.entry_bytes_max - ENVELOPE_BYTES
        for offer in list(self._offered.values()):
            submission = offer.submission
            settled = self._journal.state.is_settled(submission.origin, submission.number)
            if settled or slot > submission.last_slot:
                self._withdraw(submission)
                continue
            if offer.anchor is not None and not self._shares_history(offer, offer.anchor):
                continue
            size_left -= len(offer.encoded)
            if chosen and size_left < 0:
                self._wakeup.set()
                break
            chosen.append(offer)
        return chosen

    def _shares_history(self, offer: _Offer, anchor: Anchor) -> bool:
        """Whether this node has folded a sender's anchor. If it never can, withdraw the offer."""
        if self._journal.has_folded(anchor):
            return True
        if anchor.slot < self._journal.state.next_slot:
            self._withdraw(offer.submission)
        else:
            # Not `note_filled`: the slot may be empty in the store's history.
            self._journal.look_ahead()
            self._is_behind_sender = True
        return False

    def _entry_of(
        self, slot: Slot, offers: Sequence[_Offer], anchor: Anchor | None
    ) -> tuple[Entry, bytes]:
        """Return the entry that holds these offers, and its encoding."""
        # Z2. Every node that still reads the journal supports its current level.
        level = self._journal.state.level
        if level < NEWEST_LEVEL:
            level = max(level, self._known_level())
        before = anchor.mark if anchor is not None and anchor.slot == slot - 1 else b""
        submissions, encoded = [], []
        for offer in offers:
            submissions.append(offer.submission)
            encoded.append(offer.encoded)
        entry = Entry(self._incarnation, self._clock.now_ms(), submissions, level, before)
        return entry, encode_entry(entry, encoded)

    def _drop_abandoned(self, slot: Slot) -> None:
        """Drop or shorten the submissions whose callers have stopped waiting (U5)."""
        for origin, offer in list(self._offered.items()):
            if offer.wanted_part is None:
                # A copy that has waited in a socket during a pause is recent, but not current.
                is_recent = self._loop.time() - offer.spread_at <= SLOW_APPEND_S
                is_current = offer.anchor is not None and offer.anchor.slot >= slot - 2
                if not (is_recent and is_current):
                    del self._offered[origin]
            elif len((part := offer.wanted_part()).operations) < len(offer.submission.operations):
                self._offered[origin] = offer.with_submission(part)

    def _withdraw(self, submission: Submission) -> None:
        if self._offer_of(submission) is not None:
            del self._offered[submission.origin]

    def _offer_of(self, submission: Submission) -> _Offer | None:
        """Return a submission's offer, or None if it was withdrawn or replaced by a newer one."""
        offer = self._offered.get(submission.origin)
        return offer if offer is not None and offer.submission is submission else None

    def _hand_back(self, entry: Entry, error: Unavailable) -> None:
        """Return the submissions of a rejected entry to their lanes, where that is safe."""
        for submission in entry.submissions:
            offer = self._offer_of(submission)
            if offer is not None and offer.refuse is not None:
                self._withdraw(submission)
                offer.refuse(error)

    async def _fill(self, slot: Slot, data: bytes, entry: Entry) -> bool:
        """Write `data` to `slot`, retrying until the outcome is known.

        Return whether the slot is known to contain `data`.
        """
        ambiguous = False
        # Once the slot is folded, the state shows the outcome. A retry could then succeed only
        # after a rollback, and would name blobs that this node may have deleted as unused.
        while slot >= self._journal.state.next_slot:
            try:
                outcome = await self._append(slot, data, entry)
            except Unavailable as error:
                await self._after_rejection(entry, error, is_refusable=not ambiguous)
                if ambiguous:
                    continue
                return False
            if isinstance(outcome, Appended):
                self._pause.reset()
                self._outage.note_success()
                self._journal.take(slot, data, entry)
                return True
            if isinstance(outcome, Unsettled):
                if not ambiguous:
                    logger.warning(
                        "the order store did not confirm an entry, will retry: %s", outcome.reason
                    )
                ambiguous = True
                await self._pause.pause()
                continue
            self._pause.reset()
            match outcome:
                case Occupied(held):
                    self._note_occupied(slot, held)
                    if held is not None:
                        return held == data
                    return ambiguous and await self._holds(slot, data)
                case Trimmed():
                    await self._find_end()
                    return False
                case BlobsLost(names):
                    self._offer_again(entry, names, is_refusable=not ambiguous)
                    return False
        return False

    async def _fill_after_unread(
        self, slot: Slot, data: bytes, entry: Entry, anchor: Anchor
    ) -> bool:
        """Try once to fill a slot whose predecessor this node has not folded (U6).

        Return whether the slot is known to contain `data`.
        """
        try:
            outcome = await self._append(slot, data, entry, anchor)
        except Unavailable as error:
            await self._after_rejection(entry, error, is_refusable=True)
            return False
        match outcome:
            case Occupied(held):
                self._note_occupied(slot, held)
                return False
            case BlobsLost(names):
                self._offer_again(entry, names, is_refusable=True)
                return False
            case Unsettled():
                self._offer_again(entry, (), is_refusable=False)
            case Appended():
                self._pause.reset()
                self._outage.note_success()
                self._journal.note_filled(slot)
                self._offer_again(entry, (), is_refusable=False)
            case Trimmed():
                pass
        # J3: only the store can tell what the entry follows.
        await self._find_end()
        # The store may have gone back before this node has read its own entry.
        is_settled = self._journal.state.is_settled
        return isinstance(outcome, Appended) and all(
            is_settled(submission.origin, submission.number) for submission in entry.submissions
        )

    async def _after_rejection(
        self, entry: Entry, error: Unavailable, *, is_refusable: bool
    ) -> None:
        self._outage.note_failure(error)
        if is_refusable:
            self._hand_back(entry, error)
        await self._pause.pause()

    def _note_occupied(self, slot: Slot, held: bytes | None) -> None:
        self._journal.note_filled(slot, urgent=True)
        if held is not None:
            self._journal.learn(slot, [held])

    def _offer_again(self, entry: Entry, lost: Sequence[str], *, is_refusable: bool) -> None:
        """Offer an entry's submissions again, without their references to lost blobs.

        If the entry may still reach the store, the submissions can no longer be refused (U4).
        """
        if lost:
            logger.warning("stored blobs again that the blob store had lost: %s", ", ".join(lost))
        for submission in entry.submissions:
            offer = self._offer_of(submission)
            if offer is not None:
                self._offered[submission.origin] = replace(
                    offer, refuse=offer.refuse if is_refusable else None
                ).with_submission(without_blobs(submission, lost))

    async def _append(
        self, slot: Slot, data: bytes, entry: Entry, anchor: Anchor | None = None
    ) -> AppendOutcome | BlobsLost:
        store, reachability = self._journal.store, self._journal.reachability
        needed = needed_blobs(entry.submissions) if self._may_lack_blobs else ()
        started = self._loop.time()
        reachability.record_call(started)
        try:
            if anchor is None:
                outcome = await append_with_blobs(store, slot, data, entry.before, needed)
            else:
                outcome = await append_anchored(store, slot, data, anchor, needed)
        except Unavailable:
            reachability.record_failure()
            raise
        if type(outcome) is Unsettled:
            reachability.record_failure()
        else:
            reachability.record_response()
            self._append_s += SMOOTHING * (self._loop.time() - started - self._append_s)
        return outcome

    async def _holds(self, slot: Slot, data: bytes) -> bool:
        """Whether a filled slot contains exactly `data`, possibly written by an earlier attempt."""
        backoff = self._settings.backoff()
        while True:
            try:
                held, _ = await self._journal.entries.fetch(slot)
            except Missing:
                # The slot was trimmed meanwhile. The state will show whether our entry was applied.
                await self._find_end()
                return False
            except Unavailable:
                await backoff.pause()
            else:
                self._journal.learn(slot, [held])
                return held == data

    async def _find_end(self) -> None:
        """Read to the end of the journal. Trying one slot at a time might never catch up."""
        backoff = self._settings.backoff()
        while True:
            try:
                await self._journal.catch_up()
            except Unavailable:
                await backoff.pause()
            else:
                return
