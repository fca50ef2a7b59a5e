"""A streams group under random actions: lost responses, timeouts, restarts and topic deletion."""

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from tests.support.core.streams_clients import (
    REBALANCE_MS,
    SESSION_MS,
    StreamsBroker,
    Thread,
    check_owners,
)
from tests.support.sweeps import sample
from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.task_assignor import Role


class StreamsGroupMachine(RuleBasedStateMachine):
    """Members join, leave and stall. The final assignment must be balanced."""

    def __init__(self) -> None:
        super().__init__()
        self.broker = StreamsBroker(lines=3, words=3, counts=3)
        self.threads: list[Thread] = []
        self.count = 0

    def pick(self, index: int) -> Thread:
        return self.threads[index % len(self.threads)]

    @precondition(lambda self: len(self.threads) < self.broker.limits.size_max)
    @rule(process=st.sampled_from("pqr"))
    def join(self, process: str) -> None:
        self.count += 1
        self.threads.append(Thread(self.broker, f"m{self.count}", process))
        self.threads[-1].step()

    @precondition(lambda self: self.threads)
    @rule(index=st.integers(0), is_slow=st.booleans(), is_lost=st.booleans())
    def heartbeat(self, index: int, is_slow: bool, is_lost: bool) -> None:
        thread = self.pick(index)
        thread.heartbeat(is_lost=is_lost)
        if not is_slow:
            thread.finish_closing()

    @precondition(lambda self: self.threads)
    @rule(index=st.integers(0), is_killed=st.booleans())
    def leave(self, index: int, is_killed: bool) -> None:
        thread = self.pick(index)
        self.threads.remove(thread)
        if not is_killed:
            thread.leave()

    @rule(duration_ms=st.sampled_from([1, 1_000, SESSION_MS - 1, SESSION_MS, REBALANCE_MS]))
    def wait(self, duration_ms: int) -> None:
        self.broker.wait(duration_ms)

    @rule()
    def restart(self) -> None:
        self.broker.restart()

    @rule(standby_count=st.integers(0, 2))
    def set_standby_count(self, standby_count: int) -> None:
        self.broker.standby_count = standby_count

    @rule()
    def delete_or_recreate_topic(self) -> None:
        if self.broker.topics.pop("words", None) is None:
            self.broker.create("words", 3)

    @rule()
    def settle(self) -> None:
        """The group converges to a balanced assignment that heartbeats no longer change."""
        if "words" not in self.broker.topics:
            self.broker.create("words", 3)
        # Run long enough for killed members to expire.
        for _ in range(50):
            self.broker.wait(SESSION_MS // 2)
            for thread in self.threads:
                thread.step()
        assert self.broker.group.state is (GroupState.STABLE if self.threads else GroupState.EMPTY)
        if not self.threads:
            return
        active = [name for thread in self.threads for name in thread.task_ids()]
        assert sorted(active) == [f"{part}_{number}" for part in (0, 1) for number in range(3)]
        processes = {thread.process: None for thread in self.threads}
        copies = min(self.broker.standby_count, len(processes) - 1)
        standbys = [name for thread in self.threads for name in thread.task_ids(Role.STANDBY)]
        assert len(standbys) == 3 * copies
        save_count = len(self.broker.saved)
        for thread in self.threads:
            thread.step()
        assert len(self.broker.saved) == save_count, "M8: an unchanged group was saved"

    @invariant()
    def no_task_has_two_owners(self) -> None:
        check_owners(self.threads, self.broker.group)


TestStreamsGroupMachine = StreamsGroupMachine.TestCase
TestStreamsGroupMachine.settings = settings(
    max_examples=sample(25, sweep=100), stateful_step_count=30
)
