"""Lets requests wait for new records in a set of partitions."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from types import TracebackType
from typing import Protocol

from tidings.core.entry import Append, DeleteTopic, Entry
from tidings.core.results import TransactionEnded
from tidings.core.state import Applied
from tidings.types import Offset, Slot, TopicPartition


class Waiter(Protocol):
    """A listener that waits for records in a set of partitions."""

    def stir(self, name: TopicPartition, /) -> None:
        """Notify the waiter that a partition may have new records, or was deleted.

        Called as soon as the entry is folded. This method must not add or remove waiters.
        """


def _nowhere(_name: TopicPartition) -> None:
    return None


class Watch:
    """A context manager that watches partitions for new records while it is open."""

    def __init__(self, watchers: Watchers, partitions: Sequence[TopicPartition]) -> None:
        self._watchers = watchers
        self._partitions = dict.fromkeys(partitions)
        # The partitions that changed since `wait` last returned, and a flag for whether there are
        # any.
        self._woken_by: dict[TopicPartition, None] = {}
        self._wakeup = asyncio.Event()
        self.offset_of: Callable[[TopicPartition], Offset | None] = _nowhere
        """Returns the offset from which the watcher waits for a partition's background read."""

    def __enter__(self) -> Watch:
        self._watchers.add(self, self._partitions)
        return self

    def __exit__(
        self,
        _type: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self._watchers.remove(self, self._partitions)

    async def wait(self) -> Mapping[TopicPartition, None]:
        """Wait until records arrive, and return the partitions that may have new records.

        Returns immediately if records have arrived since the watch was opened or since the previous
        call returned. If a fetch then finds no records, wait again.
        """
        await self._wakeup.wait()
        return self.take()

    def take(self) -> Mapping[TopicPartition, None]:
        """Return the changed partitions without waiting. The result may be empty."""
        self._wakeup.clear()
        woken_by, self._woken_by = self._woken_by, {}
        return woken_by

    def add(self, name: TopicPartition) -> None:
        """Watch one more partition. The watch must be open."""
        if name not in self._partitions:
            self._partitions[name] = None
            self._watchers.add(self, [name])

    def discard(self, name: TopicPartition) -> None:
        """Stop watching a partition."""
        if name in self._partitions:
            del self._partitions[name]
            self._watchers.remove(self, [name])

    def stir(self, *names: TopicPartition) -> None:
        """Wake the waiter and report these partitions as changed."""
        for name in names:
            self._woken_by[name] = None
        self._wakeup.set()


class Watchers:
    """A node's open watches and other waiters, by partition."""

    def __init__(self) -> None:
        # The watches of each partition, in the order in which they were opened.
        self._open: dict[TopicPartition, dict[Waiter, None]] = {}
        self._added = asyncio.Event()

    async def until_watched(self) -> None:
        """Wait until a reader is waiting for records. That may be now."""
        if not self._open:
            self._added.clear()
            await self._added.wait()

    def add(self, watch: Waiter, partitions: Iterable[TopicPartition]) -> None:
        """Register a watch for new records in these partitions."""
        self._added.set()
        for name in partitions:
            self._open.setdefault(name, {})[watch] = None

    def remove(self, watch: Waiter, partitions: Iterable[TopicPartition]) -> None:
        """Unregister a watch from these partitions."""
        for name in partitions:
            watches = self._open[name]
            del watches[watch]
            if not watches:
                del self._open[name]

    def observe(self, _slot: Slot, _entry: Entry, applied: list[Applied]) -> None:
        """Wake the watches of the partitions that an entry appends to."""
        if not self._open:
            return
        appended: dict[TopicPartition, None] = {}
        for submission, results in applied:
            for position, result in enumerate(results or ()):
                operation = submission.operations[position]
                if type(operation) is Append:
                    # Nearly all operations are appends, and a `match` statement is several times
                    # slower.
                    appended[operation.partition] = None
                elif isinstance(result, TransactionEnded):
                    appended.update(dict.fromkeys(result.partitions))
                elif isinstance(operation, DeleteTopic):
                    self.wake_all()
        for name in appended:
            self.stir(name)

    def stir(self, name: TopicPartition) -> None:
        """Wake the watches of a partition."""
        for watch in self._open.get(name, ()):
            watch.stir(name)

    def stir_at(self, name: TopicPartition, offset: Offset) -> None:
        """Wake the watches that are at an offset, because the records there can now be read."""
        for watch in self._open.get(name, ()):
            if isinstance(watch, Watch) and watch.offset_of(name) == offset:
                watch.stir(name)

    def wake_all(self) -> None:
        """Wake all watches, for use when the affected partitions are unknown."""
        for name, watches in self._open.items():
            for watch in watches:
                watch.stir(name)
