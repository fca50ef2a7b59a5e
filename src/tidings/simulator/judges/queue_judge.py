"""Invariants of a share group, as its members see it.

Y6  a record that was certainly accepted is not delivered to later requests;
Y7  a record appears at most once in a response;
Y8  in the end each record was accepted, rejected, or delivered as often as the group allows;
Y9  a member cannot accept a record after its acquisition lock has expired;
Y10  with a dead-letter topic, each record ends accepted or with exactly one letter.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from tidings.core.sharing import Acquired
from tidings.simulator.trace import Trace

QueuePosition = tuple[int, int]
"""Partition and offset."""


class QueueJudge:
    """Checks the responses that members receive."""

    def __init__(self, trace: Trace, deliveries_max: int) -> None:
        """`deliveries_max` is the group's delivery count limit."""
        self._trace = trace
        self._deliveries_max = deliveries_max
        # For each accepted record, how many were accepted before it.
        self._accepted: dict[QueuePosition, int] = {}
        # How many acknowledgements may have accepted each record, not counting definite rejections.
        self._tried: Counter[QueuePosition] = Counter()
        # For each partition, how many lost responses may have contained its records.
        self._lost: Counter[int] = Counter()
        # For each record: the highest delivery count that a member saw, and the number of lost
        # responses at that time.
        self._delivered: dict[QueuePosition, tuple[int, int]] = {}
        # The records that a member has tried to reject.
        self._rejected: set[QueuePosition] = set()

    @property
    def accepted_count(self) -> int:
        """How many records were certainly accepted."""
        return len(self._accepted)

    def handed(
        self, member: str, partition: int, ranges: Sequence[Acquired], before: int
    ) -> list[int]:
        """Check the records in a response. `before` is `accepted_count` at request time."""
        offsets: list[int] = []
        for acquired in ranges:
            span = range(acquired.first, acquired.last + 1)
            offsets += span
            for offset in span:
                count, _ = self._delivered.get((partition, offset), (0, 0))
                seen = max(count, acquired.delivery_count), self._lost[partition]
                self._delivered[partition, offset] = seen
        self._trace.count("handed out")
        self._trace.add(member, "gets", f"partition {partition}: {offsets}")
        assert len(dict.fromkeys(offsets)) == len(offsets), f"Y7: {offsets} in one response"
        for offset in offsets:
            number = self._accepted.get((partition, offset), before)
            assert number >= before, (
                f"Y6: {member} got {offset} of partition {partition}, which was accepted"
            )
        return offsets

    def lost_response(self, partitions: Iterable[int]) -> None:
        """Record a lost response that may have contained records of these partitions."""
        self._lost.update(list(partitions))

    def tries(self, partition: int, offsets: Iterable[int]) -> None:
        """Record that a member is about to accept records."""
        self._tried.update((partition, offset) for offset in offsets)

    def rejects(self, partition: int, offsets: Iterable[int]) -> None:
        """Record that a member is about to reject records."""
        self._rejected.update((partition, offset) for offset in offsets)

    def refused(self, partition: int, offsets: Iterable[int]) -> None:
        """Record that an attempt to accept records certainly had no effect."""
        self._tried.subtract((partition, offset) for offset in offsets)

    def accepted(
        self, member: str, partition: int, offsets: Sequence[int], *, is_late: bool = False
    ) -> None:
        """Record accepted records. `is_late` means that their locks had certainly expired."""
        self._trace.count("accepted")
        self._trace.add(member, "accepts", f"partition {partition}: {offsets}")
        for offset in offsets:
            record = partition, offset
            # This attempt counts as one.
            is_done = (
                record in self._accepted or self._tried[record] > 1 or self._is_given_up(record)
            )
            assert is_done or not is_late, (
                f"Y9: {member} accepted {offset} of partition {partition} after its lock had ended"
            )
            self._accepted.setdefault(record, len(self._accepted))

    def _is_given_up(self, record: QueuePosition) -> bool:
        """Whether a record may have been rejected, or have reached the delivery count limit."""
        if record in self._rejected:
            return True
        partition, _ = record
        count, lost = self._delivered.get(record, (0, 0))
        return count + self._lost[partition] - lost >= self._deliveries_max

    def check_end(self, ends: Mapping[str, int]) -> None:
        """Check all records below these end offsets, once the group has finished (Y8)."""
        for partition, end in ends.items():
            missing = [
                offset
                for offset in range(end)
                if not self._tried[int(partition), offset]
                and not self._is_given_up((int(partition), offset))
            ]
            assert not missing, f"Y8: nobody accepted {missing} of partition {partition}"

    def check_letters(self, ends: Mapping[str, int], letters: Iterable[QueuePosition]) -> None:
        """Check the records that the dead letters name, once the group has finished (Y10)."""
        counts = Counter(letters)
        for record, count in counts.items():
            self._trace.count("dead letter")
            assert count == 1, f"Y10: {record} has {count} letters"
            assert self._is_given_up(record), f"Y10: {record} has a letter, but has not failed"
        records = ((int(name), offset) for name, end in ends.items() for offset in range(end))
        lost = [record for record in records if not (counts[record] or self._tried[record])]
        assert not lost, f"Y10: {lost} were not accepted, and have no letter"
