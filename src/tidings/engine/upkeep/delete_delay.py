"""Delays the deletion of garbage, so that a failover of the order store can bring it back to life.

A replica that takes over may lack the newest entries. Its state then needs blobs that those entries
had made garbage: the previous checkpoint, deleted or compacted records, rewritten pages.

    V6  a blob that the state needed is deleted only after nodes have seen it as garbage for the
        configured delay, and this node has then confirmed its history (J3). After a failed request
        to the blob store, the node confirms its history again.

Each node measures the delay on its own monotonic clock. So that restarts do not stop all deletion,
nodes also store how long garbage has been waiting (`SharedAges`). A store that one node uses
exclusively has no replica, and a full disk needs its space at once, so neither waits.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence

import msgspec

from tidings.core.entry import Operation, SaveDocuments
from tidings.core.shared_documents import ABSENT
from tidings.engine.journal import Journal
from tidings.engine.retries import Retries, RetryingBlobStore
from tidings.engine.write.reserve import Reserve
from tidings.ports import BlobStore
from tidings.store_wrappers import Pending

LOOKUP_S = 1.0
LOOKUP_DELAY_S_MAX = 300.0
"""Index lookups get `LOOKUP_S` to finish, and the delete delay up to this limit, before the batches
that they may need are purged; see `core.rewriting.trim`.
"""

AGES_DOCUMENT = "garbage-ages"

SAVE_INTERVAL_S_MAX = 300.0
"""The longest time between two saves of the ages. After a start, they are saved sooner."""

MARKS_MAX = 32
"""The number of different ages that are saved for each kind of garbage."""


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

    @property
    def lookup_s(self) -> float:
        """How long an index lookup may take."""
        return min(self.current_s, LOOKUP_DELAY_S_MAX) + LOOKUP_S


class GarbageAges[T: Hashable]:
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


class SharedAges[T: Hashable](GarbageAges[T]):
    """Ages that survive restarts, in a shared document.

    The state lists each kind of garbage in the order in which it arose. So a few *marks* suffice:
    each names an item, and says that it and all items before it have at least some age. Ages are
    sums of times on monotonic clocks, so no wall clock can raise them. The document goes back with
    the journal, so its ages belong to the history that it is in.
    """

    def __init__(self, delay: DeleteDelay, name_of: Callable[[T], str], interval_s: float) -> None:
        """`name_of` is unique in a history. `interval_s` is the usual time between two rounds."""
        super().__init__(delay)
        self._name_of = name_of
        # The marks of the document that have not been found yet: ages in milliseconds, by name.
        self._marks: dict[str, int] = {}
        self._loop = asyncio.get_running_loop()
        self._interval_s = interval_s
        self._started_s = self._loop.time()
        self._kinds: Sequence[Sequence[T]] = ()
        # The version of the document that was read last, and the loop time of that.
        self._version, self._read_s = ABSENT, -math.inf

    def _observe_jump(self) -> None:
        super()._observe_jump()
        self._kinds, self._marks, self._version = (), {}, ABSENT

    def due_of(self, kinds: Sequence[Sequence[T]]) -> list[T]:
        """Take all current garbage, each kind in order, and return the items that are due."""
        self._kinds = kinds
        document = self._delay.journal.state.shared.by_name.get(AGES_DOCUMENT)
        if document is not None and document.version != self._version:
            self._version, self._read_s = document.version, self._loop.time()
            self._marks = msgspec.msgpack.decode(document.content, type=dict[str, int])
        if self._marks:
            self._adopt_marks()
        return self.due(item for kind in kinds for item in kind)

    def _adopt_marks(self) -> None:
        for kind in self._kinds:
            age_ms = 0
            for item in reversed(kind):
                age_ms = max(age_ms, self._marks.pop(self._name_of(item), 0))
                if age_ms:
                    since_s = self._read_s - age_ms / 1000
                    self._since_s[item] = min(since_s, self._since_s.get(item, since_s))

    def progress_to_save(self) -> list[Operation]:
        """Return an operation that saves the ages, if a restart would lose much."""
        now_s, delay_s = self._loop.time(), self._delay.current_s
        step_s = min(max(now_s - self._started_s, self._interval_s) / 2, SAVE_INTERVAL_S_MAX)
        if step_s >= delay_s or now_s - self._read_s < step_s:
            return []
        ages_s = [[now_s - self._since_s[item] for item in kind] for kind in self._kinds]
        if not any(step_s <= age_s < delay_s for kind in ages_s for age_s in kind):
            return []
        marks: dict[str, int] = {}
        for kind, ages in zip(self._kinds, ages_s, strict=True):
            # The newest item of each group, with the lowest age so far.
            groups: dict[int, tuple[T, float]] = {}
            lowest_s = delay_s
            for item, age_s in zip(kind, ages, strict=True):
                lowest_s = min(lowest_s, age_s)
                groups[int(MARKS_MAX * lowest_s / delay_s)] = item, lowest_s
            marks |= {self._name_of(item): int(1000 * low_s) for item, low_s in groups.values()}
        return [SaveDocuments({AGES_DOCUMENT: msgspec.msgpack.encode(marks)})]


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
