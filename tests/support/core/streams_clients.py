"""A streams group with model members, which track their tasks."""

import itertools
from dataclasses import replace
from types import SimpleNamespace

from tidings.core.membership.classic_group import GroupLimits
from tidings.core.membership.document import (
    AnyGroupDocument,
    StreamsGroupDocument,
    decode_group,
    encode_group,
)
from tidings.core.membership.messages import (
    JOINS,
    LEAVES,
    Answer,
    Effect,
    GroupError,
    Save,
    StreamsAnswer,
    StreamsHeartbeat,
    Ticket,
)
from tidings.core.membership.streams_group import StreamsGroup, new_document
from tidings.core.membership.streams_members import stored
from tidings.core.membership.task_assignor import Role, Task
from tidings.core.membership.topology import InternalTopic, Subtopology, Topology
from tidings.core.topics import Topic
from tidings.types import Slot

SESSION_MS = 10_000
REBALANCE_MS = 30_000


def internal_topic(name: str, partition_count: int = 0) -> InternalTopic:
    return InternalTopic(name, partition_count, 0, {})


def subtopology(
    name: str,
    *sources: str,
    repartitioned: tuple[InternalTopic, ...] = (),
    sinks: tuple[str, ...] = (),
    changelogs: tuple[str, ...] = (),
    joined: tuple[str, ...] = (),
) -> Subtopology:
    changelog_topics = [internal_topic(topic) for topic in changelogs]
    copartition_groups = [list(joined)] if joined else []
    return Subtopology(
        name, list(sources), list(repartitioned), list(sinks), changelog_topics, copartition_groups
    )


WORD_COUNT = Topology(
    0,
    [
        subtopology("0", "lines", sinks=("words",)),
        subtopology("1", repartitioned=(internal_topic("words"),), changelogs=("counts",)),
    ],
)
"""A word count topology, whose second subtopology is stateful."""


class StreamsBroker:
    """The group's state machine, the topics, and the durable state."""

    def __init__(self, topology: Topology = WORD_COUNT, **partition_counts: int) -> None:
        self.topology = topology
        self.topics: dict[str, Topic] = {}
        self.limits = GroupLimits(size_max=6)
        self.now_ms = 0
        self.saved: list[AnyGroupDocument] = []
        self.group = StreamsGroup(self.limits, self.topic_metadata, new_document())
        self.standby_count = self.initial_delay_ms = 0
        self._tickets = itertools.count(1)
        self._responses: dict[Ticket, object] = {}
        for name, count in partition_counts.items():
            self.create(name, count)

    def create(self, name: str, count: int) -> None:
        topic_id = f"{name}{count}".encode().ljust(16, b"\0")
        self.topics[name] = Topic(topic_id, count, {}, Slot(0), 0)

    def topic_metadata(self) -> SimpleNamespace:
        ids = {topic.topic_id: name for name, topic in self.topics.items()}
        return SimpleNamespace(topics=self.topics, topic_ids=ids)

    def apply_effects(self, effects: list[Effect]) -> None:
        """Apply effects in order, as `LiveGroup` does."""
        for effect in effects:
            if isinstance(effect, Save):
                document = decode_group(encode_group(effect.document))
                assert document == effect.document
                assert isinstance(document, StreamsGroupDocument)
                epochs = [previous.epoch for previous in self.saved[-1:]]  # type: ignore[union-attr]
                assert all(epoch <= document.epoch for epoch in epochs), "M8: the epoch decreased"
                self.saved.append(document)
            else:
                assert effect.ticket not in self._responses, "M1: answered twice"
                self._responses[effect.ticket] = effect.body
        current = [stored(replace(member)) for member in self.group.members.all()]
        assert self.group.document.members == current, "the group document is stale"

    def heartbeat(self, request: StreamsHeartbeat) -> StreamsAnswer:
        ticket = Ticket(next(self._tickets))
        effects = self.group.streams_heartbeat(ticket, request, self.now_ms)
        self.apply_effects(effects)
        assert isinstance(effects[-1], Answer), "M8: the response must follow the save"
        response = self._responses[ticket]
        assert isinstance(response, StreamsAnswer)
        return response

    def wait(self, duration_ms: int) -> None:
        end_ms = self.now_ms + duration_ms
        for _ in range(100):
            deadline_ms = self.group.next_deadline_ms
            if deadline_ms is None or deadline_ms > end_ms:
                self.now_ms = end_ms
                return
            self.now_ms = max(self.now_ms, deadline_ms)
            self.apply_effects(self.group.advance(self.now_ms))
        raise AssertionError("M5: an expired deadline is never cleared")

    def restart(self) -> None:
        """Restart from the durable state."""
        document = self.saved[-1] if self.saved else new_document()
        assert isinstance(document, StreamsGroupDocument)
        self.group = StreamsGroup(self.limits, self.topic_metadata, document, self.now_ms)


class Thread:
    """A member that behaves like a Kafka Streams thread."""

    def __init__(self, broker: StreamsBroker, name: str, process: str = "") -> None:
        self.broker = broker
        self.name, self.process = name, process or name
        self.endpoint: tuple[str, int] | None = None
        self.epoch = JOINS
        # The assigned tasks, and the revoked tasks that are still closing.
        self.tasks: dict[Task, None] = {}
        self.closing: dict[Task, None] = {}
        # Whether to report the tasks, because they changed or a response may have been lost.
        self.must_report_tasks = True
        self.last: StreamsAnswer = StreamsAnswer()

    def request(self, **overrides: object) -> StreamsHeartbeat:
        is_joining = self.epoch == JOINS
        values = {
            "member_id": self.name,
            "epoch": self.epoch,
            "session_timeout_ms": SESSION_MS,
            "rebalance_timeout_ms": REBALANCE_MS if is_joining else None,
            "topology": self.broker.topology if is_joining else None,
            "process_id": self.process if is_joining else None,
            "endpoint": self.endpoint if is_joining else None,
            # Report no tasks while some are closing, so that the member still owns them.
            "owned": tuple(self.tasks) if self.must_report_tasks and not self.closing else None,
            "standby_count": self.broker.standby_count,
            "initial_delay_ms": self.broker.initial_delay_ms,
        }
        return StreamsHeartbeat(**{**values, **overrides})  # type: ignore[arg-type]

    def heartbeat(self, *, is_lost: bool = False, **overrides: object) -> GroupError:
        """Send a heartbeat and apply the response, unless it is lost."""
        request = self.request(**overrides)
        response = self.broker.heartbeat(request)
        if is_lost:
            self.must_report_tasks = True
            return GroupError.NONE
        self.last = response
        if response.error is not GroupError.NONE:
            self.drop_all()
            return response.error
        self.must_report_tasks = self.must_report_tasks and request.owned is None
        self.epoch = response.epoch
        if response.tasks is not None:
            target = dict.fromkeys(response.tasks)
            self.closing = {task: None for task in self.tasks if task not in target}
            self.must_report_tasks |= list(target) != list(self.tasks)
            self.tasks = {**target, **self.closing}
        return response.error

    def finish_closing(self) -> None:
        for task in self.closing:
            del self.tasks[task]
        self.closing = {}

    def drop_all(self) -> None:
        self.epoch, self.must_report_tasks = JOINS, True
        self.tasks, self.closing = {}, {}

    def step(self) -> None:
        """Perform all pending actions."""
        self.heartbeat()
        self.finish_closing()

    def leave(self) -> GroupError:
        response = self.broker.heartbeat(self.request(epoch=LEAVES, topology=None, owned=None))
        self.drop_all()
        return response.error

    def task_ids(self, role: Role = Role.ACTIVE) -> list[str]:
        """Return the ids of the tasks in a role, in Kafka's format, such as `0_1`."""
        return sorted(f"{task[1]}_{task.partition}" for task in self.tasks if task.role is role)


def settle(*threads: Thread, rounds: int = 4) -> None:
    for _ in range(rounds):
        for thread in threads:
            thread.step()


def check_owners(threads: list[Thread], group: StreamsGroup) -> None:
    """Assert that no task is active twice, and that no process holds a task twice."""
    workers: dict[tuple[str, int], str] = {}
    holders: dict[tuple[str, str, int], str] = {}
    for thread in threads:
        if thread.name not in group.members:
            continue
        for role, name, partition in thread.tasks:
            if role is Role.ACTIVE:
                other = workers.setdefault((name, partition), thread.name)
                assert other == thread.name, f"M7: {other} and {thread.name} work on {name}"
            other = holders.setdefault((thread.process, name, partition), thread.name)
            assert other == thread.name, f"M7: {other} and {thread.name} share {name} on disk"
