"""Compares the APIs of consumer groups with Apache Kafka's. Part of `make clients`.

Both brokers get the same sequence of member and admin requests, many of them invalid. They must
return the same errors, group states, offsets and acquired records.
"""

import asyncio
import sys
import uuid
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any

from kio.schema.errors import ErrorCode

from tests.support.kafka.secure_broker import Client
from tests.support.servers import brokers
from tidings.core.membership.subscription import (
    write_assignment,
    write_subscription,
)

WAIT_TIMEOUT_S = 30.0
RETRY_INTERVAL_S = 0.2

PROPAGATION_S = 1.5
"""The time for a new topic to reach Apache Kafka's group coordinator."""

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


Scenario = Callable[[Caller], Coroutine[None, None, None]]


async def run_scenarios(
    address: str, scenarios: Sequence[Scenario]
) -> list[tuple[str, list[object]]]:
    """Return a broker's responses in all scenarios."""
    host, port = address.split(":")
    caller = Caller(Client(*await asyncio.open_connection(host, int(port))))
    # Apache Kafka starts its coordinator only when a client looks for it.
    await caller.send("", "find_coordinator", 3, key="g", key_type=0)
    await caller.create_topic()
    for scenario in scenarios:
        await scenario(caller)
    return caller.results


async def compare(kafka: str, tidings: str, scenarios: Sequence[Scenario]) -> int:
    """Return the number of differing responses."""
    async with asyncio.TaskGroup() as tasks:
        runs = [
            tasks.create_task(run_scenarios(address, scenarios)) for address in (kafka, tidings)
        ]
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
    scenarios = [consumers, static_members, protocol_migration]
    with brokers.kafka() as kafka, brokers.tidings() as tidings:
        return 1 if asyncio.run(compare(kafka.address, tidings.address, scenarios)) else 0


if __name__ == "__main__":
    sys.exit(main())
