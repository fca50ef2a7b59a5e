"""Keeps the order of lingering batches when their producer moves to another node.

A client that learns of a new leader sends its next batch there at once, while the previous one may
still linger on the former leader. No node knows where a client comes from, so it asks all others.

    B9  a connection's first lingering batch of a partition waits for the batches with its order key
        that linger on other nodes, unless such a node does not answer in time.

A batch that waits for a handover delays no other node's, or two nodes could wait for each other.
"""

import asyncio
from collections.abc import Callable, Hashable, Sequence
from typing import Final, NamedTuple, cast

import msgspec

from tidings.engine.write.gossip import HandoverMessage, HandoverReply, HandoverRequest
from tidings.engine.write.places import Places
from tidings.engine.write.request import Request
from tidings.engine.write.request_queue import RequestQueue
from tidings.ports import Peers
from tidings.types import TopicPartition

UPLOAD_WAIT_S: Final = 2.0
"""How long a handover waits for another node's upload, in addition to the linger."""

SILENT_INTERVAL_S: Final = 10.0
"""How often a node is asked after it has failed to reply."""

HANDOVERS_MAX: Final = 1024
"""The maximum number of handovers in progress. Further batches do not wait."""

SENDER_KEYS_MAX: Final = 20_000
"""The number of order keys that are remembered for a connection."""

_encode = msgspec.msgpack.Encoder().encode


class _Handover(NamedTuple):
    places: Places
    awaited: list[str]
    """The nodes that have not replied."""
    timer: asyncio.TimerHandle


class Handovers:
    """Tracks a node's lingering requests, and orders them behind those of other nodes."""

    def __init__(self, peers: Peers, queue: RequestQueue, notify: Callable[[], None]) -> None:
        """`notify` is called when requests may go on."""
        self._peers = peers
        self._queue = queue
        self._notify = notify
        self.pending: dict[Request, list[int]] = {}
        """The lingering requests without an outcome, each with the handovers that it follows."""
        self._loop = asyncio.get_running_loop()
        self._number = 0
        self._handovers: dict[int, _Handover] = {}
        self._node_ids: Sequence[str] = ()
        # The nodes that are not waited for, with the loop time at which they are asked again.
        self._silent: dict[str, float] = {}

    def admit(self, request: Request, wait_s: float, places: Places | None) -> None:
        """Call this before a lingering request is queued. It will wait for at most `wait_s`."""
        if len(self._handovers) < HANDOVERS_MAX and (keys := self._first_keys(request)):
            self._begin(keys, wait_s, places)
        self.pending[request] = [
            number
            for number, handover in self._handovers.items()
            if not handover.places.order_keys.keys().isdisjoint(request.order_keys)
        ]
        request.results.add_done_callback(lambda _: self.pending.pop(request))

    def _first_keys(self, request: Request) -> list[Hashable]:
        """Return the keys that are new on their connections since the nodes last changed."""
        if self._node_ids != (node_ids := tuple(self._peers.node_ids)):
            self._node_ids, self._silent = node_ids, {}
        if len(node_ids) <= 1:
            return []
        first: dict[Hashable, None] = {}
        for sender, key in zip(request.senders, request.order_keys, strict=False):
            if sender is not None and sender.handed_over.get(key) is not self._node_ids:
                if len(sender.handed_over) >= SENDER_KEYS_MAX:
                    sender.handed_over.clear()
                sender.handed_over[key] = self._node_ids
                first[key] = None
        return list(first)

    def _begin(self, keys: list[Hashable], wait_s: float, before: Places | None) -> None:
        self._number += 1
        others = [node_id for node_id in self._node_ids if node_id != self._peers.node_id]
        if awaited := [node_id for node_id in others if node_id not in self._silent]:
            places = Places()
            places.hold(keys)
            self._queue.add_places(places, before)
            timer = self._loop.call_later(wait_s, self._end, self._number)
            self._handovers[self._number] = _Handover(places, awaited, timer)
        message = _encode(
            HandoverRequest(self._number, cast("list[tuple[TopicPartition, int | None]]", keys))
        )
        for node_id in others:
            if node_id in self._silent:
                if self._loop.time() < self._silent[node_id]:
                    continue
                self._silent[node_id] = self._loop.time() + SILENT_INTERVAL_S
            self._peers.send(node_id, message)

    def _end(self, number: int) -> None:
        places, awaited, timer = self._handovers.pop(number)
        timer.cancel()
        self._silent.update(dict.fromkeys(awaited, self._loop.time()))
        self._queue.remove_places(places)
        self._notify()

    def handle(self, source: str, message: HandoverMessage) -> None:
        """Handle a message from a peer."""
        if isinstance(message, HandoverRequest):
            self._reply_when_done(source, message)
            return
        self._silent.pop(source, None)
        handover = self._handovers.get(message.number)
        if handover is not None and source in handover.awaited:
            handover.awaited.remove(source)
            if not handover.awaited:
                self._end(message.number)

    def _reply_when_done(self, source: str, message: HandoverRequest) -> None:
        keys, reply = set(message.keys), _encode(HandoverReply(message.number))
        earlier = [
            request.results
            for request, followed in self.pending.items()
            if not keys.isdisjoint(request.order_keys)
            and self._handovers.keys().isdisjoint(followed)
        ]

        def reply_if_done(_results: object = None) -> None:
            while earlier and earlier[-1].done():
                del earlier[-1]
            if earlier:
                earlier[-1].add_done_callback(reply_if_done)
            else:
                self._peers.send(source, reply)

        reply_if_done()
