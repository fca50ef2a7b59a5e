"""Keeps a failing optional component from stopping the broker."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from tidings.system.backoff import Backoff

RESTART_DELAY_S, RESTART_DELAY_S_MAX = 1.0, 60.0
"""The delay before the first restart. It doubles with each failure in a row, up to the maximum."""

logger = logging.getLogger(__name__)


@asynccontextmanager
async def supervised(name: str, run: Callable[[], Awaitable[object]]) -> AsyncIterator[None]:
    """Run `run` in a task until the block exits. If it raises, log the error and restart it."""
    is_stopping = False

    async def keep_running() -> None:
        loop = asyncio.get_running_loop()
        backoff = Backoff(RESTART_DELAY_S, RESTART_DELAY_S_MAX)
        while True:
            started_s = loop.time()
            try:
                await run()
            except Exception:
                logger.exception("%s failed%s", name, "" if is_stopping else ", and will restart")
            else:
                return
            if is_stopping:
                return
            if loop.time() - started_s > RESTART_DELAY_S_MAX:
                backoff.reset()
            await backoff.pause()

    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(keep_running(), name=name)
        try:
            yield
        finally:
            is_stopping = True
            task.cancel()
