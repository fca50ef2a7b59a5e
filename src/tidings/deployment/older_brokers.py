"""Keeps a process away from a cluster in which brokers of an unsupported version are running."""

import asyncio

from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.proof import BUSY_POLL_INTERVAL_S, POLL_INTERVAL_S, SILENCE_S
from tidings.deployment.registrations import CELL, Release, decode_brokers
from tidings.errors import InvalidRequest
from tidings.ports import OrderStore

OLDEST_PEER_RELEASE: Release = (0, 7)
"""The oldest release whose brokers may run beside this one."""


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
        older = {
            liveness.judge(broker.node_id, SILENCE_S): broker
            for broker in brokers
            if broker.release < OLDEST_PEER_RELEASE and not broker.is_unregistered
        }
        if running := older.get(Life.ALIVE):
            version = "{}.{}.0".format(*OLDEST_PEER_RELEASE)
            raise InvalidRequest(
                f"Broker {running.node_id} at {running.host}:{running.port} runs a version of "
                f"Tidings before {version}. Stop all such brokers, or first upgrade them to "
                f"{version} one at a time."
            )
        if Life.UNKNOWN not in older:
            return
        await asyncio.sleep(BUSY_POLL_INTERVAL_S)
