"""Lets requests run between the steps of a long task."""

import asyncio

TURNS = 5
"""The number of event loop iterations between the steps of a long task. A request needs about this
many to complete.

With a single iteration, every stage of a request would wait for one step.
"""


async def yield_to_requests() -> None:
    """Yield long enough for a request in progress to finish."""
    for _ in range(TURNS):
        await asyncio.sleep(0)
