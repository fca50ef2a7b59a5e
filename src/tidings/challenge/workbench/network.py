"""The network between nodes, services and clients.

It delays, reorders, drops and counts messages as Maelstrom's network does:

- Every message takes a short time to relay. Messages between nodes and services also have latency;
  messages to and from clients do not.
- A message may name any existing node, service or client as its source, so a node can forward a
  request on behalf of a client.
- During a partition, a receiver drops messages from certain senders, including those already in
  flight. Services and clients are never cut off.
- Loss, slowness and duplication (`lose`, `slow`, `duplicate`) do not affect clients either, because
  a lost reply reveals nothing about the log. Only messages between nodes are duplicated; calls to a
  service behave as if they used a connection.
- A message is addressed to a node's name. While the node is down, the network keeps the first
  `BACKLOG_MAX` messages, and delivers them after the next `init`. So a restarted node gets old
  requests, and replies to the requests of its predecessor.
- The `id` of a message to a node follows the order of sending.

The network has no processes and no clock: endpoints are functions, and `call_later` implements
delays. A `Tap` observes every message and whether it arrives.

Source: Maelstrom's net.clj, net/checker.clj and db.clj.
"""

import itertools
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Final, Protocol

import msgspec

from tidings.challenge.workbench.diagnostics import Diagnostics
from tidings.challenge.workbench.services import (
    Body,
    LinKV,
    LinTSO,
    LwwKV,
    SeqKV,
    Service,
    UnsupportedRequest,
    missing_field,
)
from tidings.challenge.workbench.settings import LatencyDistribution

SLOW_LATENCY_MIN_S: Final = 0.01
"""The lower bound on the base latency to which a slowdown factor is applied."""
BACKLOG_MAX: Final = 10
"""The number of messages that are kept for a node that is down."""

BETWEEN_NODES: Final = "nodes"
"""The traffic category for node-to-node messages. Service messages use the service's name."""

CallLater = Callable[..., object]
"""A function like `asyncio.AbstractEventLoop.call_later`: (delay in seconds, callback, *args)."""


class Envelope(msgspec.Struct, gc=False, omit_defaults=True):
    """An envelope with an encoded body."""

    src: str
    dest: str
    body: msgspec.Raw
    id: int | None = None
    """The network sets it on the messages that it delivers to nodes."""


Endpoint = Callable[[Envelope], None]
"""Receives a message. Each endpoint is one incarnation of a node, or one client."""


class UnknownAddress(Exception):
    """The source or destination of a message has never existed.

    Attributes:
        field: "src" or "dest".
    """

    def __init__(self, field: str, name: str) -> None:
        super().__init__(name)
        self.field = field


class ClientClosed(Exception):
    """The source or destination of a message is a client that has been closed."""

    def __init__(self, client: str) -> None:
        super().__init__(client)
        self.client = client


class Tap(Protocol):
    """Observes every message."""

    def sent(self, message: Envelope) -> int:
        """Record a sent message, and return its sequence number."""

    def arrived(self, number: int) -> None:
        """Record that a message has reached its receiver."""

    def lost(self, number: int) -> None:
        """Record that a message was lost."""


class NoTap:
    """Ignores all messages."""

    def sent(self, message: Envelope) -> int:
        """Do nothing."""
        del message
        return 0

    def arrived(self, number: int) -> None:
        """Do nothing."""

    def lost(self, number: int) -> None:
        """Do nothing."""


def default_services(seed: int) -> dict[str, Service]:
    """Return Maelstrom's services by name, with randomness derived from `seed`."""
    return {
        "lin-kv": LinKV(),
        "seq-kv": SeqKV(Random(f"{seed}/seq-kv")),
        "lww-kv": LwwKV(Random(f"{seed}/lww-kv")),
        "lin-tso": LinTSO(),
    }


@dataclass(slots=True)
class MessageCounts:
    """Message counts, updated when each message is sent."""

    clients: int = 0
    """Messages to or from a client."""
    by_peer: dict[str, int] = field(default_factory=dict)
    """All other messages, by peer: other nodes, or each service (both directions)."""
    lost: int = 0
    """Messages that were sent and never arrived."""

    @property
    def servers(self) -> int:
        """The number of messages that involve no client."""
        return sum(self.by_peer.values())

    @property
    def total(self) -> int:
        """How many messages were sent."""
        return self.clients + self.servers


class Latency:
    """Generates message delays."""

    def __init__(self, rng: Random, distribution: LatencyDistribution, mean_ms: float) -> None:
        self._rng = rng
        self._distribution = distribution
        self._mean_s = mean_ms / 1000
        self._factor = 1.0

    def slow(self, factor: float) -> None:
        """Set the mean latency to `factor` times its base value (at least `SLOW_LATENCY_MIN_S`).

        A factor of 1 restores normal latency.
        """
        self._factor = factor

    def draw_s(self) -> float:
        """Return a delay in seconds; 0 when the mean is 0."""
        mean_s = self._mean_s
        if self._factor != 1:
            mean_s = max(mean_s, SLOW_LATENCY_MIN_S) * self._factor
        if not mean_s:
            return 0.0
        match self._distribution:
            case LatencyDistribution.CONSTANT:
                return mean_s
            case LatencyDistribution.UNIFORM:
                return self._rng.uniform(0, 2 * mean_s)
            case LatencyDistribution.EXPONENTIAL:
                return self._rng.expovariate(1 / mean_s)


class Network:
    """Delivers messages between attached endpoints, and hosts the services.

    Args:
        services: The services by name.
        latency: Generates the delays.
        rng: Decides which messages are lost or duplicated.
        call_later: Schedules the delayed deliveries.
        handling_s: The time to relay any message, including those of clients.
        tap: Observes every message and its fate.
        diagnostics: Collects invalid requests to services.
    """

    def __init__(
        self,
        *,
        services: Mapping[str, Service],
        latency: Latency,
        rng: Random,
        call_later: CallLater,
        handling_s: float = 0.0,
        tap: Tap | None = None,
        diagnostics: Diagnostics | None = None,
    ) -> None:
        self.traffic = MessageCounts(by_peer=dict.fromkeys((BETWEEN_NODES, *services), 0))
        self.diagnostics = diagnostics or Diagnostics()
        self._services = services
        self._latency = latency
        self._rng = rng
        self._call_later = call_later
        self._handling_s = handling_s
        self._tap = tap or NoTap()
        self._nodes: dict[str, Endpoint | None] = {}
        self._ids = itertools.count()
        # For each node, an id above those of the messages that were sent before it last started.
        self._first_ids: dict[str, int] = {}
        # The messages for each node that is down or has not yet replied to `init`.
        self._backlogs: dict[str, list[tuple[int, Envelope]]] = {}
        self._clients: dict[str, Endpoint | None] = {}
        # For each receiver, the senders whose messages it drops.
        self._unheard: dict[str, frozenset[str]] = {}
        self._loss = 0.0
        self._duplication = 0.0
        self._decode_body = msgspec.json.Decoder(Body).decode
        self._encode = msgspec.json.Encoder().encode

    def attach_node(self, node_id: str, endpoint: Endpoint) -> None:
        """Deliver the messages that are sent to `node_id` from now on to `endpoint`."""
        self._nodes[node_id] = endpoint
        self._first_ids[node_id] = next(self._ids)

    def detach_node(self, node_id: str) -> None:
        """Keep the messages to `node_id` in its backlog, including those already in flight."""
        self._nodes[node_id] = None
        self._backlogs.setdefault(node_id, [])

    def deliver_backlog(self, node_id: str) -> None:
        """Give an attached node the messages that were kept while it was down."""
        for number, message in self._backlogs.pop(node_id, ()):
            self._deliver(number, message)

    def attach_client(self, endpoint: Endpoint) -> str:
        """Register a client and return its name. `endpoint` receives its messages."""
        name = f"c{len(self._clients)}"
        self._clients[name] = endpoint
        return name

    def detach_client(self, name: str) -> None:
        """Close a client. Nodes must not send to it again, and its name is never reused."""
        self._clients[name] = None

    def partition(self, blocked: Mapping[str, Iterable[str]]) -> None:
        """Partition the network. `blocked` maps each receiver to the senders it cannot hear."""
        self._unheard = {receiver: frozenset(senders) for receiver, senders in blocked.items()}

    def slow(self, factor: float) -> None:
        """Multiply the latency by `factor`. A factor of 1 restores normal latency."""
        self._latency.slow(factor)

    def lose(self, probability: float) -> None:
        """Drop this fraction of the messages that involve no client. 0 disables loss."""
        self._loss = probability

    def duplicate(self, probability: float) -> None:
        """Deliver this fraction of node-to-node messages twice. 0 disables duplication."""
        self._duplication = probability

    def send(self, message: Envelope) -> None:
        """Send a message, whose body must be a JSON object.

        Raises:
            UnknownAddress: The source or destination has never existed.
            ClientClosed: The source or destination is a closed client.
        """
        source, destination = message.src, message.dest
        self._check_address("src", source)
        self._check_address("dest", destination)
        if destination in self._services:
            self._send_to_service(message)
        elif source in self._clients or destination in self._clients:
            self._send_for_client(message)
        else:
            self._send_between_nodes(message)

    def _check_address(self, field: str, name: str) -> None:
        if name in self._clients:
            if self._clients[name] is None:
                raise ClientClosed(name)
        elif name not in self._nodes and name not in self._services:
            raise UnknownAddress(field, name)

    def _numbered(self, message: Envelope) -> Envelope:
        if message.dest not in self._nodes:
            return message
        return Envelope(message.src, message.dest, message.body, next(self._ids))

    def _send_between_nodes(self, message: Envelope) -> None:
        self._send_to_node(message, BETWEEN_NODES)
        if self._duplication and self._rng.random() < self._duplication:
            # The network makes the copy, so it does not count as sent.
            self._carry(self._deliver, self._tap.sent(message), self._numbered(message))

    def _send_to_node(self, message: Envelope, peer: str) -> None:
        self.traffic.by_peer[peer] += 1
        self._carry(self._deliver, self._tap.sent(message), self._numbered(message))

    def _send_to_service(self, message: Envelope) -> None:
        number = self._tap.sent(message)
        if message.src in self._clients:
            self.traffic.clients += 1
            self._delay(0.0, self._serve, number, message)
        else:
            self.traffic.by_peer[message.dest] += 1
            self._carry(self._serve, number, message)

    def _send_for_client(self, message: Envelope) -> None:
        self.traffic.clients += 1
        self._delay(0.0, self._deliver, self._tap.sent(message), self._numbered(message))

    def _carry(self, arrive: Callable[..., None], number: int, *arguments: object) -> None:
        if self._loss and self._rng.random() < self._loss:
            self._lose(number)
        else:
            self._delay(self._latency.draw_s(), arrive, number, *arguments)

    def _delay(
        self, latency_s: float, arrive: Callable[..., None], number: int, *arguments: object
    ) -> None:
        delay_s = latency_s + self._handling_s
        if delay_s:
            self._call_later(delay_s, arrive, number, *arguments)
        else:
            arrive(number, *arguments)

    def _lose(self, number: int) -> None:
        self.traffic.lost += 1
        self._tap.lost(number)

    def _deliver(self, number: int, message: Envelope) -> None:
        receiver = message.dest
        endpoint = self._nodes.get(receiver) or self._clients.get(receiver)
        backlog = self._backlogs.get(receiver)
        if backlog is not None and (not endpoint or (message.id or 0) < self._first_ids[receiver]):
            if len(backlog) < BACKLOG_MAX:
                backlog.append((number, message))
            else:
                self._lose(number)
        elif endpoint is None or message.src in self._unheard.get(receiver, ()):
            self._lose(number)
        else:
            self._tap.arrived(number)
            endpoint(message)

    def _serve(self, number: int, message: Envelope) -> None:
        self._tap.arrived(number)
        service, request = message.dest, self._decode_body(message.body)
        try:
            body = self._services[service].handle(message.src, request)
        except UnsupportedRequest as error:
            advice = f'Such a request gets no reply. Set "type" to {error}.'
            self._report(message, f"sent {service} a request of an unknown type", advice)
            return
        if (name := missing_field(request)) is not None:
            advice = "The service reads a missing field as null. Include it, even if it is 0."
            self._report(message, f'sent {service} a {request["type"]} without "{name}"', advice)
        body["in_reply_to"] = request.get("msg_id")
        reply = Envelope(service, message.src, msgspec.Raw(self._encode(body)))
        if message.src in self._clients:
            self._send_for_client(reply)
        else:
            self.diagnostics.exchanges[message.src].add(service, message.body, reply.body)
            self._send_to_node(reply, service)

    def _report(self, message: Envelope, problem: str, advice: str) -> None:
        self.diagnostics.report(message.src, problem, self._encode(message), advice)
