"""The source of a query's records: a cluster, a log in this process, or the parent process."""

import asyncio
from collections.abc import Coroutine, Mapping, Sequence
from typing import Any, NamedTuple, Protocol


class Part(NamedTuple):
    """The batches that were read from one partition."""

    partition: int
    data: bytes
    """Record batches as in a Fetch response. The last one may be truncated."""
    uncommitted: Sequence[int]
    """The base offsets of the batches whose transactions are open or aborted."""
    start: int
    """The requested position, or the log start offset if the records before it were deleted."""
    stop: int
    """The next position. `data` has every record from `start` up to here."""


class ColumnConfigs(NamedTuple):
    """The configs that determine a topic's columns."""

    hints: str = ""
    """`table.types`."""
    formats: str = ""
    """`record.formats`."""


class Source(Protocol):
    """The topics that a user may read. Each method raises TidingsError if it fails."""

    async def topics(self) -> Sequence[str]:
        """Return the names of all topics."""

    async def may_read(self, topic: str) -> bool:
        """Return whether a topic exists and the user may read its records."""

    async def topic_id(self, topic: str) -> str:
        """Return the topic id, or "" if it is unknown. The id changes if the topic is recreated."""

    async def column_configs(self, topic: str) -> ColumnConfigs:
        """Return the topic's configs, which are empty if the user may not describe them."""

    async def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """Return the start offset and the end offset of each partition.

        For `read`, a transaction that is open now stays open.
        """

    async def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """Return the first offset at or after a time, for each partition that has one."""

    async def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """Return batches starting at `positions`, about `size` bytes per partition.

        Each position must be below the end of its partition. At least one of them advances.
        """


class BlockingSource(Protocol):
    """A blocking (synchronous) version of `Source`."""

    def topics(self) -> Sequence[str]:
        """See `Source`."""

    def may_read(self, topic: str) -> bool:
        """See `Source`."""

    def topic_id(self, topic: str) -> str:
        """See `Source`."""

    def column_configs(self, topic: str) -> ColumnConfigs:
        """See `Source`."""

    def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """See `Source`."""

    def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """See `Source`."""

    def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """See `Source`."""


class LoopReader:
    """Lets a thread read from a `Source` that runs on an event loop."""

    def __init__(self, source: Source, loop: asyncio.AbstractEventLoop) -> None:
        self._source = source
        self._loop = loop

    def _wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def topics(self) -> Sequence[str]:
        """See `Source`."""
        return self._wait(self._source.topics())

    def may_read(self, topic: str) -> bool:
        """See `Source`."""
        return self._wait(self._source.may_read(topic))

    def topic_id(self, topic: str) -> str:
        """See `Source`."""
        return self._wait(self._source.topic_id(topic))

    def column_configs(self, topic: str) -> ColumnConfigs:
        """See `Source`."""
        return self._wait(self._source.column_configs(topic))

    def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """See `Source`."""
        return self._wait(self._source.spans(topic))

    def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """See `Source`."""
        return self._wait(self._source.offsets_at(topic, time_ms))

    def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """See `Source`."""
        return self._wait(self._source.read(topic, positions, size))
