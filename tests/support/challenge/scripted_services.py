"""A fake network for testing designs without a node. It calls the workbench's services directly."""

import asyncio
from collections.abc import Callable, Sequence
from enum import Enum, auto
from random import Random

from tidings.challenge.node.design import Body, Design
from tidings.challenge.workbench.services import LinKV, SeqKV, Service
from tidings.errors import Indeterminate
from tidings.stores.maelstrom_kv import CallFailed


class Loss(Enum):
    """The part of a call that the network drops."""

    NOTHING = auto()
    REQUEST = auto()
    REPLY = auto()


LossRule = Callable[[str, Body], Loss]
"""Decides which part of a call to drop, given the service name and the request."""


def lose_nothing(service: str, body: Body) -> Loss:
    """Let every call through."""
    del service, body
    return Loss.NOTHING


class Services:
    """lin-kv and seq-kv, shared by the networks of all nodes of a test."""

    def __init__(self, seed: int = 0) -> None:
        self._services: dict[str, Service] = {
            "lin-kv": LinKV(),
            "seq-kv": SeqKV(Random(f"{seed}/seq-kv")),
        }
        self.networks: dict[str, ScriptedNetwork] = {}
        self._read_count = 0

    def call(self, client: str, service: str, body: Body) -> Body:
        """Call a service directly, to inspect or change its state."""
        return self._services[service].handle(client, body)

    def put(self, service: str, key: str, value: object) -> None:
        """Write as another client."""
        self.call("meddler", service, {"type": "write", "key": key, "value": value})

    def value(self, service: str, key: str) -> object:
        """Return the latest value of a key, or None.

        The write before the read brings this client's view of seq-kv up to date.
        """
        self._read_count += 1
        self.put(service, "look", self._read_count)
        return self.call("meddler", service, {"type": "read", "key": key}).get("value")


class ScriptedNetwork:
    """The `Network` of one node. Set `lose` to drop requests or replies."""

    def __init__(
        self, services: Services, node_id: str = "n0", node_ids: tuple[str, ...] = ("n0",)
    ) -> None:
        self.node_id = node_id
        self.node_ids: Sequence[str] = node_ids
        self._services = services
        self.lose: LossRule = lose_nothing
        self.latency_s = 0.01
        self.calls: list[tuple[str, Body]] = []
        self.sent: list[tuple[str, Body]] = []
        self.receives_peer_messages = True
        self.design: Design | None = None
        services.networks[node_id] = self

    async def call(self, destination: str, body: Body, *, timeout_s: float) -> Body:
        self.calls.append((destination, body))
        loss = self.lose(destination, body)
        await asyncio.sleep(self.latency_s)
        if loss is not Loss.REQUEST:
            reply = self._services.call(self.node_id, destination, body)
            await asyncio.sleep(self.latency_s)
            if loss is not Loss.REPLY:
                if reply["type"] == "error":
                    raise CallFailed(reply["code"], reply["text"])
                return reply
        await asyncio.sleep(timeout_s)
        raise Indeterminate(f"{destination} did not answer")

    def send(self, destination: str, body: Body) -> None:
        self.sent.append((destination, body))
        receiver = self._services.networks.get(destination)
        if receiver is not None and receiver.design is not None and receiver.receives_peer_messages:
            receiver.design.handle_message(self.node_id, body)


def lose_first(service: str, type_: str, loss: Loss) -> LossRule:
    """Return a rule that applies `loss` to the first request of this type to the service."""
    dropped: list[Body] = []

    def lose(destination: str, body: Body) -> Loss:
        if destination == service and body["type"] == type_ and not dropped:
            dropped.append(body)
            return loss
        return Loss.NOTHING

    return lose
