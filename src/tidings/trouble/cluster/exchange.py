"""One request and its response, with the operations that kinds of trouble apply to them."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import NoReturn

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.known_brokers import group_key
from tidings.kafka.partitions import NO_LEADER_EPOCH
from tidings.kafka.server.error_responses import error_response, note_rejected_batches
from tidings.kafka.server.request_handler import Peer, Pending, RequestHandler
from tidings.kafka.server.request_handler import response as response_of
from tidings.protocol.wire.codec import Buffers
from tidings.protocol.wire.schema import Entity
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import group_of
from tidings.trouble.wire import messages
from tidings.trouble.wire.messages import REQUEST_LAYOUTS, RESPONSE_LAYOUTS, replace
from tidings.types import TopicPartition

LEADER_APIS = ("produce", "fetch", "list_offsets", "offset_for_leader_epoch")
"""The APIs that only a partition's leader serves."""

COORDINATOR_APIS = (
    "join_group",
    "sync_group",
    "heartbeat",
    "leave_group",
    "consumer_group_heartbeat",
    "offset_commit",
    "offset_fetch",
    "txn_offset_commit",
)
"""The APIs that only a group's coordinator serves."""

_ONE_BATCH_BYTES = 0
"""With this limit a fetch returns one batch, because the first is returned whatever its size."""

_NO_SESSION_EPOCH = -1

_SESSION_ID = 2**31 - 1

Step = Callable[[], Awaitable[Buffers]]


class Disconnect(InvalidRequest):
    """Raised to close the client's connection without a response."""


class Exchange:
    """An intercepted request, which trouble can reject, modify or forward to the broker."""

    def __init__(
        self,
        cluster: Cluster,
        peer: Peer,
        pending: Pending,
        handler: RequestHandler,
        response_bytes_max: int,
    ) -> None:
        """Decode a request, which `handler` will execute."""
        self.cluster = cluster
        self.request = messages.read_request(pending)
        self.port, self.turn = peer.listener.port, peer.turn
        self.instance = cluster.nodes.instance_at(self.port)
        self.errors: dict[TopicPartition, ErrorCode] = {}
        """Partitions that get an error instead of being served."""
        self.may_wait = True
        """Whether a fetch may wait for more records."""
        self.is_one_batch = False
        """Whether a fetch returns a single batch."""
        self.proceed: Step = self.execute
        """Applies the request's remaining events, then executes it; returns the response."""
        self._peer = peer
        self._pending = pending
        self._handler = handler
        self._response_bytes_max = response_bytes_max

    def is_at_former_coordinator(self) -> bool:
        """Whether a group's request has arrived at a node that is no longer its coordinator."""
        if self.cluster.libraries.avoids_error(self.request, ErrorCode.not_coordinator):
            return False
        return self.request.module in COORDINATOR_APIS and self.cluster.nodes.has_moved_from(
            group_key(group_of(self.request)), self.port
        )

    def check_leaders(self) -> None:
        """Set the errors of partitions that another node leads, or whose epoch is wrong."""
        if self.request.module not in LEADER_APIS or not self.cluster.epochs:
            return
        cluster, state = self.cluster, self.cluster.broker.log.state
        for partition, entry in messages.requested(state, self.request):
            if cluster.nodes.has_moved_from(partition, self.port):
                self.errors[partition] = ErrorCode.not_leader_or_follower
            elif code := cluster.epochs.check(state, partition, entry):
                self.errors[partition] = code

    def check_outages(self) -> None:
        """Set the errors of partitions that currently reject all writes."""
        if self.request.module == "produce" and self.cluster.outages.is_in_progress:
            for partition, _ in messages.requested(self.cluster.broker.log.state, self.request):
                if code := self.cluster.outages.error_of(partition):
                    self.errors[partition] = code

    def reject(self, code: ErrorCode) -> Buffers:
        """Return an error response for the whole request."""
        self.cluster.libraries.note_rejection(self.request, code)
        return self._error_response(self.request.body, code)

    async def reject_partition(self, partition: TopicPartition, code: ErrorCode) -> Buffers:
        """Serve the request, except for one partition, which gets an error."""
        self.errors[partition] = code
        return await self.proceed()

    async def fail_after_append(self, partition: TopicPartition, code: ErrorCode) -> Buffers:
        """Execute a Produce request, but report an error for one partition."""
        response = messages.read_response(self._pending, await self.proceed())
        state, layout = self.cluster.broker.log.state, RESPONSE_LAYOUTS["produce"]
        if not dict(messages.partitions_of(state, response, layout))[partition].error_code:
            others = messages.map_partitions(
                state, response, layout, lambda name, entry: None if name == partition else entry
            )
            error = self._error_response(self._select(lambda name: name == partition), code)
            failure = messages.read_response(self._pending, error)
            response = messages.merge_partitions(others, failure, layout)
        return messages.write_response(self._pending, response)

    def reveals_rebalance(self, response: Buffers) -> bool:
        """Whether the request is a heartbeat whose response tells the member about a rebalance.

        The classic protocol does so with an error, and the consumer protocol with an assignment.
        """
        if self.request.module not in ("heartbeat", "consumer_group_heartbeat"):
            return False
        body = messages.read_response(self._pending, response)
        must_rejoin = body.error_code == ErrorCode.rebalance_in_progress
        return must_rejoin or getattr(body, "assignment", None) is not None

    def acquired_topics(self, response: Buffers) -> list[str]:
        """Return the topics whose records a response hands to a share consumer."""
        if self.request.module != "share_fetch":
            return []
        body, state = messages.read_response(self._pending, response), self.cluster.broker.log.state
        entries = messages.partitions_of(state, body, messages.Layout("responses"))
        return [partition.topic for partition, entry in entries if entry.acquired_records]

    async def open_session(self) -> Buffers:
        """Execute a fetch, and tell the client that a fetch session has been created."""
        response = messages.read_response(self._pending, await self.proceed())
        return messages.write_response(self._pending, replace(response, session_id=_SESSION_ID))

    def is_in_evicted_session(self) -> bool:
        """Whether the request is an incremental fetch in a session that `open_session` created."""
        body = self.request.body
        is_incremental = self.request.module == "fetch" and getattr(body, "session_epoch", 0) > 0
        return is_incremental and body.session_id == _SESSION_ID

    def reject_session(self) -> Buffers:
        """Return the response to a fetch whose session does not exist."""
        values = {"error_code": ErrorCode.fetch_session_id_not_found, "responses": []}
        return response_of(self._pending.api, self._pending.prefix, values)

    def drop(self) -> NoReturn:
        """Close the connection before the request arrives. The history shows the attempt."""
        note_rejected_batches(self.cluster.broker, self._peer, self._pending, self.request.body)
        self.reject(ErrorCode.network_exception)
        self.disconnect()

    def disconnect(self) -> NoReturn:
        """Close the connection without a response."""
        raise Disconnect("trouble closed the connection")

    def disconnect_node(self) -> NoReturn:
        """Close the connections of all clients to the node that received the request."""
        asyncio.get_running_loop().call_soon(self.cluster.disconnect_node, self.port)
        self.disconnect()

    async def execute(self) -> Buffers:
        """Have the broker execute the request, except for the partitions in `errors`."""
        cluster, module = self.cluster, self.request.module
        if not self.errors:
            buffers = await self._forward(self.request.body)
            if not cluster.epochs or module not in RESPONSE_LAYOUTS or module == "produce":
                return buffers
            response = messages.read_response(self._pending, buffers)
        else:
            response = await self._execute_partly()
        if module != "produce":
            response = cluster.epochs.stamp(cluster.broker.log.state, self.request, response)
        return messages.write_response(self._pending, response)

    async def _execute_partly(self) -> Entity:
        module = self.request.module
        parts = []
        for code in dict.fromkeys(self.errors.values()):
            partitions = {name for name, error in self.errors.items() if error is code}
            rejected = self._select(partitions.__contains__)
            note_rejected_batches(self.cluster.broker, self._peer, self._pending, rejected)
            parts.append(self._error_response(rejected, code))
        remaining = self._select(lambda name: name not in self.errors)
        if getattr(remaining, REQUEST_LAYOUTS[module].topics):
            self.may_wait = False
            parts.append(await self._forward(remaining))
        if getattr(self.request.body, "acks", -1) == 0:
            self.disconnect()  # as Kafka does, since it cannot send the error
        response, *others = [messages.read_response(self._pending, part) for part in parts]
        for other in others:
            response = messages.merge_partitions(other, response, RESPONSE_LAYOUTS[module])
        return response

    def _select(self, is_wanted: Callable[[TopicPartition], bool]) -> Entity:
        """Return the request body with only some of its partitions."""
        return messages.map_partitions(
            self.cluster.broker.log.state,
            self.request.body,
            REQUEST_LAYOUTS[self.request.module],
            lambda partition, entry: entry if is_wanted(partition) else None,
        )

    async def _forward(self, body: Entity) -> Buffers:
        """Forward a request body to the broker, without simulated epochs and fetch sessions."""
        cluster, module = self.cluster, self.request.module
        bytes_max = self._response_bytes_max
        if cluster.epochs and module in LEADER_APIS and module != "produce":
            body = messages.map_partitions(
                cluster.broker.log.state,
                body,
                REQUEST_LAYOUTS[module],
                lambda _, entry: replace(entry, current_leader_epoch=NO_LEADER_EPOCH),
            )
        if module == "fetch":
            # Kafka may decline to create a session. Without one, each request names all partitions.
            max_wait = body.max_wait if self.may_wait else timedelta(0)
            body = replace(body, session_epoch=_NO_SESSION_EPOCH, max_wait=max_wait)
            if self.is_one_batch or (cluster.moments.small_fetches and not self.is_exempt()):
                bytes_max = _ONE_BATCH_BYTES
        pending = self._pending
        if body is not self.request.body:
            pending = messages.with_body(pending, body)
        return await self._handler.answer(cluster.broker, self._peer, pending, bytes_max)

    def is_exempt(self) -> bool:
        """Whether the client, the group, or all topics of the request are exempt from trouble."""
        cluster, request = self.cluster, self.request
        if not cluster.is_application(self.instance) or cluster.scope.exempts_client(
            request.client_id
        ):
            return True
        if request.module in LEADER_APIS:
            topics = {
                name.topic for name, _ in messages.requested(cluster.broker.log.state, request)
            }
            return bool(topics) and all(map(cluster.scope.exempts_topic, topics))
        group_id = group_of(request)
        return bool(group_id) and cluster.exempts_group(group_id)

    def _error_response(self, body: Entity, code: ErrorCode) -> Buffers:
        buffers = error_response(self._pending, body, code)
        if self.cluster.recorder is not None:
            state = self.cluster.broker.log.state
            self.cluster.recorder.note_response(state, self.request, self._pending, buffers)
        return buffers
