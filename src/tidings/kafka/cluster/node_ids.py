"""Registers a starting broker under a node id that no live broker has."""

import asyncio
from collections.abc import Sequence

import msgspec

from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.registrations import Registration, registered, update_brokers
from tidings.errors import Fenced, InvalidRequest
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.ports import OrderStore

FIRST_NODE_ID = 1
"""The lowest node id that is chosen automatically."""


async def register(
    order: OrderStore, own: Registration, *, node_id: int | None, settings: PresenceSettings
) -> Registration:
    """Register with the requested node id, or any free id, and return the updated registration.

    A broker that restarts at the same address gets its previous node id at once. An id that is
    registered at another address is free after one session timeout without a heartbeat.

    Raises:
        InvalidRequest: Another live broker has the requested node id.
        Unavailable: The order store did not respond, or there are too many brokers.
        Corrupt: The cell's contents are invalid.
    """
    loop = asyncio.get_running_loop()
    liveness = Liveness(loop.time(), settings.gap_s_max)
    is_first_read = True

    def take_node_id(brokers: Sequence[Registration]) -> Sequence[Registration]:
        nonlocal is_first_read
        wanted_id = _free_node_id(brokers, own) if node_id is None else node_id
        liveness.note(brokers, loop.time())
        if is_first_read:
            # The holder is presumably this broker's former run.
            liveness.note_ended(wanted_id)
            is_first_read = False
        holder = next((broker for broker in brokers if broker.node_id == wanted_id), None)
        if holder is not None and not holder.is_unregistered and holder.address != own.address:
            life = liveness.judge(wanted_id, settings.session_s)
            if life is Life.ALIVE:
                raise InvalidRequest(
                    f"The broker at {holder.host}:{holder.port} is already running with node id "
                    f"{wanted_id}. Choose another with --node-id, or omit the option."
                )
            if life is Life.UNKNOWN:
                return brokers
        return registered(brokers, msgspec.structs.replace(own, node_id=wanted_id))

    while True:
        for broker in await update_brokers(order, take_node_id):
            if broker.incarnation == own.incarnation:
                return broker
        await asyncio.sleep(settings.beat_interval_s / 2)


def _free_node_id(brokers: Sequence[Registration], own: Registration) -> int:
    for broker in brokers:
        if broker.address == own.address:
            return broker.node_id
    used_ids = [broker.node_id for broker in brokers]
    return next(
        node_id
        for node_id in range(FIRST_NODE_ID, FIRST_NODE_ID + len(used_ids) + 1)
        if node_id not in used_ids
    )


def check_node_id(own: Registration, brokers: Sequence[Registration]) -> None:
    """Raise `Fenced` if another broker has taken the node id of a running broker."""
    for broker in brokers:
        if broker.node_id != own.node_id or broker.incarnation == own.incarnation:
            continue
        if broker.is_unregistered:
            # This broker was unregistered prematurely: it was only silent, not dead.
            continue
        if broker.address == own.address:
            raise Fenced(
                f"another broker has the same address, {broker.host}:{broker.port}, and has"
                " taken the node id of this one. Give each broker a different address with"
                " --host or --advertise"
            )
        raise Fenced(
            f"the broker at {broker.host}:{broker.port} has taken node id {broker.node_id}."
            " Give each broker a different --node-id, or omit the option"
        )
