"""Runs the changes in one request with bounded concurrency."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from itertools import islice
from typing import Any

CONCURRENT_CHANGES_MAX = 200
"""The maximum number of concurrent changes. They are published in one entry, and a much larger
entry would take too long to fold.
"""


async def together[T, R](
    work: Callable[[T], Coroutine[Any, Any, R]], items: Iterable[T]
) -> list[R]:
    """Run `work` for each item, and return the results in order."""
    remaining, results = iter(items), list[R]()
    while chunk := list(islice(remaining, CONCURRENT_CHANGES_MAX)):
        async with asyncio.TaskGroup() as tasks:
            running = [tasks.create_task(work(item)) for item in chunk]
        results += [task.result() for task in running]
    return results
