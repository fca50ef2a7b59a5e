"""Polls many keys concurrently, and returns partial results on timeout."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping

from tidings.challenge.node.concurrency import for_each
from tidings.challenge.node.design import Polled
from tidings.errors import TidingsError, Unavailable
from tidings.types import Json

POLL_TIMEOUT_S = 3.0
"""After this time, a poll returns the keys that it has read so far."""

POLL_RECORDS_MAX = 1_024
"""Maximum number of records per key in one poll. The client polls again for the rest."""

PollKey = Callable[[str, int], Awaitable[list[tuple[int, Json]]]]
"""Returns a key's records, starting at an offset; may raise any `TidingsError`."""


async def poll_each(offsets: Mapping[str, int], poll_key: PollKey) -> Polled:
    """Poll every key and return the non-empty results. Keys that fail are omitted.

    Raises:
        Unavailable: No key could be read.
    """
    polled: Polled = {}
    failures: list[str] = []

    async def poll_one(item: tuple[str, int]) -> None:
        key, start_offset = item
        try:
            polled[key] = await poll_key(key, start_offset)
        except TidingsError as failure:
            failures.append(str(failure))

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(POLL_TIMEOUT_S):
            await for_each(offsets.items(), poll_one)
    if offsets and not polled:
        raise Unavailable(f"no key could be read: {', '.join(failures[:1]) or 'timed out'}")
    return {key: records for key, records in polled.items() if records}
