"""The broker-side assignors of consumer and share groups (KIP-848, KIP-932).

They are deterministic: the result depends only on the arguments and their order.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from heapq import heapify, heapreplace
from typing import NamedTuple

type TopicIdPartition = tuple[bytes, int]
"""A topic id and a partition number."""

type Assignment = dict[TopicIdPartition, None]
"""An ordered set of partitions."""

ROUNDS_MAX = 16
"""The maximum number of balancing rounds in `uniform` when subscriptions differ."""


class Subscriber(NamedTuple):
    """A member as assignors see it."""

    member_id: str
    instance_id: str | None
    topics: Mapping[bytes, int]
    """The partition count of each subscribed topic."""
    before: Collection[TopicIdPartition]
    """The member's previous assignment."""


def range_(subscribers: Sequence[Subscriber]) -> list[Assignment]:
    """Give each member a range of consecutive partitions of each topic.

    Members with the same subscription get the same partition numbers of co-partitioned topics,
    which joins require. Static members are sorted first, so that their ranges stay stable.
    """
    assignments: list[Assignment] = [{} for _ in subscribers]
    order = sorted(
        range(len(subscribers)),
        key=lambda at: (
            subscribers[at].instance_id is None,
            subscribers[at].instance_id or subscribers[at].member_id,
        ),
    )
    for topic_id, count in _topics(subscribers):
        readers = [at for at in order if topic_id in subscribers[at].topics]
        size, longer = divmod(count, len(readers))
        first = 0
        for number, at in enumerate(readers):
            end = first + (size + 1 if number < longer else size)
            assignments[at].update({(topic_id, partition): None for partition in range(first, end)})
            first = end
    return assignments


def uniform(subscribers: Sequence[Subscriber]) -> list[Assignment]:
    """Spread partitions evenly, and move as few as possible."""
    if all(subscriber.topics == subscribers[0].topics for subscriber in subscribers):
        return _uniform_homogeneous(subscribers)
    return _uniform_heterogeneous(subscribers)


def _uniform_homogeneous(subscribers: Sequence[Subscriber]) -> list[Assignment]:
    """Assign to members that all subscribe to the same topics."""
    partitions = dict.fromkeys(_partitions(subscribers))
    size, longer = divmod(len(partitions), len(subscribers))
    assignments: list[Assignment] = []
    for subscriber in subscribers:
        previous = [name for name in subscriber.before if name in partitions]
        has_one_more = len(previous) > size and longer > 0
        if has_one_more:
            longer -= 1
        kept = dict.fromkeys(previous[: size + 1 if has_one_more else size])
        for name in kept:
            del partitions[name]
        assignments.append(kept)
    free = iter(partitions)
    for assignment in assignments:
        while len(assignment) < size:
            assignment[next(free)] = None
    # The remaining partitions go to members that have no extra one yet.
    for assignment, name in zip(
        [short for short in assignments if len(short) == size], free, strict=False
    ):
        assignment[name] = None
    return assignments


def _uniform_heterogeneous(subscribers: Sequence[Subscriber]) -> list[Assignment]:
    """Assign to members with different subscriptions, starting with the least subscribed topics."""
    owners: dict[TopicIdPartition, int] = {}
    for index, subscriber in enumerate(subscribers):
        for topic_id, partition in subscriber.before:
            if partition < subscriber.topics.get(topic_id, 0):
                owners.setdefault((topic_id, partition), index)
    sizes = [0] * len(subscribers)
    for index in owners.values():
        sizes[index] += 1
    readers = {
        topic_id: [
            index for index, subscriber in enumerate(subscribers) if topic_id in subscriber.topics
        ]
        for topic_id, _ in _topics(subscribers)
    }
    topics = sorted(_topics(subscribers), key=lambda topic: (len(readers[topic[0]]), topic[0]))
    for _ in range(ROUNDS_MAX):
        if not sum([_place(topic, readers[topic[0]], owners, sizes) for topic in topics]):
            break
    assignments: list[Assignment] = [{} for _ in subscribers]
    for name in _partitions(subscribers):
        assignments[owners[name]][name] = None
    return assignments


def _place(
    topic: tuple[bytes, int],
    readers: Sequence[int],
    owners: dict[TopicIdPartition, int],
    sizes: list[int],
) -> int:
    """Move unowned partitions, and those of overloaded members, to the least loaded members.

    Return the number of moves.
    """
    topic_id, count = topic
    # A member that loses a partition keeps its old count in the heap, so it is picked too late.
    fewest = [(sizes[index], index) for index in readers]
    heapify(fewest)
    moved = 0
    for partition in range(count):
        size, index = fewest[0]
        owner = owners.get((topic_id, partition))
        if owner is not None:
            if sizes[owner] - size < 2:
                continue
            sizes[owner] -= 1
        sizes[index] += 1
        heapreplace(fewest, (sizes[index], index))
        owners[topic_id, partition] = index
        moved += 1
    return moved


def _topics(subscribers: Sequence[Subscriber]) -> list[tuple[bytes, int]]:
    """Return all subscribed topics with their partition counts, by id."""
    return sorted(
        {
            key: count for subscriber in subscribers for key, count in subscriber.topics.items()
        }.items()
    )


def _partitions(subscribers: Sequence[Subscriber]) -> Iterator[TopicIdPartition]:
    for topic_id, count in _topics(subscribers):
        for partition in range(count):
            yield topic_id, partition


def simple(subscribers: Sequence[Subscriber]) -> list[Assignment]:
    """Give each member at least one partition, and each partition to at least one member.

    For share groups (KIP-932), where moving a partition interrupts no member.
    """
    assignments: list[Assignment] = [{} for _ in subscribers]
    for subscription in _by_subscription(subscribers):
        partitions = list(_partitions([subscribers[index] for index in subscription]))
        for number in range(max(len(partitions), len(subscription)) if partitions else 0):
            name = partitions[number % len(partitions)]
            assignments[subscription[number % len(subscription)]][name] = None
    return assignments


def everything(subscribers: Sequence[Subscriber]) -> list[Assignment]:
    """Give each member all partitions of its topics, so that any idle member gets the next job."""
    return [dict.fromkeys(_partitions([subscriber])) for subscriber in subscribers]


def _by_subscription(subscribers: Sequence[Subscriber]) -> list[list[int]]:
    """Group the indexes of members by their subscription."""
    alike: dict[tuple[bytes, ...], list[int]] = {}
    for index, subscriber in enumerate(subscribers):
        alike.setdefault(tuple(sorted(subscriber.topics)), []).append(index)
    return list(alike.values())


ASSIGNORS: dict[str, Callable[[Sequence[Subscriber]], list[Assignment]]] = {
    "uniform": uniform,
    "range": range_,
}
"""Assignors by name. The first is the default."""


def choose_assignor(preferences: Iterable[str | None]) -> str:
    """Return the assignor that most members request, or the default."""
    counts = Counter(name for name in preferences if name)
    return max(counts, key=lambda name: counts[name], default=next(iter(ASSIGNORS)))
