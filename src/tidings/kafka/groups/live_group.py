"""An in-memory group, which executes its state machine's effects in order.

H1 and H2 are in `tidings.kafka.groups.group_coordinator`.
"""

import asyncio
from collections import deque
from typing import Protocol

from tidings.core.membership.classic_group import Group
from tidings.core.membership.document import AnyGroupDocument
from tidings.core.membership.group_encoder import GroupEncoder
from tidings.core.membership.messages import Answer, Effect, GroupError, GroupResponse, Save, Ticket
from tidings.core.membership.mixed_group import MixedGroup
from tidings.core.membership.share_group import ShareGroup
from tidings.core.membership.streams_group import StreamsGroup

RESPONSES_PER_TURN = 20
"""The maximum number of responses per event loop iteration. Each one wakes up a task."""

type AnyGroup = Group | MixedGroup | ShareGroup | StreamsGroup
"""A group's state machine, which depends on the protocol of its members."""


class GroupOwner(Protocol):
    """The interface through which an in-memory group calls its coordinator."""

    def respond(self, ticket: Ticket, body: GroupResponse) -> None:
        """Complete a waiting request."""

    def save(self, live: LiveGroup, document: AnyGroupDocument) -> None:
        """Start saving a document. Call `note_saved` on success, or `give_up` on failure."""

    def forget(self, live: LiveGroup) -> None:
        """Remove a group from memory."""


class LiveGroup:
    """A group in memory."""

    def __init__(self, group_id: str, group: AnyGroup, version: int, owner: GroupOwner) -> None:
        """Restore a group from its stored document. `version` is 0 if there is no document."""
        self.group_id = group_id
        self.group = group
        self.version = version
        self.encoder = GroupEncoder()
        """Encodes the group's documents."""
        self._owner = owner
        # Pending effects. A save delays all later ones.
        self._effects: deque[Effect] = deque()
        # Whether the next loop iteration is scheduled to continue with them.
        self._is_resuming = False
        self.is_saving = False
        # Set while no save is in progress, and permanently once the group has left memory.
        self.is_settled = asyncio.Event()
        self.is_settled.set()
        # Whether the group may depend on a document that was never stored.
        self.is_given_up = False
        # The scheduled deadline check, which runs once per loop iteration.
        self._deadline_check: asyncio.Handle | None = None
        # The timer for the next deadline.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ms = 0

    def do(self, effects: list[Effect]) -> None:
        """Queue effects, and execute them in order."""
        self._effects.extend(effects)
        if isinstance(self.group, MixedGroup) and self.group.is_classic:
            # The last member that used the new protocol has left.
            self.group, downgrade = self.group.downgrade(loop_now_ms())
            self._effects.extend(downgrade)
        self.set_timer()
        self._execute_effects()

    def set_timer(self) -> None:
        """Schedule a call to the group's `advance` method at its next deadline.

        An early timer is harmless, so it is kept when a deadline is postponed.
        """
        if self._deadline_check is not None:
            return
        if isinstance(self.group, Group):
            # A classic group scans its members for the deadline, so that is done once per turn.
            self._deadline_check = asyncio.get_running_loop().call_soon(self._set_timer)
        else:
            self._set_timer()

    def _set_timer(self) -> None:
        self._deadline_check = None
        deadline_ms = self.group.next_deadline_ms
        if self._timer is not None:
            if deadline_ms is not None and self._timer_ms <= deadline_ms:
                return
            self._timer.cancel()
            self._timer = None
        if deadline_ms is not None:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_at(deadline_ms / 1000, self._advance)
            self._timer_ms = deadline_ms

    def note_saved(self, version: int) -> None:
        """Resume after a successful save. `version` is the document's new version."""
        self.version = version
        self.is_saving = False
        self.is_settled.set()
        # Commits that wait for this version run first. Otherwise a busy group could starve them.
        asyncio.get_running_loop().call_soon(self._execute_effects)

    def drop(self) -> None:
        """Remove the group from memory. It can be restored from its document."""
        for handle in (self._deadline_check, self._timer):
            if handle is not None:
                handle.cancel()
        self.is_settled.set()
        self._owner.forget(self)

    def give_up(self, error: GroupError) -> None:
        """Remove the group from memory, and fail its waiting requests (H2)."""
        self.is_given_up = True
        self.drop()
        for effect in [*self._effects, *self.group.close()]:
            if isinstance(effect, Answer):
                self._owner.respond(effect.ticket, type(effect.body)(error=error))
        self._effects.clear()

    def _advance(self) -> None:
        self._timer = None
        self.do(self.group.advance(loop_now_ms()))

    def _resume(self) -> None:
        self._is_resuming = False
        self._execute_effects()

    def _execute_effects(self) -> None:
        """Execute effects up to the next save (H1), or until `RESPONSES_PER_TURN` is reached."""
        response_count = 0
        while self._effects and not self.is_saving:
            if response_count == RESPONSES_PER_TURN:
                if not self._is_resuming:
                    self._is_resuming = True
                    asyncio.get_running_loop().call_soon(self._resume)
                return
            effect = self._effects.popleft()
            if isinstance(effect, Answer):
                self._owner.respond(effect.ticket, effect.body)
                response_count += 1
                continue
            # The newest document includes the changes of the others, so saving it is enough.
            saves = [effect, *(queued for queued in self._effects if isinstance(queued, Save))]
            self._effects = deque(queued for queued in self._effects if isinstance(queued, Answer))
            self.is_saving = True
            self.is_settled.clear()
            self._owner.save(self, saves[-1].document)
        if self.group.is_idle and not self.is_saving:
            self.drop()


def loop_now_ms() -> int:
    """Return the event loop's time, rounded so that a deadline is due when its timer fires."""
    return round(asyncio.get_running_loop().time() * 1000)
