"""A caller's operations on their way to the journal, and the requests that they must follow."""

import asyncio
from collections.abc import Callable, Hashable, Sequence
from itertools import compress

import msgspec

from tidings.core.entry import Append, CommitOffsets, Operation
from tidings.core.results import Result
from tidings.core.space import Space
from tidings.engine.write.sizes import InlineLimits, Sizes, sizes_of
from tidings.errors import TidingsError
from tidings.types import TopicPartition

Outcome = Result | TidingsError
"""An operation's result, or the error of the part of its request that failed."""

OnProgress = Callable[[Sequence[Outcome | None]], None]
"""A callback that receives the outcomes so far, with None for each pending operation. It may run
inside the fold, so it must be fast.
"""


class Sender:
    """A client's connection."""

    __slots__ = ("handed_over", "has_left")

    def __init__(self) -> None:
        self.has_left = False
        """Whether the connection is closed, and its client may resend to another node."""
        self.handed_over: dict[Hashable, Sequence[str]] = {}
        """For the order key of each lingering batch, the nodes that were asked for it (B9)."""


class _Whole:
    """Collects the outcomes of a request that was split."""

    __slots__ = ("first_arrival", "outcomes", "pending_count")

    def __init__(self, arrivals: Sequence[int]) -> None:
        self.first_arrival = arrivals[0]
        self.outcomes: list[Outcome | None] = [None] * len(arrivals)
        self.pending_count = len(arrivals)


class Request(msgspec.Struct, eq=False):
    """The operations from a single caller, or a part of them.

    A request with senders consists of independent batches, and may be split. The operations of any
    other request are applied together.
    """

    operations: list[Operation]
    results: asyncio.Future[list[Outcome]]
    """The future that receives the outcomes of all parts. The caller cancels it on timeout."""
    sizes: Sizes
    needs_blob: bool
    """Whether the request lingers, or fits in an entry only if its data is moved to a blob."""
    arrivals: Sequence[int]
    """The position of each operation among all that have arrived at this node."""
    senders: Sequence[Sender | None]
    """The connection of each batch, or None if the batch must outlive it."""
    deadline_s: float
    """The loop time after which an upload would not finish before the caller's timeout."""
    limits: InlineLimits
    on_progress: OnProgress | None = None
    due_s: float | None = None
    """If the request lingers, the loop time at which its upload should begin (B8)."""
    has_waited: bool = False
    """Whether the request has waited for an upload or another request, or was submitted in vain."""
    space: Space | None = None
    """Replaces what the operations declare."""
    _whole: _Whole | None = None
    _order_keys: list[Hashable] | None = None

    @property
    def lingers(self) -> bool:
        """Whether the request waits to share a blob with later ones (B8)."""
        return self.due_s is not None

    @property
    def order_keys(self) -> list[Hashable]:
        """Requests that share one of these keys take effect in the order of their arrival.

        If the request may be split, each operation has one.
        """
        if self._order_keys is None:
            keys = map(order_key_of, self.operations)
            self._order_keys = [key for key in keys if key is not None]
        return self._order_keys

    def abandoned(self, *, is_late: bool = False) -> Sequence[bool]:
        """Return whether each operation must be dropped (B7), or nothing if none must.

        With `is_late`, the request counts as having waited.
        """
        if self.results.done():
            return [True] * len(self.operations)
        if not (self.has_waited or is_late):
            return ()
        has_left = [sender is not None and sender.has_left for sender in self.senders]
        return has_left if any(has_left) else ()

    def split(self, is_chosen: Sequence[bool]) -> tuple[Request | None, Request | None]:
        """Return a part with the chosen operations and one with the others; None if it is empty."""
        if all(is_chosen):
            return self, None
        if not any(is_chosen):
            return None, self
        assert self.senders, "these operations must be applied together"
        self._whole = self._whole or _Whole(self.arrivals)
        return self._part(is_chosen), self._part([not chosen for chosen in is_chosen])

    def split_by(self, keys: set[Hashable]) -> tuple[Request | None, Request | None]:
        """Return the part that must follow requests with these keys, and the part that need not."""
        own_keys = self.order_keys
        if keys.isdisjoint(own_keys):
            return None, self
        if not self.senders or keys.issuperset(own_keys):
            return self, None
        return self.split([key in keys for key in own_keys])

    def _part(self, is_chosen: Sequence[bool]) -> Request:
        operations = list(compress(self.operations, is_chosen))
        sizes = sizes_of(operations, self.limits.batch_bytes_max)
        is_large = sizes.has_large_batch or sizes.inline > self.limits.entry_bytes_max
        return msgspec.structs.replace(
            self,
            operations=operations,
            sizes=sizes,
            needs_blob=is_large or self.lingers,
            arrivals=list(compress(self.arrivals, is_chosen)),
            senders=list(compress(self.senders, is_chosen)),
            _order_keys=list(compress(self.order_keys, is_chosen)),
        )

    def complete(self, outcomes: Sequence[Outcome]) -> None:
        """Give the caller the outcome of each operation, if it is still waiting."""
        whole = self._whole
        if self.results.done():
            return
        if whole is None:
            self.results.set_result([*outcomes])
            return
        for arrival, outcome in zip(self.arrivals, outcomes, strict=True):
            whole.outcomes[arrival - whole.first_arrival] = outcome
        whole.pending_count -= len(outcomes)
        if not whole.pending_count:
            self.results.set_result([outcome for outcome in whole.outcomes if outcome is not None])
        elif self.on_progress is not None:
            self.on_progress(whole.outcomes)

    def fail(self, error: TidingsError) -> None:
        """Give the caller an error for all operations, if it is still waiting."""
        if self._whole is not None:
            self.complete([error] * len(self.operations))
        elif not self.results.done():
            self.results.set_exception(error)


def batch_key(partition: TopicPartition, producer_id: int | None) -> Hashable:
    """Return the order key of a batch. `producer_id` is None unless the batch is idempotent."""
    return partition, producer_id


def order_key_of(operation: Operation) -> Hashable | None:
    """Return the key of an operation that can be pending together with one that depends on it.

    Producers pipeline their batches and resend them on new connections, and consumers pipeline
    their commits. All other callers wait for a result before they send anything that depends on it.
    A transaction may end while one of its batches is pending, because the fold then refuses that.
    """
    if type(operation) is Append:
        producer = operation.producer
        return batch_key(operation.partition, None if producer is None else producer.producer_id)
    return operation.group if type(operation) is CommitOffsets else None
