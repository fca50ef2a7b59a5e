"""The requests in one submission, and the operations that are left out of it.

A late submission loses the operations that nobody waits for (U5). It keeps its number, so the fold
applies only one of its versions, and the other callers need not wait for a new submission. Each
version is shorter than the one before, so the number of results tells which version was applied.
"""

from collections.abc import Hashable

from tidings.core.entry import Append, Operation, ProducerStamp
from tidings.core.producers import is_later
from tidings.core.results import Result
from tidings.engine.write.refused_batches import ABANDONED, HELD_BACK, RefusedBatches
from tidings.engine.write.request import Outcome, Request, order_key_of
from tidings.errors import Unavailable


class Contents:
    """Maps requests to the operations of a submission, and the results back to the requests."""

    __slots__ = ("_omitted", "_operations", "_refused_batches", "_requests")

    def __init__(
        self, requests: list[Request], operations: list[Operation], refused_batches: RefusedBatches
    ) -> None:
        """`operations` are those of all requests, with their references to a blob."""
        self._requests = requests
        self._operations = operations
        self._refused_batches = refused_batches
        # The outcomes of the operations that are left out, by position, in the order of omission.
        self._omitted: dict[int, Outcome] = {}
        for position in refused_batches.hold_back(requests, operations):
            self._omitted[position] = HELD_BACK

    def operations(self) -> list[Operation]:
        """Return the latest version. After `hand_over`, return the version that was applied."""
        if not self._omitted:
            return self._operations
        numbered = enumerate(self._operations)
        return [operation for position, operation in numbered if position not in self._omitted]

    def wanted(self) -> list[Operation]:
        """Leave out the abandoned operations (B7), and return the others.

        Idempotent batches behind an abandoned one are held back (R5). If that would refuse a resend
        or divide an atomic request, nothing is returned, so that a new submission is formed.
        """
        omitted = dict(self._omitted)
        dropped: dict[Hashable, ProducerStamp] = {}
        position = -1
        for request in self._requests:
            is_abandoned = request.abandoned(is_late=True)
            for index, operation in enumerate(request.operations):
                if (position := position + 1) in omitted:
                    continue
                stamp = operation.producer if type(operation) is Append else None
                if is_abandoned and is_abandoned[index]:
                    omitted[position] = Unavailable(ABANDONED)
                    if stamp is not None:
                        dropped[order_key_of(operation)] = stamp
                elif stamp is not None and (earlier := dropped.get(order_key_of(operation))):
                    if not (request.senders and _continues(stamp, earlier)):
                        return []
                    omitted[position] = HELD_BACK
        self._omitted = omitted
        return self.operations()

    def hand_over(self, results: list[Result]) -> None:
        """Give each caller its outcomes. `results` are those of any version."""
        omitted = self._omitted
        if omitted:
            while len(omitted) + len(results) > len(self._operations):
                omitted.popitem()
            results = list(results)
            for position in sorted(omitted):
                results.insert(position, HELD_BACK)
        outcomes: list[Outcome] = [*self._refused_batches.review(self._requests, results)]
        for position, outcome in omitted.items():
            outcomes[position] = outcome
        start = 0
        for request in self._requests:
            end = start + len(request.operations)
            request.complete(outcomes[start:end])
            start = end


def _continues(stamp: ProducerStamp, earlier: ProducerStamp) -> bool:
    return stamp.epoch == earlier.epoch and is_later(stamp.base_sequence, earlier.base_sequence)
