from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
import pytest

from tidings.challenge.workbench.network import (
    BACKLOG_MAX,
    SLOW_LATENCY_MIN_S,
    ClientClosed,
    Envelope,
    Latency,
    Network,
    Tap,
    UnknownAddress,
)
from tidings.challenge.workbench.services import LinKV
from tidings.challenge.workbench.settings import LatencyDistribution

MEAN_MS = 10.0


class Clock:
    """A manual clock that runs scheduled callbacks on request."""

    def __init__(self) -> None:
        self.due: list[tuple[float, Callable[..., None], tuple[Any, ...]]] = []

    def call_later(self, delay_s: float, function: Callable[..., None], *arguments: Any) -> None:
        self.due.append((delay_s, function, arguments))

    def run(self) -> None:
        while self.due:
            due, self.due = sorted(self.due, key=lambda item: item[0]), []
            for _, function, arguments in due:
                function(*arguments)


class Harness:
    """A network of three nodes, one client and lin-kv. Records the delivered messages."""

    def __init__(
        self,
        mean_ms: float = MEAN_MS,
        distribution: LatencyDistribution = LatencyDistribution.CONSTANT,
        tap: Tap | None = None,
    ) -> None:
        self.clock = Clock()
        self.network = Network(
            services={"lin-kv": LinKV()},
            latency=Latency(Random(1), distribution, mean_ms),
            rng=Random(2),
            call_later=self.clock.call_later,
            tap=tap,
        )
        self.arrived: list[tuple[str, Any]] = []
        for node_id in ("n0", "n1", "n2"):
            self.start(node_id)
        self.client = self.network.attach_client(self.receive)

    def start(self, node_id: str) -> None:
        self.network.attach_node(node_id, self.receive)

    def receive(self, message: Envelope) -> None:
        self.arrived.append((message.dest, msgspec.json.decode(message.body)))

    def send(self, src: str, dest: str, **body: Any) -> None:
        self.network.send(Envelope(src, dest, msgspec.Raw(msgspec.json.encode(body))))


READ = {"type": "read", "key": "k", "msg_id": 7}
KEY_NOT_FOUND = {"type": "error", "code": 20, "text": "key does not exist", "in_reply_to": 7}


def test_message_between_nodes_is_delayed() -> None:
    harness = Harness()
    harness.send("n0", "n1", text="hello")
    assert harness.arrived == []
    assert [delay_s for delay_s, _, _ in harness.clock.due] == [MEAN_MS / 1000]
    harness.clock.run()
    assert harness.arrived == [("n1", {"text": "hello"})]


def test_client_messages_are_never_delayed() -> None:
    harness = Harness()
    harness.send(harness.client, "n0", text="request")
    harness.send("n0", harness.client, text="reply")
    assert harness.arrived == [("n0", {"text": "request"}), (harness.client, {"text": "reply"})]
    assert harness.clock.due == []


def test_zero_latency_needs_no_timer() -> None:
    harness = Harness(mean_ms=0)
    harness.send("n0", "n1", text="hello")
    harness.send("n0", "lin-kv", **READ)
    assert harness.arrived == [("n1", {"text": "hello"}), ("n0", KEY_NOT_FOUND)]
    assert harness.clock.due == []


def test_service_request_and_reply_are_both_delayed() -> None:
    harness = Harness()
    harness.send("n0", "lin-kv", **READ)
    [(_, serve, arguments)] = harness.clock.due
    harness.clock.due.clear()
    serve(*arguments)
    assert harness.arrived == []
    harness.clock.run()
    assert harness.arrived == [("n0", KEY_NOT_FOUND)]


def test_variable_latency_reorders_messages() -> None:
    harness = Harness(distribution=LatencyDistribution.EXPONENTIAL)
    for number in range(20):
        harness.send("n0", "n1", number=number)
    harness.clock.run()
    numbers = [body["number"] for _, body in harness.arrived]
    assert sorted(numbers) == list(range(20))
    assert numbers != sorted(numbers)


@pytest.mark.parametrize("distribution", list(LatencyDistribution))
def test_latency_has_the_requested_mean(distribution: LatencyDistribution) -> None:
    latency = Latency(Random(4), distribution, MEAN_MS)
    draws = [latency.draw_s() for _ in range(4000)]
    assert sum(draws) / len(draws) == pytest.approx(MEAN_MS / 1000, rel=0.05)
    assert min(draws) >= 0


def test_uniform_latency_stays_below_twice_the_mean() -> None:
    latency = Latency(Random(4), LatencyDistribution.UNIFORM, MEAN_MS)
    assert max(latency.draw_s() for _ in range(4000)) <= 2 * MEAN_MS / 1000


def delays_of(harness: Harness) -> list[float]:
    return [delay_s for delay_s, _, _ in harness.clock.due]


def test_slow_fault_multiplies_latency_until_healed() -> None:
    harness = Harness()
    for factor in (10, 1):
        harness.network.slow(factor)
        harness.send("n0", "n1")
    assert delays_of(harness) == pytest.approx([10 * MEAN_MS / 1000, MEAN_MS / 1000])


def test_slow_fault_also_applies_without_base_latency() -> None:
    harness = Harness(mean_ms=0)
    harness.network.slow(3)
    harness.send("n0", "n1")
    assert delays_of(harness) == pytest.approx([3 * SLOW_LATENCY_MIN_S])


def test_loss_fault_drops_given_fraction_until_healed() -> None:
    harness = Harness()
    harness.network.lose(0.5)
    for _ in range(400):
        harness.send("n0", "n1")
    harness.clock.run()
    assert 150 < len(harness.arrived) < 250
    assert harness.network.traffic.lost == 400 - len(harness.arrived)
    harness.network.lose(0)
    harness.arrived.clear()
    for _ in range(100):
        harness.send("n0", "n1")
    harness.clock.run()
    assert len(harness.arrived) == 100


def test_client_messages_are_never_dropped() -> None:
    harness = Harness()
    harness.network.lose(1.0)
    harness.send(harness.client, "n0", text="request")
    harness.send("n0", harness.client, text="reply")
    harness.send("n0", "lin-kv", **READ)
    harness.clock.run()
    assert [dest for dest, _ in harness.arrived] == ["n0", harness.client]


def test_duplicate_fault_affects_only_messages_between_nodes() -> None:
    harness = Harness()
    harness.network.duplicate(1.0)
    harness.send("n0", "n1", text="twice")
    harness.send(harness.client, "n0", text="once")
    harness.send("n1", "lin-kv", **READ)
    harness.clock.run()
    assert Counter(dest for dest, _ in harness.arrived) == {"n1": 3, "n0": 1}
    assert harness.network.traffic.by_peer == {"nodes": 1, "lin-kv": 2}
    harness.network.duplicate(0)
    harness.send("n0", "n1")
    assert len(harness.clock.due) == 1


class RecordingTap:
    """Records the outcome of each message."""

    def __init__(self) -> None:
        self.outcomes: list[str] = []

    def sent(self, message: Envelope) -> int:
        self.outcomes.append(f"{message.src} to {message.dest}")
        return len(self.outcomes) - 1

    def arrived(self, number: int) -> None:
        self.outcomes[number] += " arrived"

    def lost(self, number: int) -> None:
        self.outcomes[number] += " lost"


def test_tap_receives_the_outcome_of_every_message() -> None:
    tap = RecordingTap()
    harness = Harness(tap=tap)
    harness.network.partition({"n1": ["n0"]})
    harness.send("n0", "n1")
    harness.send("n1", "n0")
    harness.send("n1", "lin-kv", **READ)
    harness.send(harness.client, "n2")
    harness.network.detach_node("n2")
    for _ in range(BACKLOG_MAX + 1):
        harness.send(harness.client, "n2")
    harness.clock.run()
    harness.start("n2")
    harness.network.deliver_backlog("n2")
    assert tap.outcomes == [
        "n0 to n1 lost",
        "n1 to n0 arrived",
        "n1 to lin-kv arrived",
        *["c0 to n2 arrived"] * (1 + BACKLOG_MAX),
        "c0 to n2 lost",
        "lin-kv to n1 arrived",
    ]


def test_partition_drops_in_flight_messages() -> None:
    harness = Harness()
    harness.send("n0", "n1", text="under way")
    harness.network.partition({"n1": ["n0"]})
    harness.send("n1", "n0", text="the other way")
    harness.send("n2", "n1", text="from a third")
    harness.clock.run()
    assert harness.arrived == [("n0", {"text": "the other way"}), ("n1", {"text": "from a third"})]
    harness.network.partition({})
    harness.send("n0", "n1", text="healed")
    harness.clock.run()
    assert harness.arrived[-1] == ("n1", {"text": "healed"})


def test_partition_does_not_affect_services_or_clients() -> None:
    harness = Harness()
    harness.network.partition({node: ["n0", "n1", "n2"] for node in ("n0", "n1", "n2")})
    harness.send("n0", "lin-kv", **READ)
    harness.send(harness.client, "n0", text="request")
    harness.clock.run()
    assert harness.arrived == [("n0", {"text": "request"}), ("n0", KEY_NOT_FOUND)]


def test_restarted_node_gets_the_messages_for_its_predecessor_after_init() -> None:
    harness, ids = Harness(), []

    def receive(message: Envelope) -> None:
        ids.append(message.id)
        harness.receive(message)

    harness.send("n1", "lin-kv", **READ)
    harness.network.detach_node("n1")
    harness.send(harness.client, "n1", text="while down")
    harness.clock.run()
    harness.send("n0", "n1", text="in flight")
    harness.network.attach_node("n1", receive)
    harness.send(harness.client, "n1", text="init")
    harness.clock.run()
    assert harness.arrived == [("n1", {"text": "init"})]
    harness.network.deliver_backlog("n1")
    bodies = [body for _, body in harness.arrived[1:]]
    assert bodies == [{"text": "while down"}, KEY_NOT_FOUND, {"text": "in flight"}]
    assert max(ids[1:]) < ids[0]


def test_node_that_is_down_keeps_only_its_first_ten_messages() -> None:
    harness = Harness()
    harness.network.detach_node("n1")
    for number in range(12):
        harness.send("n0", "n1", number=number)
    harness.clock.run()
    assert (harness.arrived, harness.network.traffic.lost) == ([], 2)
    harness.start("n1")
    harness.network.deliver_backlog("n1")
    assert [body["number"] for _, body in harness.arrived] == [*range(10)]


def test_message_to_closed_client_raises_and_is_not_counted() -> None:
    harness = Harness()
    harness.network.detach_client(harness.client)
    with pytest.raises(ClientClosed, match=harness.client):
        harness.send("n0", harness.client, text="late reply")
    assert harness.arrived == []
    assert harness.network.traffic.total == 0
    assert harness.network.attach_client(harness.receive) != harness.client


def test_unknown_destination_raises() -> None:
    with pytest.raises(UnknownAddress, match="n9"):
        Harness().send("n0", "n9")


def test_unknown_source_raises() -> None:
    with pytest.raises(UnknownAddress, match="n9") as raised:
        Harness().send("n9", "n0")
    assert raised.value.field == "src"


def test_message_from_closed_client_raises() -> None:
    harness = Harness()
    harness.network.detach_client(harness.client)
    with pytest.raises(ClientClosed, match=harness.client):
        harness.send(harness.client, "n0")


def test_service_replies_to_client_directly() -> None:
    harness = Harness()
    harness.send(harness.client, "lin-kv", **READ)
    assert harness.arrived == [(harness.client, KEY_NOT_FOUND)]
    assert (harness.network.traffic.clients, harness.network.traffic.servers) == (2, 0)


@pytest.mark.parametrize(
    ("body", "replies", "problem"),
    [
        ({"type": "delete", "key": "k", "msg_id": 1}, 0, "a request of an unknown type"),
        ({"type": "read", "key": "k"}, 1, 'a read without "msg_id"'),
        ({"type": "write", "key": "k"}, 1, 'a write without "value"'),
        ({"type": "cas", "key": "k", "to": 1, "msg_id": 1}, 1, 'a cas without "from"'),
    ],
)
def test_invalid_service_request_is_reported(
    body: dict[str, Any], replies: int, problem: str
) -> None:
    harness = Harness(mean_ms=0)
    harness.send("n0", "lin-kv", **body)
    [error] = harness.network.diagnostics.errors
    assert (len(harness.arrived), error.problem) == (replies, f"sent lin-kv {problem}")
    assert msgspec.json.decode(error.line)["body"] == body


def test_traffic_counts_each_message_once_by_category() -> None:
    harness = Harness(mean_ms=0)
    harness.send(harness.client, "n0")
    harness.send("n0", "n1")
    harness.send("n1", "n0")
    harness.send("n0", "lin-kv", **READ)
    harness.send("n0", harness.client)
    traffic = harness.network.traffic
    assert traffic.clients == 2
    assert traffic.by_peer == {"nodes": 2, "lin-kv": 2}
    assert (traffic.servers, traffic.total) == (4, 6)
