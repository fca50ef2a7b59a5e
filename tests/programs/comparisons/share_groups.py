"""Compares share groups with Apache Kafka's, as `groups` does. Part of `make clients`."""

import asyncio
import sys
import uuid
from typing import Any

from tests.programs.comparisons.groups import (
    PROPAGATION_S,
    RETRY_INTERVAL_S,
    WAIT_TIMEOUT_S,
    Caller,
    compare,
)
from tests.support.servers import brokers
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.letter_headers import CHECKSUM, TIMESTAMP

GROUP_RESOURCE = 32
Acknowledgement = tuple[int, int, list[int]]
"""A first offset, a last offset and their acknowledgement types."""

GAP, ACCEPT, RELEASE, REJECT, RENEW = [0], [1], [2], [3], [4]

LOCK_S = 2

KAFKA_SETTINGS = [
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.share.min.record.lock.duration.ms=1000",
]


class Member:
    """A member that follows the epochs of its session, in partition 0 of the topic `t`."""

    def __init__(self, caller: Caller, group_id: str, member_id: str = "m") -> None:
        self.caller, self.epoch = caller, 0
        self.names = {"group_id": group_id, "member_id": member_id}

    async def heartbeat(self, label: str, **values: Any) -> Any:
        values = {**self.names, "member_epoch": 0, **values}
        return await self.caller.send(label, "share_group_heartbeat", 1, **values)

    async def join(self, configs: dict[str, str]) -> None:
        """Configure the group, and wait until Apache Kafka has stored its partitions."""
        configs = {"share.auto.offset.reset": "earliest", **configs}
        changes = [{"name": n, "config_operation": 0, "value": v} for n, v in configs.items()]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": self.names["group_id"]}
        resources = [{**resource, "configs": changes}]
        await self.caller.send("configure", "incremental_alter_configs", 1, resources=resources)
        joined = await self.heartbeat("joins", subscribed_topic_names=["t"])
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while not (joined.assignment and joined.assignment.topic_partitions):
                await asyncio.sleep(RETRY_INTERVAL_S)
                joined = await self.heartbeat("", member_epoch=joined.member_epoch)

    async def send(self, label: str, module: str, *spans: Acknowledgement, **values: Any) -> None:
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": types}
            for first, last, types in spans
        ]
        partition = {"partition_index": values.pop("partition", 0)}
        topic = {"topic_id": values.pop("topic_id", self.caller.topic_id)}
        topics = [{**topic, "partitions": [{**partition, "acknowledgement_batches": batches}]}]
        values = {**self.names, "share_session_epoch": self.epoch, "topics": topics, **values}
        label = f"{self.names['group_id']}: {module} {label} {spans}"
        if not (await self.caller.send(label, module, 2, **values)).error_code:
            self.epoch = values["share_session_epoch"] + 1

    async def fetch(self, label: str, *spans: Acknowledgement, **values: Any) -> None:
        sizes = {"max_wait": 2000, "min_bytes": 1, "max_bytes": 10**6, "max_records": 100}
        extra = {"batch_size": 100, "forgotten_topics_data": []}
        await self.send(label, "share_fetch", *spans, **{**sizes, **extra, **values})

    async def acknowledge(self, label: str, *spans: Acknowledgement, **values: Any) -> None:
        await self.send(label, "share_acknowledge", *spans, **values)

    async def describe_offsets(self, label: str) -> None:
        await asyncio.sleep(PROPAGATION_S)
        groups = [{"group_id": self.names["group_id"], "topics": None}]
        response = await self.caller.send("", "describe_share_group_offsets", 1, groups=groups)
        (topic,) = response.groups[0].topics
        # Apache Kafka's start offset trails.
        rows = [row.lag for row in topic.partitions if not row.partition_index]
        self.caller.results.append((label, rows))


async def produce(caller: Caller) -> None:
    """Seven records in three batches."""
    for values in ((b"0", b"1", b"2", b"3"), (b"4", b"5"), (b"6",)):
        records = [RecordFields(1000, b"key", value, (("own", b"header"),)) for value in values]
        data = encode_batch(records, Compression.NONE)
        topics = [{"name": "t", "partition_data": [{"index": 0, "records": data}]}]
        await caller.send("", "produce", 11, acks=-1, timeout=5000, topic_data=topics)


async def heartbeats(caller: Caller) -> None:
    member = Member(caller, "heartbeats")
    await member.join({})
    invalid: list[dict[str, Any]] = [
        {"subscribed_topic_names": []},
        {"subscribed_topic_names": None},
        {"member_epoch": 99},
        {"member_epoch": -2},
        {"member_id": "nobody", "member_epoch": 1},
        {"member_id": "nobody", "member_epoch": -1},
        {"member_id": ""},
        {"member_id": "m" * 37},
        {"group_id": ""},
        {"group_id": " "},
        {"rack_id": ""},
    ]
    for values in invalid:
        await member.heartbeat(f"heartbeat {values}", **{"subscribed_topic_names": ["t"], **values})


async def sessions(caller: Caller) -> None:
    member = Member(caller, "sessions")
    await member.join({})
    await member.fetch("without a session", share_session_epoch=1)
    await member.fetch("closes no session", share_session_epoch=-1)
    await member.fetch("opens with acknowledgements", (0, 0, ACCEPT))
    await member.acknowledge("opens", (0, 0, ACCEPT))
    for names in ({"member_id": ""}, {"member_id": "m" * 37}):
        await member.fetch(f"{names}", **names)
        await member.acknowledge(f"{names}", (0, 0, ACCEPT), share_session_epoch=1, **names)
    await member.fetch("two records", share_acquire_mode=1, max_records=2, max_wait=10_000)
    await member.fetch("with a later epoch", share_session_epoch=7)
    await member.fetch("a whole batch", max_records=1)
    await member.fetch("no records", max_records=0)
    await member.fetch("renews and fetches", (3, 3, RENEW), is_renew_ack=True)
    await member.fetch("opens again", share_session_epoch=0, share_acquire_mode=1, max_records=1)
    await member.acknowledge("of the former session", (0, 0, ACCEPT))
    await member.fetch("closes", (1, 1, ACCEPT), share_session_epoch=-1)
    await member.acknowledge("closes again", share_session_epoch=-1)
    await asyncio.sleep(PROPAGATION_S)
    await member.fetch("the released records", share_session_epoch=0)
    for values in ({"partition": 9}, {"topic_id": uuid.UUID(int=7)}):
        other = Member(caller, "sessions", "other")
        await other.fetch(f"{values}", **values)
        await other.acknowledge(f"{values}", (0, 0, ACCEPT), **values)


async def acknowledgements(caller: Caller) -> None:
    member, other = Member(caller, "verdicts"), Member(caller, "verdicts", "other")
    await member.join({})
    await member.fetch("six records", share_acquire_mode=1, max_records=6, max_wait=10_000)
    await other.fetch("the last record")
    await other.acknowledge("of another member", (0, 0, ACCEPT))
    await member.acknowledge("nothing")
    await member.acknowledge("each verdict", (0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, REJECT))
    for spans in (
        [(0, 0, ACCEPT)],
        [(1, 1, ACCEPT)],
        [(2, 2, ACCEPT)],
        [(3, 6, ACCEPT)],
        [(7, 7, ACCEPT)],
        [(20, 21, ACCEPT)],
        [(3, 5, [1, 1])],
        [(3, 3, [])],
        [(3, 3, [9])],
        [(3, 3, RENEW)],
        [(4, 3, ACCEPT)],
        [(4, 4, ACCEPT), (3, 3, ACCEPT)],
    ):
        await member.acknowledge("invalid", *spans)
    await other.acknowledge("beyond the end", (6, 7, ACCEPT))
    await member.acknowledge("renews", (3, 3, RENEW), is_renew_ack=True)
    await member.acknowledge("by offset", (3, 5, GAP + REJECT + RELEASE))
    await member.describe_offsets("three unfinished records")
    await member.fetch("the released records")
    await member.acknowledge("the rest", (1, 1, ACCEPT), (5, 5, ACCEPT))
    await other.acknowledge("the last record", (6, 6, ACCEPT))
    await member.acknowledge("with nothing in flight", (7, 7, ACCEPT))
    await member.describe_offsets("no unfinished record")


async def dead_letters(caller: Caller) -> None:
    """Locks that expire, the delivery limit, and the letters."""
    config = {"name": "errors.deadletterqueue.group.enable", "value": "true"}
    topic = {"name": "dlq.t", "num_partitions": 1, "replication_factor": 1, "assignments": []}
    await caller.send("", "create_topics", 7, topics=[{**topic, "configs": [config]}], timeout=5000)
    member = Member(caller, "letters")
    await member.join(
        {
            "share.record.lock.duration.ms": f"{LOCK_S}000",
            "share.delivery.count.limit": "2",
            "share.renew.acknowledge.enable": "false",
            "errors.deadletterqueue.topic.name": "dlq.t",
            "errors.deadletterqueue.copy.record.enable": "true",
        }
    )
    await member.fetch("all records", max_wait=10_000)
    await member.acknowledge("a forbidden renewal", (0, 0, RENEW), is_renew_ack=True)
    await member.acknowledge("all but two", (0, 0, REJECT), (3, 6, ACCEPT))
    await asyncio.sleep(2 * LOCK_S)
    await member.acknowledge("too late", (1, 1, ACCEPT))
    await member.fetch("the expired records")
    await member.acknowledge("at the limit", (1, 2, ACCEPT + RELEASE))
    await member.fetch("nothing")
    await member.describe_offsets("all records are finished")
    wanted = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 10**6}
    response = await caller.send(
        "",
        "fetch",
        12,
        max_wait=0,
        min_bytes=0,
        topics=[{"topic": "dlq.t", "partitions": [wanted]}],
        forgotten_topics_data=[],
    )
    batches = batches_of(bytes(response.responses[0].partitions[0].records))
    # Our letters also have the headers of their records, and a timestamp and a checksum.
    ours = ("own", TIMESTAMP, CHECKSUM)
    letters = [
        (key, value, [header for header in headers if header[0] not in ours])
        for _, batch in batches
        for _, (_, key, value, headers) in decode_batch(batch)
    ]
    assert len(letters) == 2, letters
    caller.results.append(("the letters", letters))


async def administration(caller: Caller) -> None:
    member = Member(caller, "q")
    await member.join({})

    async def change_offsets(label: str, group_id: str = "q") -> None:
        for name, number, offset in (("t", 0, 3), ("t", 9, 0), ("t", 1, 99), ("none", 0, 0)):
            partitions = [{"partition_index": number, "start_offset": offset}]
            values = {
                "group_id": group_id,
                "topics": [{"topic_name": name, "partitions": partitions}],
            }
            await caller.send(f"{label}: {values}", "alter_share_group_offsets", 0, **values)

    async def delete_offsets(label: str, group_id: str = "q") -> None:
        for name in ("t", "none"):
            values = {"group_id": group_id, "topics": [{"topic_name": name}]}
            await caller.send(f"{label}: {values}", "delete_share_group_offsets", 0, **values)

    await caller.describe("a queue", "q")
    await change_offsets("with a member")
    await delete_offsets("with a member")
    await delete_offsets("of no group", "none")
    await change_offsets("of a new group", "new")
    await caller.send("delete with a member", "delete_groups", 2, groups_names=["q"])
    await member.heartbeat("leaves", member_epoch=-1)
    await change_offsets("without members")
    await member.describe_offsets("after the change")
    await delete_offsets("without members")
    await caller.send("list", "list_groups", 5, types_filter=["share"], states_filter=["Empty"])
    partition = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
    committed = {"group_id": "q", "topics": [{"name": "t", "partitions": [partition]}]}
    await caller.send("commit", "offset_commit", 9, **committed)
    await caller.heartbeat("a consumer joins", group_id="q")
    await caller.send("delete", "delete_groups", 2, groups_names=["q"])


def main() -> int:
    """Compare the brokers; return the exit status."""
    scenarios = [produce, administration, heartbeats, sessions, acknowledgements, dead_letters]
    format_options = ["--feature", "share.version=2"]
    with (
        brokers.kafka(settings=KAFKA_SETTINGS, format_options=format_options) as kafka,
        brokers.tidings() as tidings,
    ):
        return 1 if asyncio.run(compare(kafka.address, tidings.address, scenarios)) else 0


if __name__ == "__main__":
    sys.exit(main())
