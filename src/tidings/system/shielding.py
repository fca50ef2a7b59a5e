"""Waits for a future that must outlive the wait."""

import asyncio


async def shielded[T](future: asyncio.Future[T]) -> T:
    """Return the future's result. If the caller is cancelled or times out, the future goes on.

    Unlike `asyncio.shield`, this does not log an exception that the future gets after the caller
    has left, because the future's owner may still read it.
    """
    if not future.done():
        await asyncio.wait([future])  # noqa: TID251 -- its sets are not used
    return future.result()
