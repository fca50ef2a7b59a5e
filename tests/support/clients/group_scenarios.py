"""Consumer group scenarios. Each member is a process of a client program."""

from collections.abc import Callable, Sequence

from confluent_kafka import Producer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)
from confluent_kafka.cimpl import NewTopic

from tests.support.clients.client_run import member
from tidings.types import Json

PARTITIONS = 4


def _create_topic(address: str, name: str) -> None:
    # The variable keeps the client alive until the response arrives.
    admin = AdminClient({"bootstrap.servers": address, "log_level": 4})
    admin.create_topics([NewTopic(name, PARTITIONS)])[name].result(timeout=30)


def set_share_offset_reset_earliest(address: str, group: str) -> None:
    """Set `share.auto.offset.reset` to earliest. It is a group config, not a client config."""
    admin = AdminClient({"bootstrap.servers": address})
    entry = ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
    )
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=[entry])
    admin.incremental_alter_configs([resource])[resource].result(timeout=30)


def _produce(address: str, topic: str, *values: str) -> None:
    producer = Producer({"bootstrap.servers": address})
    for number, value in enumerate(values):
        producer.produce(topic, value, partition=number % PARTITIONS)
    assert producer.flush(30) == 0, "some records were not acknowledged"


def _share(command: Sequence[str], address: str, name: str) -> Json:
    with (
        member(command, address, name, name) as first,
        member(command, address, name, name) as second,
    ):
        halves = [first.await_assigned(2), second.await_assigned(2)]
        first.leave()
        second.leave()
    # The client's assignor decides which member gets which partitions.
    return [len(half) for half in halves], sorted(halves[0] + halves[1])


def _leave(command: Sequence[str], address: str, name: str) -> Json:
    with (
        member(command, address, name, name) as first,
        member(command, address, name, name) as second,
    ):
        first.await_assigned(2)
        second.await_assigned(2)
        second.leave()
        return first.await_assigned(PARTITIONS)


def _leave_with_consumer_protocol(command: Sequence[str], address: str, name: str) -> Json:
    return _leave(["env", "GROUP_PROTOCOL=consumer", *command], address, name)


def _kill_member(command: Sequence[str], address: str, name: str) -> Json:
    with (
        member(command, address, name, name) as first,
        member(command, address, name, name) as second,
    ):
        first.await_assigned(2)
        second.await_assigned(2)
        second.kill()
        return first.await_assigned(PARTITIONS)


def _resume(command: Sequence[str], address: str, name: str) -> Json:
    _produce(address, name, "a", "b", "c", "d")
    with member(command, address, name, name) as first:
        first.await_read(4)
        first.leave()
    _produce(address, name, "e", "f", "g", "h")
    with member(command, address, name, name) as second:
        second.await_read(4)
        second.leave()
    return [sorted(first.read), sorted(second.read)]


GROUP_SCENARIOS: dict[str, tuple[Callable[[Sequence[str], str, str], Json], Json]] = {
    "group-share": (_share, ([2, 2], [0, 1, 2, 3])),
    "group-leave": (_leave, [0, 1, 2, 3]),
    "group-die": (_kill_member, [0, 1, 2, 3]),
    "group-resume": (_resume, [["a", "b", "c", "d"], ["e", "f", "g", "h"]]),
    "group-protocol": (_leave_with_consumer_protocol, [0, 1, 2, 3]),
}
"""The function and the expected result of each scenario."""

BASIC_SCENARIOS = [name for name in GROUP_SCENARIOS if name != "group-protocol"]
"""The scenarios that take the group protocol from the environment."""


def run_group_scenario(command: Sequence[str], address: str, name: str, scenario: str) -> Json:
    """Run a scenario and return its result. The topic and group are named NAME-SCENARIO."""
    run, _ = GROUP_SCENARIOS[scenario]
    topic = f"{name}-{scenario}"
    _create_topic(address, topic)
    return run(command, address, topic)
