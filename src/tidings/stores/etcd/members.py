"""Chooses the member for the next call based on earlier outcomes, without any I/O.

Calls go to the *current* member as long as it responds. A member that times out is avoided for
`AVOID_S`, unless all members are avoided. Each time a member times out, its timeout doubles, so
that a slow or briefly leaderless cluster is not flooded with retries. A response within the initial
timeout resets the backoff, unless the member was slow within the last `AVOID_S`: its latency may
vary, and each slow call would be abandoned.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass

TIMEOUT_SHARE = 0.1
"""A member's initial timeout as a fraction of the call's timeout, if there are other members.

For a 5 s call this is 0.5 s, several hundred times the duration of an append on a good disk.
"""

TIMEOUT_DOUBLINGS_MAX = 6
"""The maximum number of times that a member's timeout doubles."""

AVOID_S = 15.0
"""The time for which a slow or unavailable member is used only as a last resort."""


@dataclass(slots=True)
class _Member:
    # The number of timeouts since the member last responded in time.
    timeouts: int = 0
    # In loop time: when the avoidance ends, and when the last timeout was recorded.
    avoided_until: float = 0.0
    noted_at: float = 0.0
    # The loop time until which the member counts as slow.
    slow_until: float = 0.0


class EtcdMembers:
    """The state of each member, by its index in the address."""

    def __init__(self, count: int, *, timeout_s: float, now: Callable[[], float]) -> None:
        """`timeout_s` is the timeout of a whole call. `now` returns the loop time."""
        self._now = now
        self._timeout_s = timeout_s
        self._initial_timeout_s = timeout_s * TIMEOUT_SHARE if count > 1 else timeout_s
        self._members = [_Member() for _ in range(count)]
        self.current = 0
        # Set, and replaced, when another member becomes the current one.
        self._moved = asyncio.Event()

    def in_order(self) -> Sequence[int]:
        """Return the member indexes in the order they should be tried."""
        now, count = self._now(), len(self._members)

        def rank(index: int) -> tuple[float, int]:
            until = self._members[index].avoided_until
            return (until if until > now else 0.0, (index - self.current) % count)

        return sorted(range(count), key=rank)

    def timeout_s(self, index: int) -> float:
        """Return how long to wait for a member."""
        doublings = min(self._members[index].timeouts, TIMEOUT_DOUBLINGS_MAX)
        return min(self._initial_timeout_s * (1 << doublings), self._timeout_s)

    def note_response(self, index: int, sent_at: float) -> None:
        """Record a response, or a rejection, for a call that was sent at the given loop time."""
        member = self._members[index]
        member.avoided_until = 0.0
        if self._now() - sent_at > self._initial_timeout_s:
            member.slow_until = self._now() + AVOID_S
        elif self._now() >= member.slow_until:
            member.timeouts = 0

    def note_timeout(self, index: int, sent_at: float) -> None:
        """Record that a member timed out. Concurrent calls count as one."""
        member = self._members[index]
        if sent_at < member.noted_at:
            return
        member.timeouts += 1
        member.noted_at = self._now()
        member.avoided_until = member.slow_until = member.noted_at + AVOID_S

    def avoid(self, index: int) -> None:
        """Temporarily avoid a member that responds but cannot serve requests."""
        self._members[index].avoided_until = self._now() + AVOID_S
        self.move_on(index)

    def move_on(self, index: int) -> None:
        """Switch to the next member, if the given member is the current one."""
        if index == self.current:
            self.move_to((index + 1) % len(self._members))

    def move_to(self, index: int) -> None:
        """Make this member the current one."""
        if index != self.current:
            self.current = index
            self._moved.set()
            self._moved = asyncio.Event()

    async def wait_for_switch(self, index: int) -> None:
        """Wait until this member is no longer the current one."""
        while self.current == index:
            await self._moved.wait()
