"""The assignor of streams groups (KIP-1071).

It is deterministic: the result depends only on the arguments and their order.

An *active* task does the work. Its *standbys*, in other processes, replicate its state to take over
quickly. Members of one process share a state directory, so a process has a task at most once.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import IntEnum
from heapq import heapify, heappop, heappush
from typing import NamedTuple


class Role(IntEnum):
    """Whether a member runs a task or only copies its state."""

    ACTIVE = 0
    STANDBY = 1


class Task(NamedTuple):
    """A task in one of its roles."""

    role: Role
    subtopology_id: str
    partition: int


type Tasks = dict[Task, None]
"""An ordered set of tasks."""

type _Place = tuple[int, str]
"""A task without its role. Sorting by partition first means that any prefix of a member's tasks
covers all subtopologies.
"""

type _Holders = dict[Role, dict[_Place, list[int]]]
"""The indexes of the workers that last had each task, by role."""


class TaskOwner(NamedTuple):
    """A member as the assignor sees it."""

    process_id: str
    before: Collection[Task]
    """The member's previous assignment."""


def assign_tasks(
    workers: Sequence[TaskOwner],
    task_counts: Mapping[str, int],
    stateful: Collection[str],
    standby_count: int,
) -> list[Tasks]:
    """Spread active tasks evenly, and move as few as possible.

    Tasks of the `stateful` subtopologies get `standby_count` standbys, if there are enough
    processes.
    """
    assignments: list[Tasks] = [{} for _ in workers]
    places = sorted(
        (partition, name) for name, count in task_counts.items() for partition in range(count)
    )
    holders = _holders(workers)
    active = _assign_active(len(workers), places, holders)
    for (partition, name), index in active.items():
        assignments[index][Task(Role.ACTIVE, name, partition)] = None
    if standby_count:
        kept = [place for place in places if place[1] in stateful]
        for (partition, name), index in _standbys(workers, kept, active, holders, standby_count):
            assignments[index][Task(Role.STANDBY, name, partition)] = None
    return assignments


def _assign_active(
    worker_count: int, places: Sequence[_Place], holders: _Holders
) -> dict[_Place, int]:
    """Assign each active task to a worker."""
    size, longer = divmod(len(places), worker_count)
    sizes = [0] * worker_count
    found: dict[_Place, int] = {}

    def give(place: _Place, candidates: Sequence[int]) -> None:
        nonlocal longer
        for at in candidates:
            if sizes[at] < size or (sizes[at] == size and longer):
                longer -= sizes[at] == size
                sizes[at] += 1
                found[place] = at
                return

    # Prefer the previous owner, then its standbys.
    for role in Role:
        for place in places:
            if place not in found:
                give(place, holders[role].get(place, ()))
    fewest = [(count, at) for at, count in enumerate(sizes)]
    heapify(fewest)
    # By subtopology, so that all members get tasks of each.
    for place in sorted(places, key=lambda place: (place[1], place[0])):
        if place not in found:
            count, at = heappop(fewest)
            found[place] = at
            heappush(fewest, (count + 1, at))
    return found


def _holders(workers: Sequence[TaskOwner]) -> _Holders:
    holders: _Holders = {role: {} for role in Role}
    for index, worker in enumerate(workers):
        for role, name, partition in worker.before:
            holders[role].setdefault((partition, name), []).append(index)
    return holders


def _standbys(
    workers: Sequence[TaskOwner],
    places: Sequence[_Place],
    active: Mapping[_Place, int],
    holders: _Holders,
    standby_count: int,
) -> list[tuple[_Place, int]]:
    """Place the standbys: first on workers that have the state, then on the least loaded."""
    sizes = [0] * len(workers)
    for at in active.values():
        sizes[at] += 1
    total = len(active) + len(places) * standby_count
    size_max = -(-total // len(workers))
    used = {place: {workers[active[place]].process_id: None} for place in places}
    found: list[tuple[_Place, int]] = []

    def give(place: _Place, at: int) -> None:
        used[place][workers[at].process_id] = None
        sizes[at] += 1
        found.append((place, at))

    for role in (Role.STANDBY, Role.ACTIVE):
        for place in places:
            for at in holders[role].get(place, ()):
                is_wanted = len(used[place]) <= standby_count and sizes[at] < size_max
                if is_wanted and workers[at].process_id not in used[place]:
                    give(place, at)
    fewest = [(count, at) for at, count in enumerate(sizes)]
    heapify(fewest)
    process_count = len(dict.fromkeys(worker.process_id for worker in workers))
    for place in places:
        passed = []
        while len(used[place]) <= standby_count and len(used[place]) < process_count:
            count, at = heappop(fewest)
            if workers[at].process_id in used[place]:
                passed.append((count, at))
                continue
            give(place, at)
            passed.append((count + 1, at))
        for each in passed:
            heappush(fewest, each)
    return found
