"""StreamsGroupHeartbeat (KIP-1071): task assignment, standbys, statuses and commits."""

import pytest

from tests.support.core.streams_clients import (
    REBALANCE_MS,
    SESSION_MS,
    StreamsBroker,
    Thread,
    settle,
    subtopology,
)
from tidings.core.membership.classic_group import GroupState
from tidings.core.membership.messages import LEAVES, Claim, GroupError
from tidings.core.membership.streams_members import StreamsMember, StreamsMembers, restored, stored
from tidings.core.membership.subscription import read_assignment
from tidings.core.membership.task_assignor import Role, Task
from tidings.core.membership.task_partitions import as_classic
from tidings.core.membership.topology import StatusCode, Topology
from tidings.types import TopicPartition


def broker_with_topics(**other_topics: int) -> StreamsBroker:
    """Return a broker that has all topics of the topology, with two partitions each."""
    return StreamsBroker(lines=2, words=2, counts=2, **other_topics)


def test_first_member_gets_all_tasks_with_its_first_heartbeat() -> None:
    broker = broker_with_topics()
    thread = Thread(broker, "m1")
    thread.heartbeat()
    assert thread.task_ids() == ["0_0", "0_1", "1_0", "1_1"]
    assert (broker.group.state, thread.last.statuses) == (GroupState.STABLE, ())


def test_unchanged_heartbeat_saves_nothing_and_returns_no_assignment() -> None:
    broker = broker_with_topics()
    thread = Thread(broker, "m1")
    settle(thread)
    save_count = len(broker.saved)
    thread.heartbeat()
    assert (thread.last.tasks, len(broker.saved)) == (None, save_count)


@pytest.mark.guarantee(name="partition-handover")
def test_m7_task_moves_only_after_its_owner_has_closed_it() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first)
    second.heartbeat()
    assert (second.task_ids(), second.last.is_waiting) == ([], True)
    for _ in range(3):
        first.heartbeat()  # Revocation is not acknowledged yet.
        second.heartbeat()
        assert second.task_ids() == []
    first.finish_closing()
    first.heartbeat()
    second.heartbeat()
    assert (first.task_ids(), second.task_ids()) == (["0_0", "1_0"], ["0_1", "1_1"])


def test_m7_task_pending_revocation_stays_owned_after_a_restart() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first)
    second.heartbeat()
    first.heartbeat()
    broker.restart()
    second.heartbeat()
    assert (len(first.closing), second.task_ids()) == (2, [])


def test_m7_task_becomes_active_only_after_the_local_standby_is_closed() -> None:
    task, standby = Task(Role.ACTIVE, "0", 0), Task(Role.STANDBY, "0", 0)
    members = StreamsMembers()
    standby_owner = StreamsMember(
        member_id="m1", instance_id=None, process_id="p", assigned={standby: 1}
    )
    same_process = StreamsMember(
        member_id="m2", instance_id=None, process_id="p", target={task: None}
    )
    other_process = StreamsMember(
        member_id="m3", instance_id=None, process_id="q", target={task: None}
    )
    for member in (standby_owner, same_process, other_process):
        members.add(member)
    members.reconcile(standby_owner, [standby], 2)
    members.reconcile(same_process, [], 2)
    assert same_process.assigned == {}
    members.reconcile(standby_owner, [], 2)
    members.reconcile(same_process, [], 2)
    members.reconcile(other_process, [], 2)
    assert (same_process.assigned, other_process.assigned) == ({task: 2}, {})


def test_m7_process_never_holds_a_task_twice() -> None:
    broker = broker_with_topics()
    broker.standby_count = 1
    first, second, other = (
        Thread(broker, "m1", "p"),
        Thread(broker, "m2", "p"),
        Thread(broker, "m3"),
    )
    settle(first, second, other)
    standbys = [name for thread in (first, second, other) for name in thread.task_ids(Role.STANDBY)]
    assert sorted(first.task_ids() + second.task_ids() + other.task_ids()) == [
        "0_0",
        "0_1",
        "1_0",
        "1_1",
    ]
    assert sorted(standbys) == ["1_0", "1_1"]
    other.leave()
    settle(first, second)
    assert first.task_ids(Role.STANDBY) + second.task_ids(Role.STANDBY) == []


def test_standby_takes_over_when_the_owner_is_gone() -> None:
    broker = broker_with_topics()
    broker.standby_count = 1
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first, second)
    (standby_task,) = second.task_ids(Role.STANDBY)
    assert standby_task in first.task_ids()
    first.leave()
    second.heartbeat()
    assert standby_task not in second.task_ids(), (
        "the standby must release its state directory first"
    )
    settle(second)
    assert (second.task_ids(), second.task_ids(Role.STANDBY)) == (["0_0", "0_1", "1_0", "1_1"], [])


def test_m9_member_is_removed_after_the_session_timeout() -> None:
    broker = broker_with_topics()
    settle(Thread(broker, "m1"))
    broker.wait(SESSION_MS - 1)
    assert broker.group.members
    broker.wait(1)
    assert broker.group.state is GroupState.EMPTY


def test_m9_member_is_removed_after_the_revocation_timeout() -> None:
    broker = broker_with_topics()
    slow, other = Thread(broker, "m1"), Thread(broker, "m2")
    settle(slow)
    other.heartbeat()
    for _ in range(REBALANCE_MS // 5_000):
        slow.heartbeat()
        other.heartbeat()
        broker.wait(5_000)
    assert slow.heartbeat() is GroupError.UNKNOWN_MEMBER_ID
    other.heartbeat()
    assert len(other.task_ids()) == 4


def test_assignment_is_resent_after_a_lost_response() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first)
    second.heartbeat()
    settle(first)
    second.heartbeat(is_lost=True)
    second.heartbeat()
    assert second.task_ids() == ["0_1", "1_1"]


def test_group_is_not_ready_until_its_topics_exist() -> None:
    broker = StreamsBroker()
    thread = Thread(broker, "m1")
    thread.heartbeat()
    assert (thread.last.statuses[0].code, thread.task_ids()) == (
        StatusCode.MISSING_SOURCE_TOPICS,
        [],
    )
    assert (broker.group.state, thread.last.is_waiting) == (GroupState.NOT_READY, True)
    broker.create("lines", 2)
    thread.heartbeat()
    assert [topic.name for topic in thread.last.missing] == ["words", "counts"]
    for topic in thread.last.missing:
        broker.create(topic.name, topic.partition_count)
    thread.heartbeat()
    assert (len(thread.task_ids()), thread.last.statuses) == (4, ())
    broker.restart()
    assert broker.group.state is GroupState.STABLE


def test_deleting_a_source_topic_revokes_all_tasks() -> None:
    broker = broker_with_topics()
    thread = Thread(broker, "m1")
    settle(thread)
    del broker.topics["lines"]
    broker.wait(1_000)
    thread.step()
    assert (thread.task_ids(), broker.group.state) == ([], GroupState.NOT_READY)


def test_group_honors_the_initial_rebalance_delay() -> None:
    broker = broker_with_topics()
    broker.initial_delay_ms = 3_000
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first, second)
    assert (first.task_ids(), first.last.statuses[0].code) == ([], StatusCode.ASSIGNMENT_DELAYED)
    assert (first.epoch, broker.group.state) == (1, GroupState.ASSIGNING)
    broker.wait(3_000)
    first.heartbeat()
    second.heartbeat()
    assert (first.task_ids(), second.task_ids()) == (["0_0", "1_0"], ["0_1", "1_1"])


def test_changing_the_standby_count_reassigns_tasks() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first, second)
    broker.standby_count = 1
    settle(first, second)
    assert (first.task_ids(Role.STANDBY), second.task_ids(Role.STANDBY)) == (["1_1"], ["1_0"])


@pytest.mark.parametrize("member_id", ["m1", "expired"])
def test_shutdown_request_of_a_leaving_member_reaches_the_others(member_id: str) -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first, second)
    leave = {"epoch": LEAVES, "topology": None, "owned": None, "must_shut_down": True}
    broker.heartbeat(Thread(broker, member_id).request(**leave))
    second.heartbeat()
    assert [status.code for status in second.last.statuses] == [StatusCode.SHUTDOWN_APPLICATION]


def test_shutdown_request_is_sent_until_the_group_is_empty() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first, second)
    first.heartbeat(must_shut_down=True)
    second.heartbeat()
    (status,) = second.last.statuses
    assert (status.code, "m1" in status.detail) == (StatusCode.SHUTDOWN_APPLICATION, True)
    first.leave()
    second.leave()
    second.heartbeat()
    assert second.last.statuses == ()


@pytest.mark.parametrize(
    ("overrides", "text"),
    [
        ({"topology": Topology(0, [subtopology("0", "other")])}, "another application.id"),
        ({"owned": (Task(Role.ACTIVE, "7", 0),)}, "no subtopology 7"),
    ],
)
def test_incompatible_heartbeat_is_rejected_and_changes_nothing(
    overrides: dict[str, object], text: str
) -> None:
    broker = broker_with_topics()
    settle(Thread(broker, "m1"))
    save_count = len(broker.saved)
    newcomer = Thread(broker, "m2")
    assert newcomer.heartbeat(**overrides) is GroupError.INVALID_REQUEST
    assert text in str(newcomer.last.reason)
    assert len(broker.saved) == save_count


def test_unexpected_member_epoch_is_fenced() -> None:
    broker = broker_with_topics()
    thread = Thread(broker, "m1")
    settle(thread)
    for epoch in (thread.epoch + 1, thread.epoch - 1):
        response = broker.heartbeat(thread.request(epoch=epoch))
        assert response.error is GroupError.FENCED_MEMBER_EPOCH


def test_commit_with_an_old_epoch_is_valid_only_for_retained_tasks() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first)
    before = first.epoch

    def commit(name: str, epoch: int, topic: str, partition: int) -> GroupError:
        partitions = [TopicPartition(topic, partition)]
        return broker.group.check_commit(Claim(name), epoch, broker.now_ms, partitions)

    settle(first, second)
    assert commit("m1", before, "lines", 0) is GroupError.NONE
    assert commit("m1", before, "words", 0) is GroupError.NONE
    assert commit("m1", before, "lines", 1) is GroupError.STALE_MEMBER_EPOCH
    assert commit("m2", second.epoch, "lines", 1) is GroupError.NONE
    assert commit("m2", second.epoch + 1, "lines", 1) is GroupError.STALE_MEMBER_EPOCH
    assert commit("m3", 1, "lines", 1) is GroupError.UNKNOWN_MEMBER_ID
    assert broker.group.is_subscribed("words")
    assert not broker.group.is_subscribed("counts")


def test_members_receive_the_endpoint_of_each_partition() -> None:
    broker = broker_with_topics()
    broker.standby_count = 1
    threads = [Thread(broker, "m1", "p"), Thread(broker, "m2", "p"), Thread(broker, "m3")]
    threads[0].endpoint = threads[1].endpoint = ("p", 1)
    threads[2].endpoint = ("q", 2)
    settle(*threads)
    first = threads[0].last
    assert first.partitions is not None
    by_endpoint = {host.endpoint: host for host in first.partitions}
    active = [name for host in first.partitions for name in host.active]
    assert sorted(active) == [(topic, number) for topic in ("lines", "words") for number in (0, 1)]
    standby = [name for host in first.partitions for name in host.standby]
    assert sorted(standby) == [("words", 0), ("words", 1)]
    assert len(by_endpoint) == 2, "members of a process share an endpoint"
    broker.restart()
    threads[0].heartbeat(partitions_epoch=first.partitions_epoch)
    assert threads[0].last.partitions is None, "unchanged endpoints were resent"


def test_streams_group_is_described_in_the_classic_format() -> None:
    broker = broker_with_topics()
    first, second = Thread(broker, "m1"), Thread(broker, "m2")
    settle(first, second)
    classic = as_classic(broker.group.document, broker.topic_metadata())
    assert (classic.protocol_type, classic.leader) == ("streams", "m1")
    assert read_assignment(classic.members[1].assignment) == [("lines", 1), ("words", 1)]


def test_closed_streams_group_refuses_heartbeats() -> None:
    broker = broker_with_topics()
    broker.group.close()
    assert Thread(broker, "m1").heartbeat() is GroupError.COORDINATOR_NOT_AVAILABLE


def test_streams_member_survives_a_round_trip() -> None:
    task = Task(Role.ACTIVE, "0", 0)
    member = StreamsMember(
        member_id="m",
        instance_id=None,
        rack_id="rack",
        client_id="client",
        client_host="host",
        session_timeout_ms=1,
        rebalance_timeout_ms=2,
        epoch=4,
        previous_epoch=3,
        assigned={task: 3},
        revoking={Task(Role.ACTIVE, "0", 1): 2},
        target={task: None},
        process_id="p",
        client_tags={"zone": "a"},
    )
    assert restored(stored(member)) == member
