"""The loop in which a starting broker waits for its stores."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from tidings.errors import Indeterminate, Unavailable
from tidings.ports import AccessDenied

logger = logging.getLogger(__name__)


PAUSE_S = 1.0
"""The pause between attempts."""

LOG_INTERVAL_S = 60.0
"""The interval between log messages about unavailable stores."""


async def wait_for_stores[T](
    step: Callable[[], Awaitable[T]], on_wait: Callable[[str], None] | None = None
) -> T:
    """Repeat a step of the start until no store fails, and return its result.

    `on_wait` gets the reason after each failed attempt.

    Raises:
        AccessDenied: A store rejects this broker's credentials.
    """
    loop = asyncio.get_running_loop()
    log_at = loop.time()
    while True:
        try:
            return await step()
        except AccessDenied:
            raise
        except (Unavailable, Indeterminate) as error:
            if on_wait is not None:
                on_wait(str(error))
            if loop.time() >= log_at:
                logger.warning("the broker is waiting for its stores: %s", error)
                log_at = loop.time() + LOG_INTERVAL_S
        await asyncio.sleep(PAUSE_S)
