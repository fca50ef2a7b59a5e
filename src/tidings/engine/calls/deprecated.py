"""The members of `Log` that are public, but that no front end needs.

They let a caller keep a batch from waiting for another's upload, and keep the order across a
client's connections. The write queue does both by itself (B6).
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from typing import TypeVar

from tidings.core.entry import Append
from tidings.engine.calls.base import Calls
from tidings.engine.write.request import Sender, order_key_of
from tidings.engine.write.submitter import Submitter

T = TypeVar("T")


class _UploadKeys(AbstractSet[Hashable]):
    def __init__(self, submitter: Submitter) -> None:
        self._keys = submitter.upload_keys

    @classmethod
    def _from_iterable(cls, keys: Iterable[T]) -> frozenset[T]:
        return frozenset(keys)

    def __contains__(self, key: object) -> bool:
        return key in self._keys()

    def __iter__(self) -> Iterator[Hashable]:
        return iter(self._keys())

    def __len__(self) -> int:
        return len(self._keys())


class Successors:
    """Receives the events of a client's connections."""

    def __init__(self, submitter: Submitter, next_arrival: Callable[[], int]) -> None:
        self._submitter = submitter
        self.next_arrival = next_arrival

    def note_first(self, sender: Hashable, opened: int) -> None:
        """Do nothing: every batch follows the earlier ones of its partition and producer."""

    def note_closed(self, sender: Hashable, wants_responses: Callable[[], bool]) -> None:
        """Drop the waiting batches of a closed connection, if its client will resend them (B7)."""
        if isinstance(sender, Sender) and wants_responses():
            sender.has_left = True
            self._submitter.note_departure()

    def forget(self, sender: Hashable) -> None:
        """Do nothing: the queue keeps nothing for a connection."""


class DeprecatedCalls(Calls):
    """The deprecated members of `Log`."""

    @property
    def successors(self) -> Successors:
        """Deprecated: call `note_departure` instead."""
        return Successors(self._submitter, lambda: self._parts.refused_batches.arrive(0).start)

    @property
    def upload_keys(self) -> AbstractSet[Hashable]:
        """Deprecated. A live view that is empty unless `follows_upload` can be true."""
        return _UploadKeys(self._submitter)

    def follows_upload(self, appends: Sequence[Append], sender: Hashable) -> bool:
        """Deprecated. Whether batches would wait for an earlier upload, whoever sends them."""
        del sender
        return not self._submitter.upload_keys().isdisjoint(map(order_key_of, appends))
