"""Keeps a process away from a cluster in which brokers of an unsupported version are running."""

import asyncio

from tidings.core.levels import BASE_LEVEL
from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.proof import BUSY_POLL_INTERVAL_S, POLL_INTERVAL_S, SILENCE_S
from tidings.deployment.registrations import CELL, Registration, decode_brokers
from tidings.errors import InvalidRequest
from tidings.ports import OrderStore

OLDEST_PEER_VERSION = "0.6.0"


async def refuse_older_brokers(order: OrderStore) -> None:
    """Return once no broker of an unsupported version is known to run.

    A registration outlasts a killed broker, and is part of a backup. So it counts only if its
    heartbeat moves within `SILENCE_S`.

    Raises:
        InvalidRequest: Such a broker is running.
        Unavailable, Corrupt: See `OrderStore.read_cell`.
    """
    loop = asyncio.get_running_loop()
    liveness = Liveness(loop.time(), POLL_INTERVAL_S)
    while True:
        brokers = decode_brokers(await order.read_cell(CELL))
        liveness.note(brokers, loop.time())
        lives = {
            liveness.judge(broker.node_id, SILENCE_S): problem
            for broker in brokers
            if (problem := _problem_of(broker))
        }
        if Life.ALIVE in lives:
            raise InvalidRequest(lives[Life.ALIVE])
        if Life.UNKNOWN not in lives:
            return
        await asyncio.sleep(BUSY_POLL_INTERVAL_S)


def _problem_of(broker: Registration) -> str | None:
    """Say why this version cannot run beside a broker, and what to do."""
    name = f"Broker {broker.node_id} at {broker.host}:{broker.port}"
    if broker.is_unregistered:
        return None
    if not broker.tests_blob_store:
        return (
            f"{name} runs a version of Tidings before {OLDEST_PEER_VERSION}. Stop all such "
            f"brokers, or first upgrade them to {OLDEST_PEER_VERSION} one at a time."
        )
    if broker.newest_level < BASE_LEVEL:
        return (
            f"{name} holds format level {broker.newest_level}, but this version needs level "
            f"{BASE_LEVEL}. Restart all such brokers without --hold-format-level."
        )
    return None
