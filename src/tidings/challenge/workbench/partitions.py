"""The kinds of network partition, defined by the senders that each node cannot hear.

    halves    a random minority (or half) and the rest cannot hear each other
    bridge    two halves cannot hear each other, but one node is connected to both
    one       one node is cut off from all others
    third     fewer than a third of the nodes and the rest cannot hear each other
    one-way   some nodes can send to the others, but cannot hear them
    ring      each node hears a different majority

Partitions separate only nodes, never services or clients.

Source: jepsen.nemesis, for all but one-way. Maelstrom chooses among halves, one, third and ring.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

from tidings.challenge.workbench.settings import PartitionKind

BlockedSenders = dict[str, list[str]]
"""For each receiver, the senders whose messages it drops."""


def split(one_side: Sequence[str], other_side: Sequence[str]) -> BlockedSenders:
    """Separate two groups of nodes."""
    return {
        **{node: list(other_side) for node in one_side},
        **{node: list(one_side) for node in other_side},
    }


def isolate_one(nodes: Sequence[str], rng: Random) -> BlockedSenders:
    """Separate one node from all others."""
    isolated, *others = rng.sample(nodes, len(nodes))
    return split([isolated], others)


def halve(nodes: Sequence[str], rng: Random) -> BlockedSenders:
    """Separate a random minority (or half) from the rest."""
    shuffled = rng.sample(nodes, len(nodes))
    middle = len(nodes) // 2
    return split(shuffled[:middle], shuffled[middle:])


def cut_off_third(nodes: Sequence[str], rng: Random) -> BlockedSenders:
    """Separate a random group from the rest: as many nodes as possible, but under a third."""
    shuffled = rng.sample(nodes, len(nodes))
    count = (len(nodes) - 1) // 3
    return split(shuffled[:count], shuffled[count:])


def bridge(nodes: Sequence[str], rng: Random) -> BlockedSenders:
    """Separate two groups, except for one node that hears both. Needs at least three nodes."""
    between, *others = rng.sample(nodes, len(nodes))
    middle = len(others) // 2
    return {between: [], **split(others[:middle], others[middle:])}


def deafen(nodes: Sequence[str], rng: Random) -> BlockedSenders:
    """Make up to half of the nodes drop messages from the others, but not vice versa."""
    shuffled = rng.sample(nodes, len(nodes))
    count = rng.randint(1, max(1, len(nodes) // 2))
    deaf, senders = shuffled[:count], shuffled[count:]
    return {**{node: list(senders) for node in deaf}, **{node: [] for node in senders}}


def ring_of_majorities(nodes: Sequence[str], rng: Random) -> BlockedSenders:
    """Make each node hear a different majority."""
    shuffled = rng.sample(nodes, len(nodes))
    size = len(nodes) // 2 + 1
    blocked: BlockedSenders = {}
    for start in range(len(shuffled)):
        rotated = shuffled[start:] + shuffled[:start]
        visible, center = rotated[:size], rotated[size // 2]
        blocked[center] = [node for node in nodes if node not in visible]
    return blocked


PARTITIONS: Final[dict[PartitionKind, Callable[[Sequence[str], Random], BlockedSenders]]] = {
    PartitionKind.HALVES: halve,
    PartitionKind.BRIDGE: bridge,
    PartitionKind.ONE: isolate_one,
    PartitionKind.THIRD: cut_off_third,
    PartitionKind.ONE_WAY: deafen,
    PartitionKind.RING: ring_of_majorities,
}

NODES_MIN: Final = {PartitionKind.BRIDGE: 3, PartitionKind.RING: 3, PartitionKind.THIRD: 4}
"""The minimum cluster size at which each kind of partition has an effect. Other kinds need two."""
