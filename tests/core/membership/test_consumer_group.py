"""ConsumerGroupHeartbeat (KIP-848): assignment, reconciliation, fencing and commits."""

import pytest

from tests.support.core.consumer_clients import REBALANCE_MS, SESSION_MS, Broker, Client, topic_id
from tidings.core.membership.classic_group import GroupLimits, GroupState
from tidings.core.membership.consumer_group import ASSIGNED_PER_MS, LARGE_GROUP_MEMBERS
from tidings.core.membership.messages import LEAVES_FOR_NOW, Answer, Claim, GroupError, Save
from tidings.types import TopicPartition

A = topic_id("a")


def partition_numbers(client: Client) -> list[int]:
    return [number for _, number in client.owned]


def settle(*clients: Client, rounds: int = 4) -> None:
    for _ in range(rounds):
        for client in clients:
            client.step()


def test_first_member_gets_all_partitions_with_its_first_heartbeat() -> None:
    broker = Broker(a=3)
    client = Client(broker, "m1", "a")
    client.heartbeat()
    assert (client.last.epoch, partition_numbers(client)) == (1, [0, 1, 2])
    assert broker.group.state is GroupState.STABLE


def test_h1_new_member_is_saved_before_the_response() -> None:
    broker = Broker(a=3)
    effects, do = [], broker.apply_effects
    broker.apply_effects = lambda new: (effects.extend(new), do(new))
    Client(broker, "m1", "a").heartbeat()
    assert [type(effect) for effect in effects if type(effect) in (Save, Answer)] == [Save, Answer]


def test_unchanged_heartbeat_saves_nothing_and_returns_no_assignment() -> None:
    broker = Broker(a=3)
    client = Client(broker, "m1", "a")
    settle(client)
    save_count = len(broker.saved)
    client.heartbeat()
    assert (client.last.assignment, len(broker.saved)) == (None, save_count)


@pytest.mark.guarantee(name="partition-handover")
def test_m7_partition_moves_only_after_revocation_is_acknowledged() -> None:
    broker = Broker(a=4)
    first, second = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    settle(first)
    second.heartbeat()
    assert (partition_numbers(second), second.last.is_waiting) == ([], True)
    first.heartbeat()
    assert list(first.revoking) == [(A, 2), (A, 3)]
    for _ in range(3):
        first.heartbeat()  # Revocation is not acknowledged yet.
        second.heartbeat()
        assert partition_numbers(second) == []
    first.finish_revoking()
    first.heartbeat()
    second.heartbeat()
    assert (partition_numbers(first), partition_numbers(second)) == ([0, 1], [2, 3])
    assert second.last.is_waiting is False


def test_m9_member_is_removed_after_the_revocation_timeout() -> None:
    broker = Broker(a=2)
    slow, other = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    settle(slow)
    other.heartbeat()
    for _ in range(REBALANCE_MS // 5_000):
        slow.heartbeat()
        other.heartbeat()
        broker.wait(5_000)
    assert "m1" not in broker.group.members
    assert slow.heartbeat() is GroupError.UNKNOWN_MEMBER_ID
    other.heartbeat()
    assert partition_numbers(other) == [0, 1]


def test_m9_member_is_removed_after_the_session_timeout() -> None:
    broker = Broker(a=2)
    settle(Client(broker, "m1", "a"))
    broker.wait(SESSION_MS - 1)
    assert broker.group.members
    broker.wait(1)
    assert broker.group.state is GroupState.EMPTY


def test_assignment_is_resent_after_a_lost_response() -> None:
    broker = Broker(a=4)
    first, second = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    settle(first)
    second.heartbeat(is_lost=True)
    settle(first)
    second.heartbeat(is_lost=True)
    second.heartbeat()
    assert partition_numbers(second) == [2, 3]
    # The response with the new epoch is lost, so the member sends the previous epoch.
    settle(first, second)
    third = Client(broker, "m3", "a")
    third.heartbeat()
    first.heartbeat(is_lost=True)
    assert first.heartbeat() is GroupError.NONE
    assert first.epoch == 3


def test_unexpected_member_epoch_is_fenced() -> None:
    broker = Broker(a=4)
    client = Client(broker, "m1", "a")
    settle(client)
    for epoch in (client.epoch + 1, client.epoch - 1):
        response = broker.heartbeat(client.request(epoch))
        expected = GroupError.NONE if epoch == 0 else GroupError.FENCED_MEMBER_EPOCH
        assert response.error is expected


def test_assignment_follows_topic_changes() -> None:
    broker = Broker(a=1)
    client = Client(broker, "m1", "a", "later", pattern="x-.*")
    settle(client)
    broker.create("a", 2)
    broker.create("later", 1)
    broker.create("x-1", 1)
    broker.create("y", 1)
    broker.wait(1_000)
    settle(client)
    expected = [(A, 0), (A, 1), (topic_id("later"), 0), (topic_id("x-1"), 0)]
    assert sorted(client.owned) == expected
    assert [broker.group.is_subscribed(name) for name in ("a", "x-2", "y")] == [True, True, False]
    del broker.topics["a"]
    broker.wait(1_000)
    settle(client)
    assert sorted(client.owned) == expected[2:]


def test_subscription_change_revokes_unsubscribed_partitions() -> None:
    broker = Broker(a=1, b=1)
    client = Client(broker, "m1", "a")
    settle(client)
    client.topics, client.needs_full_heartbeat = ("b",), True
    settle(client)
    assert list(client.owned) == [(topic_id("b"), 0)]


@pytest.mark.parametrize(
    ("attributes", "error", "text"),
    [
        ({"pattern": "("}, GroupError.INVALID_REGULAR_EXPRESSION, "missing"),
        ({"assignor": "fair"}, GroupError.UNSUPPORTED_ASSIGNOR, "choose uniform or range"),
    ],
)
def test_unsupported_subscription_is_refused_with_the_reason(
    attributes: dict[str, str], error: GroupError, text: str
) -> None:
    client = Client(Broker(a=1), "m1", "a")
    for name, value in attributes.items():
        setattr(client, name, value)
    assert client.heartbeat() is error
    assert text in (client.last.reason or "")
    assert not client.broker.group.members


def test_assignor_is_chosen_by_majority() -> None:
    broker = Broker(a=3, b=3)
    clients = [Client(broker, f"m{number}", "a", "b") for number in range(3)]
    for client in clients[:2]:
        client.assignor = "range"
    settle(*clients)
    assert [partition_numbers(client) for client in clients] == [[0, 0], [1, 1], [2, 2]]


def test_full_consumer_group_refuses_new_members() -> None:
    broker = Broker(a=1)
    clients = [Client(broker, f"m{number}", "a") for number in range(7)]
    errors = [client.heartbeat() for client in clients]
    assert errors == [GroupError.NONE] * 6 + [GroupError.GROUP_MAX_SIZE_REACHED]


# Static members ---------------------------------------------------------------------------------


def test_static_member_regains_its_partitions_after_a_temporary_leave() -> None:
    broker = Broker(a=4)
    first = Client(broker, "m1", "a", instance="i1")
    second = Client(broker, "m2", "a", instance="i2")
    settle(first, second)
    epoch, old_partitions = first.epoch, list(first.owned)
    assert first.leave(LEAVES_FOR_NOW) is GroupError.NONE
    second.step()
    assert (second.epoch, partition_numbers(second)) == (epoch, [2, 3])
    restarted = Client(broker, "m3", "a", instance="i1")
    restarted.heartbeat()
    assert (restarted.epoch, list(restarted.owned)) == (epoch, old_partitions)


def test_static_member_expires_after_a_temporary_leave() -> None:
    broker = Broker(a=2)
    first, second = Client(broker, "m1", "a", instance="i1"), Client(broker, "m2", "a")
    settle(first, second)
    first.leave(LEAVES_FOR_NOW)
    for _ in range(3):
        broker.wait(SESSION_MS // 2)
        second.step()
    assert partition_numbers(second) == [0, 1]


def test_m6_instance_id_in_use_is_rejected() -> None:
    broker = Broker(a=1)
    first = Client(broker, "m1", "a", instance="i1")
    settle(first)
    assert Client(broker, "m2", "a", instance="i1").heartbeat() is GroupError.UNRELEASED_INSTANCE_ID
    duplicate = Client(broker, "m3", "a", instance="i1")
    assert broker.heartbeat(duplicate.request(1)).error is GroupError.FENCED_INSTANCE_ID


# Offsets ----------------------------------------------------------------------------------------


def test_commit_with_an_old_epoch_is_valid_only_for_retained_partitions() -> None:
    broker = Broker(a=4)
    first, second = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    settle(first)
    old_epoch = first.epoch
    settle(second, first, second)
    assert (partition_numbers(first), first.epoch) == ([0, 1], old_epoch + 1)

    def commit(client: Client, epoch: int, *partitions: int) -> GroupError:
        names = [TopicPartition("a", number) for number in partitions]
        return broker.group.check_commit(Claim(client.name), epoch, 0, names)

    assert commit(first, first.epoch, 0, 1) is GroupError.NONE
    assert commit(first, old_epoch, 0, 1) is GroupError.NONE
    assert commit(first, old_epoch, 0, 2) is GroupError.STALE_MEMBER_EPOCH
    assert commit(first, first.epoch + 1, 0) is GroupError.STALE_MEMBER_EPOCH
    assert commit(second, old_epoch, 2) is GroupError.STALE_MEMBER_EPOCH
    assert broker.group.check_commit(Claim("x"), 1, 0) is GroupError.UNKNOWN_MEMBER_ID
    assert broker.group.check_commit(Claim(""), -1, 0) is GroupError.UNKNOWN_MEMBER_ID
    assert broker.group.check_commit(Claim(""), -1, 0, is_in_transaction=True) is GroupError.NONE


def test_large_group_batches_assignment_of_concurrent_joins() -> None:
    count = 2 * LARGE_GROUP_MEMBERS
    broker = Broker(a=count)
    broker.limits = GroupLimits(size_max=count)
    clients = [Client(broker, f"m{number}", "a") for number in range(count)]
    for client in clients:
        client.heartbeat()
    assert broker.group.document.target_epoch == LARGE_GROUP_MEMBERS - 1
    assert clients[-1].last.is_waiting
    broker.wait(2 * count // ASSIGNED_PER_MS)
    settle(*clients)
    assert broker.group.document.target_epoch == LARGE_GROUP_MEMBERS
    assert sorted(map(partition_numbers, clients)) == [[number] for number in range(count)]


def test_m9_deadlines_start_again_after_a_restart() -> None:
    broker = Broker(a=2)
    slow, other = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    settle(slow)
    other.heartbeat()
    slow.heartbeat()
    assert slow.revoking
    broker.restart()
    for _ in range(REBALANCE_MS // 5_000):
        assert "m1" in broker.group.members
        broker.wait(5_000)
        slow.heartbeat()
    assert "m2" not in broker.group.members, "session timeout"
    assert slow.last.error is GroupError.UNKNOWN_MEMBER_ID, "revocation timeout"


def test_m7_pending_revocation_survives_a_restart() -> None:
    broker = Broker(a=2)
    first, second = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    settle(first)
    second.heartbeat()
    first.heartbeat()
    broker.restart()
    assert list(broker.group.members.by_id["m1"].revoking) == list(first.revoking) == [(A, 1)]


def test_previous_epoch_is_fenced_if_the_member_claims_a_revoked_partition() -> None:
    broker = Broker(a=2)
    first, second = Client(broker, "m1", "a"), Client(broker, "m2", "a")
    first.heartbeat()
    stale = first.request()
    assert len(stale.owned) == 2
    settle(second, first)
    assert first.epoch == stale.epoch + 1
    assert broker.heartbeat(stale).error is GroupError.FENCED_MEMBER_EPOCH


def test_static_member_leave_and_return_survive_restarts() -> None:
    broker = Broker(a=2)
    first = Client(broker, "m1", "a", instance="i1")
    settle(first)
    first.leave(LEAVES_FOR_NOW)
    broker.restart()
    restarted = Client(broker, "m2", "a", instance="i1")
    assert restarted.heartbeat() is GroupError.NONE
    broker.restart()
    assert list(broker.group.members.by_id) == ["m2"]


def test_final_leave_removes_a_static_member() -> None:
    broker = Broker(a=1)
    client = Client(broker, "m1", "a", instance="i1")
    settle(client)
    assert client.leave() is GroupError.NONE
    assert not broker.group.members
    assert client.leave() is GroupError.UNKNOWN_MEMBER_ID


def test_closed_consumer_group_refuses_heartbeats_and_commits() -> None:
    broker = Broker(a=1)
    settle(Client(broker, "m1", "a"))
    broker.group.close()
    unavailable = GroupError.COORDINATOR_NOT_AVAILABLE
    assert broker.group.state is GroupState.DEAD
    assert broker.group.check_commit(Claim(""), -1, 0) is unavailable
    assert Client(broker, "m2", "a").heartbeat() is unavailable


def test_m9_member_that_stays_silent_after_a_restart_is_removed() -> None:
    broker = Broker(a=1)
    settle(Client(broker, "m1", "a"))
    broker.restart()
    broker.wait(SESSION_MS)
    assert broker.group.state is GroupState.EMPTY
