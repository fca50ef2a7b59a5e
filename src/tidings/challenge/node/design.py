"""What a design of challenge 5b is, and what it may use.

A key of the kafka workload is a partition here, and its `msg` is a record's value. Only this
interface knows both vocabularies.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol, runtime_checkable

from tidings.types import Json

Body = dict[str, Json]
"""The `body` of a Maelstrom message."""

Polled = dict[str, list[tuple[int, Json]]]
"""What a poll returns: for each key its (offset, message) pairs, ascending, without a gap."""


class Network(Protocol):
    """How a design reaches the other nodes and the services."""

    node_id: str
    node_ids: Sequence[str]
    """Every node of the cluster, this one included."""

    async def call(self, destination: str, body: Body, *, timeout_s: float) -> Body:
        """Send a request to a node or service and return the body of its reply.

        Raises:
            CallFailed: The reply was an error; carries Maelstrom's code and text.
            Indeterminate: No reply came within `timeout_s` seconds.
        """

    def send(self, destination: str, body: Body) -> None:
        """Send a message that expects no reply. It may be lost."""


class Design(Protocol):
    """One way to build the log on lin-kv and seq-kv.

    The four requests may run concurrently and may raise any `TidingsError`; the node turns it into
    the protocol's error, which is definite only if that kind of error is.
    """

    async def run(self) -> None:
        """Do the design's background work until cancelled. Started once, after `init`."""

    async def send(self, key: str, message: Json) -> int:
        """Append `message` to `key`; return its offset once it is durable in the services."""

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        """Return records of each key from the given offset on; keys without any may be left out."""

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        """Store the highest processed offset of each key. A committed offset never moves back."""

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        """Return the committed offset of each key that has one."""

    def handle_message(self, source: str, body: Body) -> None:
        """Handle a message from another node that is no reply (gossip)."""


@runtime_checkable
class Transactional(Protocol):
    """A design that also has transactions."""

    async def transact(
        self, sends: Sequence[tuple[str, Json]], poll_count: int, offsets: Mapping[str, int]
    ) -> tuple[list[int], list[Polled]]:
        """Poll from the offsets on, then append each (key, message) and commit what was polled.

        Appends and commits take effect together or not at all. Each poll continues where the one
        before it ended; none returns what this transaction sends. Return the offset of each send,
        and what each poll returned.
        """
