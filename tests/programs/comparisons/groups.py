"""Compares the group APIs with Apache Kafka's. Part of `make clients`.

Both brokers get the same sequence of member and admin requests, many of them invalid. They must
return the same errors, group states, offsets and acquired records.
"""

import asyncio
import sys
import uuid
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

from kio.schema.errors import ErrorCode

from tests.support.kafka.secure_broker import Client
from tests.support.servers import brokers
from tidings.core.membership.subscription import (
    write_assignment,
    write_subscription,
)
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

WAIT_TIMEOUT_S = 30.0
RETRY_INTERVAL_S = 0.2

PROPAGATION_S = 1.5
"""The time for a new topic to reach Apache Kafka's group coordinator."""

GROUP_RESOURCE = 32
Acknowledgement = tuple[int, int, list[int]]
"""A first offset, a last offset and their acknowledgement types."""

ACCEPT, RELEASE, REJECT, RENEW = [1], [2], [3], [4]

COORDINATOR_ERRORS = (
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.not_coordinator,
)

COMPARED_FIELDS = ("group_state", "group_type", "committed_offset")
"""The fields that must match, in addition to errors and acquired records."""


def compared_values(response: object, name: str = "") -> Iterator[object]:
    """Yield the compared values of a response, in order."""
    if isinstance(response, tuple):
        for item in response:
            yield from compared_values(item, name)
    elif hasattr(response, "delivery_count"):
        for offset in range(response.first_offset, response.last_offset + 1):
            yield "locked", offset, response.delivery_count
    elif hasattr(response, "__dataclass_fields__"):
        for field in response.__dataclass_fields__:
            yield from compared_values(getattr(response, field), field)
    elif "error_code" in name and response != ErrorCode.none:
        yield ErrorCode(response).name
    elif name in COMPARED_FIELDS:
        yield name, response


class Caller:
    """Sends a scenario's requests to one broker, and records the responses."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.topic_id = uuid.UUID(int=0)
        self.results: list[tuple[str, list[object]]] = []

    async def send(self, label: str, module: str, version: int, **values: Any) -> Any:
        """Send a request, retrying until the group coordinator is ready."""
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while True:
                response = await self._client.request(module, version, **values)
                actual = list(compared_values(response))
                if not any(code.name in actual for code in COORDINATOR_ERRORS):
                    break
                await asyncio.sleep(RETRY_INTERVAL_S)
        if label:
            self.results.append((label, actual))
        return response

    async def create_topic(self) -> None:
        topic = {"name": "t", "num_partitions": 4, "replication_factor": 1}
        topic |= {"assignments": [], "configs": []}
        response = await self.send("", "create_topics", 7, topics=[topic], timeout=5000)
        self.topic_id = response.topics[0].topic_id
        await asyncio.sleep(PROPAGATION_S)

    async def heartbeat(self, label: str, **values: Any) -> Any:
        """Send a consumer heartbeat. By default, it joins the group."""
        joins = values.get("member_epoch", 0) == 0
        defaults = {
            "group_id": "g",
            "member_id": "m1",
            "member_epoch": 0,
            "rebalance_timeout": 5000 if joins else -1,
            "subscribed_topic_names": ["t"] if joins else None,
            "topic_partitions": [] if joins else None,
        }
        return await self.send(label, "consumer_group_heartbeat", 1, **{**defaults, **values})

    def owned(self, *partitions: int) -> list[dict[str, Any]]:
        return [{"topic_id": self.topic_id, "partitions": partitions}]

    async def join_and_await_assignment(self, **values: Any) -> int:
        """Join a member and wait for its assignment; return its epoch."""
        response = await self.heartbeat("", **values)
        await asyncio.sleep(PROPAGATION_S)
        response = await self.heartbeat("", **values, member_epoch=response.member_epoch)
        return int(response.member_epoch)

    async def describe(self, label: str, group_id: str = "g") -> None:
        await self.send(f"{label}: described", "describe_groups", 6, groups=[group_id])
        groups = {"group_ids": [group_id]}
        await self.send(f"{label}: as a consumer group", "consumer_group_describe", 1, **groups)
        await self.send(f"{label}: as a share group", "share_group_describe", 1, **groups)


async def consumers(caller: Caller) -> None:
    """KIP-848 members, including invalid heartbeats."""
    epoch = await caller.join_and_await_assignment()
    invalid: list[dict[str, Any]] = [
        {"member_epoch": epoch + 7},
        {"member_epoch": -3},
        {"member_epoch": -2},
        {"member_id": "nobody", "member_epoch": 3},
        {"member_id": "nobody", "member_epoch": -1},
        {"group_id": ""},
        {"member_id": ""},
        {"instance_id": ""},
        {"rack_id": ""},
        {"subscribed_topic_names": None},
        {"topic_partitions": None},
        {"topic_partitions": caller.owned(0)},
        {"rebalance_timeout": -1},
        {"server_assignor": "fair"},
        {"subscribed_topic_regex": "a["},
        {"subscribed_topic_regex": "(?=a)"},
    ]
    for values in invalid:
        await caller.heartbeat(f"heartbeat with {values}", **values)
    await caller.heartbeat("a second member joins", member_id="m2")
    await caller.heartbeat(
        "the first member revokes partitions", member_epoch=epoch, topic_partitions=[]
    )
    await caller.describe("two members")
    for member_id, epoch_delta in (("m1", 5), ("nobody", 0)):
        partition = {"partition_index": 0, "committed_offset": 5, "committed_metadata": ""}
        values = {"group_id": "g", "topics": [{"name": "t", "partitions": [partition]}]}
        values |= {"member_id": member_id, "generation_id_or_member_epoch": epoch + epoch_delta}
        await caller.send(f"{member_id} commits", "offset_commit", 9, **values)
    await caller.send("delete a non-empty group", "delete_groups", 2, groups_names=["g", "none"])
    for member_id in ("m1", "m2"):
        await caller.heartbeat(f"{member_id} leaves", member_id=member_id, member_epoch=-1)
    await caller.send("delete the empty group", "delete_groups", 2, groups_names=["g"])


async def static_members(caller: Caller) -> None:
    """A static member leaves temporarily, and another member claims its instance id."""
    identity = {"group_id": "s", "instance_id": "i"}
    epoch = await caller.join_and_await_assignment(**identity)
    await caller.heartbeat("join with an instance id in use", **identity, member_id="m2")
    await caller.heartbeat(
        "heartbeat with an instance id in use", **identity, member_id="m2", member_epoch=epoch
    )
    await caller.heartbeat(
        "heartbeat with a changed instance id",
        **identity | {"instance_id": "j"},
        member_epoch=epoch,
    )
    await caller.heartbeat("leave temporarily", **identity, member_epoch=-2)
    await caller.heartbeat("heartbeat after leaving", **identity, member_epoch=epoch)
    await caller.heartbeat("a new member takes over the instance id", **identity, member_id="m2")
    await caller.heartbeat("heartbeat of the replaced member", **identity, member_epoch=epoch)
    await caller.describe("a static member", "s")


async def protocol_migration(caller: Caller) -> None:
    """A classic group is upgraded to a consumer group, and then downgraded."""

    async def join(label: str, member_id: str, **values: Any) -> Any:
        protocols = [{"name": "range", "metadata": write_subscription(["t"])}]
        timeouts = {"session_timeout": 10_000, "rebalance_timeout": 4_000}
        defaults = {"group_id": "b", "protocol_type": "consumer", "protocols": protocols}
        values = {**defaults, **timeouts, **values, "member_id": member_id}
        return await caller.send(label, "join_group", 9, **values)

    async def sync(label: str, generation: int, *assignments: dict[str, Any]) -> None:
        member = {"group_id": "b", "member_id": member_id, "generation_id": generation}
        protocol = {"protocol_type": "consumer", "protocol_name": "range"}
        await caller.send(label, "sync_group", 5, **member, **protocol, assignments=assignments)

    async def heartbeat(label: str, generation: int) -> None:
        member = {"group_id": "b", "member_id": member_id, "generation_id": generation}
        await caller.send(label, "heartbeat", 4, **member)

    member_id = (await join("a classic member", "")).member_id
    joined = await join("the classic member joins", member_id)
    assignment = write_assignment({"t": range(4)})
    await sync(
        "the classic leader syncs",
        joined.generation_id,
        {"member_id": member_id, "assignment": assignment},
    )
    new_member = {"group_id": "b", "member_id": "new"}
    response = await caller.heartbeat("a member of the new protocol joins", **new_member)
    await caller.describe("both", "b")
    await heartbeat("classic heartbeat after the upgrade", joined.generation_id)
    joined = await join("the classic member rejoins", member_id)
    await sync("the classic member syncs", joined.generation_id)
    await heartbeat("classic heartbeat after the sync", joined.generation_id)
    await caller.heartbeat(
        "the new member gets its assignment", **new_member, member_epoch=response.member_epoch
    )
    await join("a client with other protocols", "", protocols=[{"name": "own", "metadata": b""}])
    await join("a client of another type", "", protocol_type="connect")
    await caller.heartbeat("the new member leaves", **new_member, member_epoch=-1)
    await caller.describe("after the downgrade", "b")
    await heartbeat("classic heartbeat after the downgrade", joined.generation_id)


async def share_groups(caller: Caller) -> None:
    """Share group heartbeats, share sessions and admin requests."""
    config = {"name": "share.auto.offset.reset", "config_operation": 0, "value": "earliest"}
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": "q", "configs": [config]}
    await caller.send("configure", "incremental_alter_configs", 1, resources=[resource])
    for values in ((b"0", b"1", b"2", b"3"), (b"4", b"5"), (b"6",)):
        data = encode_batch(
            [RecordFields(0, None, value, ()) for value in values], Compression.NONE
        )
        topics = [{"name": "t", "partition_data": [{"index": 0, "records": data}]}]
        await caller.send("", "produce", 11, acks=-1, timeout=5000, topic_data=topics)

    async def heartbeat(label: str, **values: Any) -> Any:
        defaults = {"group_id": "q", "member_id": "m", "member_epoch": 0}
        return await caller.send(label, "share_group_heartbeat", 1, **{**defaults, **values})

    async def send_share_request(
        module: str, epoch: int, *acknowledgements: Acknowledgement, **values: Any
    ) -> None:
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": types}
            for first, last, types in acknowledgements
        ]
        partition = {"partition_index": 0, "acknowledgement_batches": batches}
        topics = [{"topic_id": caller.topic_id, "partitions": [partition]}]
        session = {"group_id": "q", "member_id": "m", "share_session_epoch": epoch}
        label = f"{module} {epoch} {acknowledgements} {values}"
        await caller.send(label, module, 2, **{**session, "topics": topics, **values})

    async def fetch(epoch: int, *acknowledgements: Acknowledgement, **values: Any) -> None:
        sizes = {"max_wait": 500, "min_bytes": 1, "max_bytes": 10**6, "max_records": 100}
        extra = {"batch_size": 100, "forgotten_topics_data": []}
        await send_share_request(
            "share_fetch", epoch, *acknowledgements, **{**sizes, **extra, **values}
        )

    async def acknowledge(epoch: int, *acknowledgements: Acknowledgement, **values: Any) -> None:
        await send_share_request("share_acknowledge", epoch, *acknowledgements, **values)

    await heartbeat("joins without topics", subscribed_topic_names=[])
    joined = await heartbeat("joins", subscribed_topic_names=["t"])
    # Apache Kafka assigns the partitions once it has stored their state.
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while not (joined.assignment and joined.assignment.topic_partitions):
            await asyncio.sleep(RETRY_INTERVAL_S)
            joined = await heartbeat("", member_epoch=joined.member_epoch)
    await heartbeat("has a wrong epoch", member_epoch=9)
    await fetch(1)
    await fetch(0, (0, 0, ACCEPT))
    await fetch(0, share_acquire_mode=1, max_records=7, max_wait=10_000)
    await fetch(7)
    await acknowledge(1, (0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, REJECT))
    await acknowledge(2, (0, 0, ACCEPT))
    await acknowledge(3, (2, 2, ACCEPT))
    for epoch, acknowledgements in enumerate(
        ((3, 6, [1, 1]), (3, 3, [9]), (3, 3, RENEW), (4, 3, ACCEPT)), start=4
    ):
        await acknowledge(epoch, acknowledgements)
    await acknowledge(0, (3, 3, ACCEPT))
    await acknowledge(8, (3, 3, RENEW), is_renew_ack=True)
    await fetch(9, (3, 3, RENEW), is_renew_ack=True)
    await acknowledge(9, (3, 5, [1, 3, 2]))
    await fetch(10)
    await fetch(0)
    await acknowledge(1, (5, 5, ACCEPT))
    await acknowledge(-1)
    await acknowledge(-1)
    await caller.describe("a queue", "q")
    offsets = {"partition_index": 0, "start_offset": 3}
    topics = [{"topic_name": "t", "partitions": [offsets]}]
    for group_id in ("q", "a new queue"):
        altered = {"group_id": group_id, "topics": topics}
        await caller.send(f"move {group_id}", "alter_share_group_offsets", 0, **altered)
    await heartbeat("leaves", member_epoch=-1)
    await caller.send("list", "list_groups", 5, types_filter=["share"], states_filter=["Empty"])
    partition = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
    committed = {"group_id": "q", "topics": [{"name": "t", "partitions": [partition]}]}
    await caller.send("commit", "offset_commit", 9, **committed)
    await caller.heartbeat("a consumer joins", group_id="q")
    await caller.send("delete", "delete_groups", 2, groups_names=["q"])


SCENARIOS: list[Callable[[Caller], Coroutine[None, None, None]]] = [
    consumers,
    static_members,
    protocol_migration,
    share_groups,
]


async def run_scenarios(address: str) -> list[tuple[str, list[object]]]:
    """Return a broker's responses in all scenarios."""
    host, port = address.split(":")
    caller = Caller(Client(*await asyncio.open_connection(host, int(port))))
    # Apache Kafka starts its coordinator only when a client looks for it.
    await caller.send("", "find_coordinator", 3, key="g", key_type=0)
    await caller.create_topic()
    for scenario in SCENARIOS:
        await scenario(caller)
    return caller.results


async def compare(kafka: str, tidings: str) -> int:
    """Return the number of differing responses."""
    async with asyncio.TaskGroup() as tasks:
        runs = [tasks.create_task(run_scenarios(address)) for address in (kafka, tidings)]
    theirs, ours = [task.result() for task in runs]
    count = 0
    for (label, expected), (_, actual) in zip(theirs, ours, strict=True):
        if sorted(map(repr, expected)) != sorted(map(repr, actual)):
            count += 1
            sys.stdout.write(f"{label}:\n  Apache Kafka {expected}\n  Tidings      {actual}\n")
    sys.stdout.write(f"{len(theirs)} group requests: {count} responses differ\n")
    return count


def main() -> int:
    """Compare the brokers; return the exit status."""
    settings = [
        "group.coordinator.rebalance.protocols=classic,consumer,share",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
        "share.coordinator.state.topic.num.partitions=1",
    ]
    with brokers.kafka(settings=settings) as kafka, brokers.tidings() as tidings:
        return 1 if asyncio.run(compare(kafka.address, tidings.address)) else 0


if __name__ == "__main__":
    sys.exit(main())
