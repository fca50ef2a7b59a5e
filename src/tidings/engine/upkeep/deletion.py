"""Deletes many blobs concurrently, and continues where a failed attempt ended."""

import asyncio
from collections.abc import Iterable, Sequence

from tidings.engine.cache import Cache
from tidings.errors import TidingsError
from tidings.ports import BlobStore

CONCURRENT_DELETES_MAX = 16
"""The maximum number of concurrent deletions. There may be thousands of blobs, and a remote store
takes tens of milliseconds for each."""

FAILURES_MAX = CONCURRENT_DELETES_MAX
"""After this many consecutive failures, the store counts as unreachable."""

REMEMBERED_NAMES_MAX = 20_000
"""The number of blobs whose outcome is remembered for the next attempt."""


class Deleter:
    """Deletes groups of blobs. A group that failed is passed again later."""

    def __init__(self, blobs: BlobStore) -> None:
        self._blobs = blobs
        # Whether a blob of an unfinished group was deleted. Absent if that was not tried.
        self._outcomes: Cache[str, bool] = Cache(REMEMBERED_NAMES_MAX)

    async def delete_all(self, names: Sequence[str]) -> None:
        """Delete blobs in any order. Blobs that failed before come last, and block no others.

        Raises:
            TidingsError: Some blobs might not have been deleted; see `has_deleted`.
        """
        outcomes = self._outcomes
        untried = [name for name in names if outcomes.get(name) is None]
        left = iter(untried + [name for name in names if outcomes.get(name) is False])
        failures: list[TidingsError] = []
        consecutive_failures = 0

        async def delete_some() -> None:
            nonlocal consecutive_failures
            while consecutive_failures < FAILURES_MAX and (name := next(left, None)) is not None:
                try:
                    await self._blobs.delete(name)
                except TidingsError as error:
                    failures.append(error)
                    consecutive_failures += 1
                else:
                    consecutive_failures = 0
                outcomes.put(name, not consecutive_failures, 1)

        async with asyncio.TaskGroup() as group:
            for _ in range(min(CONCURRENT_DELETES_MAX, len(names))):
                group.create_task(delete_some())
        if failures:
            raise failures[0]
        for name in names:
            outcomes.drop(name)

    def has_deleted(self, names: Iterable[str]) -> bool:
        """Whether all these blobs were deleted by a call that failed for others."""
        return all(map(self._outcomes.get, names))
