"""Reads many slots with several requests, so that each response stays small."""

from collections.abc import Awaitable, Callable

from tidings.ports import Trimmed
from tidings.types import Slot


async def read_in_steps(
    read: Callable[[Slot, int], Awaitable[list[bytes] | Trimmed]],
    start: Slot,
    count_max: int,
    *,
    step_max: int,
) -> list[bytes] | Trimmed:
    """Like `OrderStore.read`, but calls `read` for at most `step_max` slots at a time."""
    entries: list[bytes] = []
    while len(entries) < count_max:
        count = min(count_max - len(entries), step_max)
        step = await read(Slot(start + len(entries)), count)
        if isinstance(step, Trimmed):
            # The slots were trimmed after the first request, so `start` is now trimmed too.
            return step
        entries += step
        if len(step) < count:
            break
    return entries
