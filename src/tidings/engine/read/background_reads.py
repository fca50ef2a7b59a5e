"""Reads records in the background, so that a slow read outlives the request that began it.

A request polls each of its partitions, and never waits for one of them. A read that ends wakes the
partition's watchers, as a new record would. Its result is kept for that request or the next.

Nothing is queued. A read asks for memory once it has found its batches. While that is taken, it
goes on only if its request has nothing else, so every consumer makes progress. A read that is
overdue no longer counts, or reads that hang would keep out all others.
"""

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple

from tidings.engine.read.reader import Reader, RecordBatch
from tidings.errors import Corrupt, TidingsError, Unavailable
from tidings.types import Offset, TopicPartition

READS_MAX: Final = 1024
"""The maximum number of reads in progress, including those that are overdue."""

HEADROOM: Final = 1.25
"""Reads of new records may exceed the memory by this factor, and urgent ones the number of reads.
So a replay cannot keep them out.
"""

OVERDUE_S: Final = 1.0

GATHER_S: Final = 0.005
"""How long a result waits for other reads, so that one response holds them all."""

KEPT_S: Final = 10.0
"""How long a result waits for a request."""

POLLED_KEPT_S: Final = 1.0
"""How long a result is kept after a poll. A request may poll again before it responds."""

_Key = tuple[TopicPartition, Offset]


class _Result(NamedTuple):
    outcome: list[RecordBatch] | TidingsError
    size_bytes: int
    is_current: Callable[[], bool]
    expiry_s: float
    is_polled: bool = False


class BackgroundReads:
    """The reads of a node that continue between requests."""

    def __init__(
        self, reader: Reader, wake: Callable[[TopicPartition], None], size_bytes_max: int
    ) -> None:
        """A `size_bytes_max` of 0 disables background reads."""
        self._reader = reader
        self._wake = wake
        self._size_bytes_max = size_bytes_max
        self._tasks: asyncio.TaskGroup | None = None
        # For each read in progress, whether it is sure to get its memory.
        self._running: dict[_Key, bool] = {}
        # The partitions whose watchers are not woken yet.
        self._ended: dict[TopicPartition, None] = {}
        # The least recently used come first.
        self._results: dict[_Key, _Result] = {}
        self._has_results = asyncio.Event()
        self._result_bytes = 0
        # The sizes of reads that are not overdue, and the results that were not polled.
        self._promised_bytes = 0

    @property
    def is_enabled(self) -> bool:
        """Whether `begin` can be used."""
        return self._tasks is not None

    async def run(self) -> None:
        """Run reads and expire their results, until cancelled."""
        if not self._size_bytes_max:
            return
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            try:
                while True:
                    await self._has_results.wait()
                    await asyncio.sleep(POLLED_KEPT_S)
                    self._expire()
            finally:
                self._tasks = None

    def has_read(self, name: TopicPartition, offset: Offset) -> bool:
        """Whether a read from this offset is in progress, or has a result."""
        return (name, offset) in self._running or (name, offset) in self._results

    def begin(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int, *, is_urgent: bool
    ) -> bool:
        """Begin a read unless there is one already; return whether it began.

        Only an urgent read may exceed the memory limit. A read that has yet to ask for memory
        becomes urgent and counts as begun, or it might end without waking the request.
        """
        if is_urgent and self._running.get((name, offset)) is False:
            self._running[name, offset] = True
            return True
        is_full = len(self._running) >= READS_MAX * (HEADROOM if is_urgent else 1)
        if self._tasks is None or is_full or self.has_read(name, offset):
            return False
        self._running[name, offset] = is_urgent
        self._tasks.create_task(self._read(name, offset, size_bytes_max))
        return True

    def held(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch] | None:
        """Like `poll`, but leave an error in place.

        A fetch must try this before the caches, or the result would keep its memory for long.
        """
        result = self._results.get((name, offset)) if self._results else None
        if result is None or isinstance(result.outcome, TidingsError):
            return None
        return self.poll(name, offset, size_bytes_max)

    def poll(
        self, name: TopicPartition, offset: Offset, size_bytes_max: int
    ) -> list[RecordBatch] | None:
        """Return the result of `Reader.fetch`, or None if no read has one.

        Raises:
            Unavailable, Corrupt: The read failed. Only one poll gets this error.
        """
        result = self._remove((name, offset))
        if result is None or not result.is_current():
            return None
        if isinstance(result.outcome, TidingsError):
            raise result.outcome
        self._add((name, offset), result._replace(expiry_s=_in(POLLED_KEPT_S), is_polled=True))
        for count, batch in enumerate(result.outcome):
            size_bytes_max -= len(batch.data)
            if count and size_bytes_max < 0:
                return result.outcome[:count]
        return result.outcome

    async def _read(self, name: TopicPartition, offset: Offset, size_bytes_max: int) -> None:
        promised_bytes, is_admitted = 0, True
        overdue: asyncio.TimerHandle | None = None

        def admit(size_bytes: int, *, is_live: bool) -> bool:
            nonlocal promised_bytes, is_admitted, overdue
            bytes_max = self._size_bytes_max * (HEADROOM if is_live else 1)
            self._running[name, offset] |= self._promised_bytes + size_bytes <= bytes_max
            is_admitted = self._running[name, offset]
            if is_admitted:
                promised_bytes = size_bytes
                self._promised_bytes += size_bytes
                overdue = asyncio.get_running_loop().call_later(OVERDUE_S, withdraw)
            return is_admitted

        def withdraw() -> None:
            nonlocal promised_bytes
            self._promised_bytes -= promised_bytes
            promised_bytes = 0

        outcome: list[RecordBatch] | TidingsError = []
        try:
            outcome = await self._reader.fetch(
                name, offset, size_bytes_max, joins=True, admit=admit
            )
        except (Unavailable, Corrupt) as error:
            outcome = error
        except TidingsError:
            # The offset or the topic was deleted, which the next request sees for itself.
            pass
        finally:
            if overdue is not None:
                overdue.cancel()
            withdraw()
            del self._running[name, offset]
        if outcome:
            batches = outcome if isinstance(outcome, list) else ()
            size_bytes = sum([len(batch.data) for batch in batches])
            is_current = self._reader.watch_validity(name, offset)
            self._add((name, offset), _Result(outcome, size_bytes, is_current, _in(KEPT_S)))
            self._evict()
        if is_admitted:
            await self._wake_soon(name)

    async def _wake_soon(self, name: TopicPartition) -> None:
        self._ended[name] = None
        if self._running:
            await asyncio.sleep(GATHER_S)
        if name in self._ended:
            ended, self._ended = self._ended, {}
            for partition in ended:
                self._wake(partition)

    def _add(self, key: _Key, result: _Result) -> None:
        self._results[key] = result
        self._result_bytes += result.size_bytes
        self._promised_bytes += 0 if result.is_polled else result.size_bytes
        self._has_results.set()

    def _remove(self, key: _Key) -> _Result | None:
        result = self._results.pop(key, None)
        if result is not None:
            self._result_bytes -= result.size_bytes
            self._promised_bytes -= 0 if result.is_polled else result.size_bytes
        return result

    def _evict(self) -> None:
        """Drop results beyond the memory limit, the polled ones first. The newest stays."""
        if self._result_bytes <= HEADROOM * self._size_bytes_max:
            return
        older = list(self._results.items())[:-1]
        for key, _ in sorted(older, key=lambda item: not item[1].is_polled):
            self._remove(key)
            if self._result_bytes <= HEADROOM * self._size_bytes_max:
                return

    def _expire(self) -> None:
        now_s = _in(0)
        for key in [key for key, result in self._results.items() if result.expiry_s <= now_s]:
            self._remove(key)
        if not self._results:
            self._has_results.clear()


def _in(duration_s: float) -> float:
    return asyncio.get_running_loop().time() + duration_s
