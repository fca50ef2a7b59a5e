"""Switches lingering and merging on and off for random topics, while their batches are pending."""

import asyncio
from contextlib import suppress
from random import Random
from typing import Final

from tidings.errors import TidingsError
from tidings.inputs.topic_configs import BLOB_LINGER, BLOB_MERGE_AGE
from tidings.simulator.world import SimNode, World

LINGER_SHARE: Final = 0.25
"""The share of runs with lingering topics, in the kinds of runs that have them."""

INTERVAL_S: Final = 0.5

CALL_TIMEOUT_S: Final = 2.0


def draw_blob_linger_ms(seed: int) -> int:
    """Return `Plan.blob_linger_ms` for a seed."""
    rng = Random(f"{seed}/blob linger")
    return rng.choice((20, 250)) if rng.random() < LINGER_SHARE else 0


async def switch_lingering[N: SimNode](world: World[N]) -> None:
    """Alter topics through random nodes, until cancelled."""
    rng = Random(f"{world.plan.seed}/linger churn")
    while True:
        await asyncio.sleep(rng.uniform(0, 2 * INTERVAL_S))
        log = rng.choice(world.nodes).log
        if log is None or not log.state.topics:
            continue
        value = str(world.plan.blob_linger_ms) if rng.random() < 0.7 else None
        configs = {BLOB_LINGER: value, BLOB_MERGE_AGE: rng.choice((None, "0", "0", "500"))}
        with suppress(TidingsError, TimeoutError):
            async with asyncio.timeout(CALL_TIMEOUT_S):
                await log.alter_topic(rng.choice(sorted(log.state.topics)), configs)
            world.trace.count("linger changed")
