"""Changes a cell of the order store while other processes may change it too."""

import asyncio
from collections.abc import Callable
from zlib import crc32

from tidings.errors import Indeterminate, Unavailable
from tidings.ports import OrderStore

SWAPS_MAX = 50
"""The maximum number of attempts."""

LOST_RESPONSES_MAX = 2
"""How many attempts may have an unknown outcome. Each may have taken the store's whole timeout."""

PAUSE_S_MAX = 0.05
"""The maximum pause after another process has won a swap."""

PAUSE_SHARE = 0.5
"""The maximum pause on a slow store, in round trips. Shorter pauses would keep the order in which
rivals arrive, so that the same one loses every race.
"""


async def update_cell(
    order: OrderStore,
    name: str,
    change: Callable[[bytes | None], bytes | None],
    on_conflict: Callable[[], None] = lambda: None,
) -> bytes | None:
    """Replace a cell's value with `change(value)` atomically, and return the resulting value.

    `change` returns None to leave the cell as it is, and may raise to abort. After a lost race or a
    lost response it is called again with a fresh read, which may already contain its own change.
    `on_conflict` is called after each lost race.

    Raises:
        Unavailable: The store failed, or every attempt lost. The change may still take effect.
    """
    loop, lost_responses = asyncio.get_running_loop(), 0
    for _ in range(SWAPS_MAX):
        old = await order.read_cell(name)
        new, swapped_at = change(old), loop.time()
        try:
            if new is None or new == old:
                return old
            if await order.swap_cell(name, old, new):
                return new
        except Indeterminate as error:
            lost_responses += 1
            if lost_responses >= LOST_RESPONSES_MAX:
                raise Unavailable(str(error)) from error
        else:
            on_conflict()
            # Rivals write different values, so their checksums serve as jitter.
            pause_s_max = max(PAUSE_S_MAX, PAUSE_SHARE * (loop.time() - swapped_at))
            await asyncio.sleep(pause_s_max * crc32(new) / 2**32)
    raise Unavailable(f"other processes keep changing the cell {name}; try again")
