"""What a kind of trouble can do to the request at hand."""

import asyncio
from collections.abc import Callable
from typing import NoReturn

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.server.request_handler import Peer, Pending, RequestHandler
from tidings.kafka.state.encoded_topics import EncodedTopics
from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.error_answers import refuse
from tidings.testing.trouble.moments import Moment
from tidings.testing.trouble.nodes import ThreeNodes
from tidings.types import TopicPartition

LITTLE_BYTES = 0
"""The limit of a response to Fetch that has one batch, which it has in any case."""


class Cut(InvalidRequest):
    """The connection ends here, because the trouble is that it does."""


class Scene:
    """A request to which something happens."""

    def __init__(
        self,
        broker: Broker,
        peer: Peer,
        pending: Pending,
        moment: Moment,
        *,
        answer_bytes_max: int,
        inner: RequestHandler,
        cut_node: Callable[[int], None],
        read_little: Callable[[], None],
    ) -> None:
        self.broker = broker
        self.moment = moment
        self._peer = peer
        self._pending = pending
        self._answer_bytes_max = answer_bytes_max
        self._inner = inner
        self._cut_node = cut_node
        self._read_little = read_little

    async def carry_out(self) -> Buffers:
        """Do what the client asks for, and return the answer."""
        return await self._inner.answer(
            self.broker, self._peer, self._pending, self._answer_bytes_max
        )

    def refuse(self, code: ErrorCode) -> Buffers:
        """Return the answer with this error; nothing is carried out."""
        return refuse(self.broker, self._pending, code)

    def move(self, thing: str | TopicPartition) -> None:
        """Let another broker lead a partition, or coordinate a group: see `KnownBrokers`."""
        if isinstance(self.broker.brokers, ThreeNodes):
            self.broker.brokers.move(thing)
            # It has the leaders.
            self.broker.encoded_topics = EncodedTopics()

    def read_little(self) -> None:
        """From now on return the batches of all partitions one by one."""
        self._answer_bytes_max = LITTLE_BYTES
        self._read_little()

    def cut(self) -> NoReturn:
        """End the client's connection without an answer."""
        raise Cut("trouble: the connection is cut")

    def cut_node(self) -> NoReturn:
        """End the connections of all clients to the node that got the request."""
        port = self._peer.listener.port
        asyncio.get_running_loop().call_soon(self._cut_node, port)
        self.cut()
