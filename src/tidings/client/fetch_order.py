"""Orders the partitions of Fetch requests, so that none of them starves.

A broker fills its response in the order of the request (KIP-74). So the partition that has waited
longest for records must come first.
"""

from collections import OrderedDict
from collections.abc import Iterable
from itertools import count

from tidings.types import TopicPartition

PARTITIONS_MAX = 100_000
"""The maximum number of remembered partitions. A forgotten partition has waited longest."""


class FetchOrder:
    """Remembers the order in which partitions last returned records."""

    def __init__(self) -> None:
        self._turns: OrderedDict[TopicPartition, int] = OrderedDict()
        self._counter = count(1)

    def sorted(self, names: Iterable[TopicPartition]) -> list[TopicPartition]:
        """Return the partitions in the order for the next request."""
        return sorted(names, key=lambda name: self._turns.get(name, 0))

    def move_to_end(self, names: Iterable[TopicPartition]) -> None:
        """Note that these partitions have returned records."""
        for name in names:
            self._turns[name] = next(self._counter)
            self._turns.move_to_end(name)
            if len(self._turns) > PARTITIONS_MAX:
                self._turns.popitem(last=False)
