"""The nemesis of a simulated run, which injects lasting faults at random intervals."""

import asyncio
from collections.abc import Callable
from random import Random
from typing import Any

from tidings.simulator.brokers.cluster_world import ClusterWorld, SimBroker
from tidings.simulator.nodes.node_world import EngineNode, NodeWorld
from tidings.simulator.world import Repair, SimNode, World, between

HOUR_MS = 3_600_000

AnyWorld = World[Any]


async def inject_faults(world: AnyWorld, trouble: str, interval_s: float) -> None:
    """Begin and end one kind of fault repeatedly, until cancelled."""
    rng = Random(f"{world.plan.seed}/{trouble}")
    while True:
        await asyncio.sleep(rng.uniform(0, 2 * interval_s))
        node = rng.choice(world.nodes)
        world.trace.count(trouble)
        world.trace.add(node.node_id, trouble, "begins")
        repair = _TROUBLES[trouble](world, node, rng)
        await asyncio.sleep(rng.uniform(0, 2 * world.plan.trouble_s))
        world.trace.add(node.node_id, trouble, "ends")
        repair()


def _nothing() -> None:
    """Do nothing: the repair for a fault that ends by itself or whose node was already down."""


# The network --------------------------------------------------------------------------------------


def _halves(world: AnyWorld, _node: SimNode, rng: Random) -> Repair:
    names = rng.sample(world.node_ids, len(world.nodes))
    middle = len(names) // 2
    return world.cut(between(names[:middle], names[middle:]))


def _bridge(world: AnyWorld, _node: SimNode, rng: Random) -> Repair:
    _, *names = rng.sample(world.node_ids, len(world.nodes))
    middle = len(names) // 2
    return world.cut(between(names[:middle], names[middle:]))


def _alone(world: AnyWorld, node: SimNode, _rng: Random) -> Repair:
    return world.cut(between([node.node_id], world.others(node)))


def _one_way(world: AnyWorld, node: SimNode, rng: Random) -> Repair:
    pairs = [(node.node_id, name) for name in world.others(node)]
    return world.cut(pairs if rng.random() < 0.5 else [(b, a) for a, b in pairs])


def _unreachable(world: ClusterWorld, broker: SimBroker, _rng: Random) -> Repair:
    return world.cut(between([broker.node_id], world.client_hosts))


# Processes ----------------------------------------------------------------------------------------


def _crash(world: AnyWorld, node: SimNode, _rng: Random) -> Repair:
    world.crash(node)
    return lambda: world.start(node)


def _crash_all(world: AnyWorld, _node: SimNode, _rng: Random) -> Repair:
    for node in world.nodes:
        world.crash(node)
    return world.start_all


def _zone_crash(world: ClusterWorld, broker: SimBroker, _rng: Random) -> Repair:
    brokers = [other for other in world.nodes if world.zone_of(other) == world.zone_of(broker)]
    for other in brokers:
        world.vanish(other)

    def repair() -> None:
        for other in brokers:
            world.start(other)

    return repair


def _vanish(world: ClusterWorld, broker: SimBroker, _rng: Random) -> Repair:
    world.vanish(broker)
    return lambda: world.start(broker)


def _end(_world: ClusterWorld, broker: SimBroker, _rng: Random) -> Repair:
    if broker.life is not None:
        broker.life.shutdown_requested.set()
    # The broker is restarted automatically.
    return _nothing


def _pause(_world: AnyWorld, node: SimNode, _rng: Random) -> Repair:
    life = node.life
    if life is None:
        return _nothing
    life.pause()
    return life.resume


def _clock_jump(_world: AnyWorld, node: SimNode, rng: Random) -> Repair:
    node.clock.ahead_ms = rng.randint(-HOUR_MS, HOUR_MS)

    def repair() -> None:
        node.clock.ahead_ms = 0

    return repair


def _forgotten(world: NodeWorld, node: EngineNode, _rng: Random) -> Repair:
    others = [other for other in world.nodes if other is not node]
    for other in others:
        other.forget(node.node_id)

    def repair() -> None:
        for other in others:
            other.meet(world.node_ids)

    return repair


# Stores -------------------------------------------------------------------------------------------


def _store_away(_world: AnyWorld, node: SimNode, _rng: Random) -> Repair:
    life = node.life
    if life is None:
        return _nothing
    life.is_cut_off = True
    return life.reach_stores


def _store_dying(world: AnyWorld, node: SimNode, rng: Random) -> Repair:
    nodes: list[SimNode] = rng.choice((world.nodes, [node]))
    lives = [target.life for target in nodes if target.life is not None]
    refused_from_s = asyncio.get_running_loop().time() + rng.uniform(0, world.plan.trouble_s)
    gets_out = rng.random() < 0.5
    for life in lives:
        life.hears_nothing = gets_out
        life.is_connecting = not gets_out
        life.refused_from_s = refused_from_s

    def repair() -> None:
        for life in lives:
            life.reach_stores()

    return repair


def _store_slow(world: AnyWorld, _node: SimNode, _rng: Random) -> Repair:
    world.fault_model.is_slow = True

    def repair() -> None:
        world.fault_model.is_slow = False

    return repair


def _store_full(world: AnyWorld, _node: SimNode, rng: Random) -> Repair:
    order, blobs = rng.choice(((True, False), (False, True), (True, True)))
    world.storage.fill_up(order=order, blobs=blobs)
    return lambda: world.storage.fill_up(order=False, blobs=False)


def _unheard(world: ClusterWorld, broker: SimBroker, _rng: Random) -> Repair:
    life, unheard = broker.life, world.watches.unheard
    if life is None:
        return _nothing
    unheard[life.process] = None

    def repair() -> None:
        unheard.pop(life.process, None)

    return repair


def _watch_gap(world: ClusterWorld, broker: SimBroker, _rng: Random) -> Repair:
    life = broker.life
    if life is None:
        return _nothing
    world.watches.blind(life.process)
    return lambda: world.watches.restart(life.process)


_TROUBLES: dict[str, Callable[[Any, Any, Random], Repair]] = {
    "halves": _halves,
    "one-way": _one_way,
    "bridge": _bridge,
    "alone": _alone,
    "unreachable": _unreachable,
    "crash": _crash,
    "crash-all": _crash_all,
    "zone-crash": _zone_crash,
    "vanish": _vanish,
    "end": _end,
    "pause": _pause,
    "clock-jump": _clock_jump,
    "forgotten": _forgotten,
    "store-away": _store_away,
    "store-slow": _store_slow,
    "store-dying": _store_dying,
    "store-full": _store_full,
    "unheard": _unheard,
    "watch-gap": _watch_gap,
}
"""The injector of each fault that `plan` and `cluster_plan` describe. An injector takes the world,
a node and a random generator.
"""
