"""Invariants of the locks and the attempts of a share group on one broker.

Y11  no other member gets a record while its holder is a connected member, and its lock lasts;
Y12  each delivery of a record has a higher count. Only a crash may repeat a first delivery;
Y13  a member holds no more records than its group allows;
Y14  once the store has refused an acknowledgement, nothing is delivered while it stays full.

A restart of the broker ends all locks, so each call names the *life* of the broker that responded.
"""

import asyncio
import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from tidings.core.sharing import Acquired


class _Lock(NamedTuple):
    member: str
    life: int
    until_s: float
    """The lock certainly lasts until this time, if its member stays."""


class LockJudge:
    """Checks the deliveries of one partition."""

    def __init__(self, lock_s: float, member_locks_max: int) -> None:
        """`member_locks_max` is 0 without a limit."""
        self._lock_s = lock_s
        self._member_locks_max = member_locks_max or math.inf
        self._locks: dict[int, _Lock] = {}
        # Until when each member is certainly in its group.
        self._memberships_s: dict[str, float] = {}
        # The highest delivery count of each record, and the life that delivered it.
        self._attempts: dict[int, tuple[int, int]] = {}
        # The life that has found the store full, and when it said so.
        self._refusal = (0, math.inf)

    def beats(self, member: str, until_s: float) -> None:
        """Record a heartbeat that keeps a member in its group until a time."""
        if self._memberships_s.get(member, 0) <= _now_s():
            self.lets_go(member, list(self._locks))
        self._memberships_s[member] = until_s

    def lets_go(self, member: str, offsets: Iterable[int]) -> None:
        """Record that a member is about to acknowledge records, or to disconnect."""
        for offset in offsets:
            if offset in self._locks and self._locks[offset].member == member:
                del self._locks[offset]

    def finds_store_full(self, life: int) -> None:
        """Record an acknowledgement that a full store has refused."""
        if self._refusal[0] != life:
            self._refusal = life, _now_s()

    def store_has_room(self) -> None:
        """Record that the store accepts writes again."""
        self._refusal = 0, math.inf

    def handed(self, member: str, ranges: Sequence[Acquired], life: int, asked_s: float) -> None:
        """Check the records in a response to a request that was sent at `asked_s`."""
        assert self._refusal[0] != life or asked_s <= self._refusal[1], (
            f"Y14: {member} got {ranges}, whose outcome cannot be stored"
        )
        for first, last, count in ranges:
            for offset in range(first, last + 1):
                lock = self._locks.get(offset)
                assert lock is None or not self._lasts(lock, life), (
                    f"Y11: {member} got {offset}, which {lock.member} holds"
                )
                former_count, former_life = self._attempts.get(offset, (0, 0))
                assert count > former_count or (former_count == 1 and former_life != life), (
                    f"Y12: {member} got {offset} as attempt {count}, after attempt {former_count}"
                )
                self._attempts[offset] = count, life
                self._locks[offset] = _Lock(member, life, asked_s + self._lock_s)
        held = [
            offset
            for offset, lock in self._locks.items()
            if lock.member == member and self._lasts(lock, life)
        ]
        assert len(held) <= self._member_locks_max, f"Y13: {member} holds {held}"

    def _lasts(self, lock: _Lock, life: int) -> bool:
        until_s = min(lock.until_s, self._memberships_s.get(lock.member, 0))
        return lock.life == life and _now_s() < until_s


def _now_s() -> float:
    return asyncio.get_running_loop().time()
