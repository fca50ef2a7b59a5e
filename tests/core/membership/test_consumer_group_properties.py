"""A consumer group under random actions: both protocols, lost responses and timeouts."""

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from tests.support.core.consumer_clients import (
    REBALANCE_MS,
    SESSION_MS,
    Broker,
    ClassicClient,
    Client,
    check_owners,
)
from tests.support.sweeps import sample
from tidings.core.membership.classic_group import GroupState

TOPICS = st.sampled_from([("a",), ("b",), ("a", "b")])


class ConsumerGroupMachine(RuleBasedStateMachine):
    """Clients join, leave and stall. The final assignment must be balanced."""

    def __init__(self) -> None:
        super().__init__()
        self.broker = Broker(a=3, b=2)
        self.clients: list[Client | ClassicClient] = []
        self.count = 0

    def pick(self, index: int) -> Client | ClassicClient:
        return self.clients[index % len(self.clients)]

    @precondition(lambda self: len(self.clients) < self.broker.limits.size_max)
    @rule(topics=TOPICS, kind=st.sampled_from(["new", "new", "eager", "cooperative"]))
    def join(self, topics: tuple[str, ...], kind: str) -> None:
        self.count += 1
        name = f"m{self.count}"
        self.clients.append(
            Client(self.broker, name, *topics)
            if kind == "new"
            else ClassicClient(self.broker, name, *topics, is_eager=kind == "eager")
        )
        self.clients[-1].step()

    @precondition(lambda self: self.clients)
    @rule(index=st.integers(0), is_slow=st.booleans(), is_lost=st.booleans())
    def heartbeat(self, index: int, is_slow: bool, is_lost: bool) -> None:
        client = self.pick(index)
        if isinstance(client, ClassicClient):
            client.step()
            return
        client.heartbeat(is_lost=is_lost)
        if not is_slow:
            client.finish_revoking()

    @precondition(lambda self: self.clients)
    @rule(index=st.integers(0))
    def leave(self, index: int) -> None:
        client = self.pick(index)
        self.clients.remove(client)
        if isinstance(client, Client):
            client.leave()

    @rule(duration_ms=st.sampled_from([1, 1_000, SESSION_MS - 1, SESSION_MS, REBALANCE_MS]))
    def wait(self, duration_ms: int) -> None:
        self.broker.wait(duration_ms)

    @rule()
    def restart(self) -> None:
        self.broker.restart()
        for client in self.clients:
            if isinstance(client, ClassicClient):
                client.drop_all()

    @rule(topic=st.sampled_from("ab"))
    def add_partition(self, topic: str) -> None:
        self.broker.create(topic, min(6, self.broker.topics[topic].partition_count + 1))

    @rule()
    def settle(self) -> None:
        """The group converges to a balanced assignment that heartbeats no longer change."""
        # Run long enough for departed members to expire. Some steps only receive a response, so
        # clients need several steps per session timeout.
        for _ in range(60):
            self.broker.wait(SESSION_MS // 4)
            for client in self.clients:
                client.step()
        assigned = [name for client in self.clients for name in client.owned]
        expected = [
            (topic.topic_id, number)
            for name, topic in self.broker.topics.items()
            if any(name in client.topics for client in self.clients)
            for number in range(topic.partition_count)
        ]
        assert self.broker.group.state is (GroupState.STABLE if self.clients else GroupState.EMPTY)
        assert sorted(assigned) == sorted(expected)
        save_count = len(self.broker.saved)
        for client in self.clients:
            client.step()
        assert len(self.broker.saved) == save_count, "M8: an unchanged group was saved"

    @invariant()
    def no_partition_has_two_owners(self) -> None:
        check_owners(self.clients, self.broker.group)


TestConsumerGroupMachine = ConsumerGroupMachine.TestCase
TestConsumerGroupMachine.settings = settings(
    max_examples=sample(25, sweep=100), stateful_step_count=30
)


def test_new_partition_of_a_topic_that_only_a_follower_reads_is_assigned() -> None:
    machine = ConsumerGroupMachine()
    machine.join(kind="eager", topics=("b",))
    machine.join(kind="eager", topics=("a",))
    machine.settle()
    machine.add_partition(topic="a")
    machine.settle()
    assert [len(client.owned) for client in machine.clients] == [2, 4]
