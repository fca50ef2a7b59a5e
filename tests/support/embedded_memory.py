"""An embedded log in memory, on virtual time."""

import random
from collections.abc import Awaitable, Callable

from tidings.deployment.standalone import in_memory
from tidings.embedded import EmbeddedLog
from tidings.embedded.opening import running
from tidings.testing.clock import EPOCH_MS, SimClock
from tidings.testing.loop import run

NOW_MS = EPOCH_MS


def with_log[T](scenario: Callable[[EmbeddedLog], Awaitable[T]]) -> T:
    """Run a function on a new log, and return its result."""

    async def main() -> T:
        clock = SimClock(lambda: 0.0)
        async with in_memory() as storage, running(storage, clock, random.Random("log")) as log:
            return await scenario(log)

    return run(main())
