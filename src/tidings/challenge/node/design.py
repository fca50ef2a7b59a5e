"""The interface of a design, and of the network that it uses.

A key of the kafka workload is a partition in Tidings, and a `msg` is a record's value. Only this
interface knows both vocabularies.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol, runtime_checkable

from tidings.types import Json

Body = dict[str, Json]
"""The `body` of a Maelstrom message."""

Polled = dict[str, list[tuple[int, Json]]]
"""The result of a poll: each key's (offset, message) pairs, ascending and without gaps."""


class Network(Protocol):
    """A design's connection to the other nodes and the services."""

    node_id: str
    node_ids: Sequence[str]
    """Every node of the cluster, this one included."""

    async def call(self, destination: str, body: Body, *, timeout_s: float) -> Body:
        """Send a request to a node or service and return the body of its reply.

        Raises:
            CallFailed: The reply was an error; carries Maelstrom's code and text.
            Indeterminate: No reply arrived within `timeout_s` seconds.
        """

    def send(self, destination: str, body: Body) -> None:
        """Send a message that expects no reply. It may be lost."""


class Design(Protocol):
    """One way to build the log on lin-kv and seq-kv.

    The four request methods may run concurrently and may raise any `TidingsError`. The node
    converts the exception to an error reply, which is definite only if the exception is.
    """

    async def run(self) -> None:
        """Run the design's background work until cancelled. Started once, after `init`."""

    async def send(self, key: str, message: Json) -> int:
        """Append `message` to `key`; return its offset once it is durable in the services."""

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        """Return each key's records, starting at the given offset. Empty keys may be omitted."""

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        """Store the highest processed offset of each key. A committed offset never decreases."""

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        """Return the committed offset of each key that has one."""

    def handle_message(self, source: str, body: Body) -> None:
        """Handle a message from another node that is not a reply, such as gossip."""


@runtime_checkable
class Transactional(Protocol):
    """A design that also supports transactions."""

    async def transact(
        self, sends: Sequence[tuple[str, Json]], poll_count: int, offsets: Mapping[str, int]
    ) -> tuple[list[int], list[Polled]]:
        """Poll from `offsets`, then append each (key, message) and commit the polled offsets.

        Appends and commits are atomic. Each poll continues where the previous one ended, and never
        returns this transaction's own sends. Return the offset of each send, and the result of each
        poll.
        """
