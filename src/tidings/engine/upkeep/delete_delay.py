"""Delays the deletion of garbage, so that a failover of the order store can bring it back to life.

A replica that takes over may lack the newest entries. Its state then needs blobs that those entries
had made garbage: the previous checkpoint, deleted or compacted records, rewritten pages.

    V6  a blob that the state needed is deleted only after this node has seen it as garbage for the
        configured delay, and has then confirmed its history (J3). After a failed request to the
        blob store, the node confirms its history again.

Each node measures the delay on its own monotonic clock, so a restart only prolongs it. A store that
one node uses exclusively has no replica, and a full disk needs its space at once, so neither waits.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable
from typing import Generic, TypeVar

from tidings.engine.journal import Journal
from tidings.engine.retries import Retries, RetryingBlobStore
from tidings.engine.write.reserve import Reserve
from tidings.ports import BlobStore
from tidings.store_wrappers import Pending

T = TypeVar("T", bound=Hashable)


class DeleteDelay:
    """The delay of one node."""

    def __init__(self, journal: Journal, reserve: Reserve) -> None:
        self.journal = journal
        self._reserve = reserve
        self.configured_s = 0.0

    @property
    def current_s(self) -> float:
        """How long garbage is kept at present."""
        is_immediate = self.journal.store.is_exclusive or self._reserve.is_short
        return 0.0 if is_immediate else self.configured_s


class GarbageAges(Generic[T]):
    """Tracks how long this node has known each item of one kind as garbage."""

    def __init__(self, delay: DeleteDelay, extra_s: float = 0.0) -> None:
        """Items are due `extra_s` after the delay."""
        self._delay = delay
        self._extra_s = extra_s
        self._since_s: dict[T, float] = {}
        # J4: the same item may have become garbage much later in the checkpoint's history.
        delay.journal.jump_observers.append(self._observe_jump)

    def _observe_jump(self) -> None:
        self._since_s.clear()

    def due(self, garbage: Iterable[T]) -> list[T]:
        """Take all current garbage of this kind, and return the items that may be deleted."""
        now_s, delay_s = asyncio.get_running_loop().time(), self._delay.current_s + self._extra_s
        self._since_s = {item: self._since_s.get(item, now_s) for item in garbage}
        return [item for item, since_s in self._since_s.items() if now_s - since_s >= delay_s]


class ConfirmingBlobStore(RetryingBlobStore):
    """A blob store that confirms the history before it deletes anything after a failure (V6).

    The failure may have been a restore, which has brought back the blobs that were garbage.
    """

    def __init__(
        self, blobs: BlobStore, retries: Retries, barrier: Callable[[], Awaitable[None]]
    ) -> None:
        super().__init__(blobs, retries)
        self._barrier = barrier
        self._confirmed_failure_count = 0

    def delete(self, name: str) -> Pending[None]:
        """See `BlobStore`."""
        return self.retries.call(lambda: self._delete_once(name))

    async def _delete_once(self, name: str) -> None:
        failure_count = self.retries.failure_count
        if failure_count > self._confirmed_failure_count:
            await self._barrier()
            self._confirmed_failure_count = failure_count
        await self.inner.delete(name)
