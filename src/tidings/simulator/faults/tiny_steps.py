"""Makes long tasks pause after a few items, and lets each pause take time.

The production code works in steps of hundreds of items, which a simulated run rarely reaches. And
on virtual time, no message or timer arrives while a task yields or waits for a thread. Both would
hide the races between the steps of a task and everything else.
"""

import asyncio
import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from typing import Any, Final
from unittest.mock import patch

from tidings.simulator.plan import Plan
from tidings.stores import memory
from tidings.topics.workers import NoThreads

TINY_SIZES: Final = {
    "BATCHES_PER_PART": 20,
    "COHORT_SIZE": 2,
    "ENTRIES_PER_STEP": 2,
    "ENTRIES_PER_TURN": 2,
    "ITEMS_PER_TURN": 1,
    "PENDING_PARTS_MAX": 3,
    "STEPS_PER_TURN": 2,
}
"""The values of these constants, in every module that has them."""

TINY_SHARE: Final = 0.3
"""The share of runs with tiny steps, in the kinds of runs that have them."""


def draw_pause_s(seed: int) -> float:
    """Return `Plan.pause_s` for a seed."""
    rng = Random(f"{seed}/tiny steps")
    return rng.choice((0.0002, 0.002)) if rng.random() < TINY_SHARE else 0.0


@contextmanager
def tiny_steps(plan: Plan) -> Iterator[None]:
    """Change the size of steps and the duration of pauses for one run, if its plan says so."""
    if not plan.pause_s:
        yield
        return
    rng, sleep = Random(f"{plan.seed}/pauses"), asyncio.sleep

    async def slow_sleep(delay_s: float) -> None:
        await sleep(delay_s or rng.uniform(0, plan.pause_s))

    def without_pauses[T](call: Coroutine[Any, Any, T]) -> T:
        with patch.object(asyncio, "sleep", sleep):
            return run_at_once(call)

    async def slow_work[T](_workers: NoThreads, work: Callable[[], T]) -> T:
        await sleep(rng.uniform(0, 10 * plan.pause_s))
        return work()

    run_at_once = memory.at_once
    replacements = {**TINY_SIZES, "at_once": without_pauses}
    modules = [module for name, module in sys.modules.items() if name.startswith("tidings.")]
    with ExitStack() as patches:
        patches.enter_context(patch.object(asyncio, "sleep", slow_sleep))
        patches.enter_context(patch.object(NoThreads, "run", slow_work))
        for module in modules:
            for name, value in replacements.items():
                if name in vars(module):
                    patches.enter_context(patch.object(module, name, value))
        yield
