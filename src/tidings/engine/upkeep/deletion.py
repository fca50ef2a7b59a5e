"""Deletes many blobs concurrently."""

import asyncio
from collections.abc import Sequence

from tidings.errors import TidingsError
from tidings.ports import BlobStore

CONCURRENT_DELETES_MAX = 16
"""The maximum number of concurrent deletions. There may be thousands of blobs, and a remote store
takes tens of milliseconds for each."""


async def delete_all(blobs: BlobStore, names: Sequence[str]) -> None:
    """Delete blobs in any order. A failure does not stop the others.

    Raises:
        TidingsError: Some blobs might not have been deleted.
    """
    left = iter(names)
    failures: list[TidingsError] = []

    async def delete_some() -> None:
        for name in left:
            try:
                await blobs.delete(name)
            except TidingsError as error:
                failures.append(error)

    async with asyncio.TaskGroup() as group:
        for _ in range(min(CONCURRENT_DELETES_MAX, len(names))):
            group.create_task(delete_some())
    if failures:
        raise failures[0]
