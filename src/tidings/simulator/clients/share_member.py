"""A member of a simulated share group (KIP-932).

`judges.queue_judge` checks the responses that the member receives.
"""

import asyncio
import math
import uuid
from collections.abc import Mapping
from random import Random
from typing import TYPE_CHECKING, Final

from kio.schema.errors import ErrorCode

from tidings.core.sharing import Acquired
from tidings.simulator.brokers.cluster_world import TOPIC, ClusterWorld
from tidings.simulator.clients.kafka_caller import KafkaCaller, NoResponse
from tidings.simulator.judges.queue_judge import QueueJudge

if TYPE_CHECKING:
    from tidings.client.messages import (
        IncrementalAlterConfigsRequestConfig,
        IncrementalAlterConfigsRequestResource,
        ShareFetchRequestAcknowledgementBatch,
        ShareFetchRequestPartition,
        ShareFetchResponse,
    )

GROUP: Final = "queue"

DELIVERIES_MAX: Final = 10
"""The group's delivery count limit."""

PAUSE_S: Final = 0.4
"""The longest pause between two requests."""

CROWD_PAUSE_S: Final = 0.05
"""The longest pause if all members read one partition."""

ACCEPT, RELEASE = 1, 2

RELEASE_SHARE: Final = 0.1
"""The fraction of acknowledgements that release records while faults last."""

CROWD_RELEASE_SHARE: Final = 0.3
"""Replaces `RELEASE_SHARE` if all members read one partition."""

DIES_SHARE: Final = 0.02
"""The probability per round that a member is replaced without leaving the group."""

SLOW_SHARE: Final = 0.05
"""The probability per round that a member stalls, so that its record locks may expire."""

ACK_RETRY_SHARE: Final = 0.7
"""The probability that a member retries an acknowledgement that got no response."""

_GROUP_RESOURCE = 32


class ShareMember:
    """A share consumer that is replaced by a new member whenever it dies."""

    def __init__(self, world: ClusterWorld, judge: QueueJudge, host: str) -> None:
        self._world = world
        self._judge = judge
        self._host = host
        self._rng = Random(f"{world.plan.seed}/{host}")
        self._calls = KafkaCaller(world.plan.client_timeout_s)
        self._begin()

    def _begin(self) -> None:
        """Begin as a new member."""
        self._member_id = str(uuid.UUID(int=self._rng.getrandbits(128), version=4))
        self._member_epoch = 0
        self._assigned: list[int] = []
        self._topic_id = uuid.UUID(int=0)
        # For each broker host: the epoch of the next request, and the partitions in the session.
        self._sessions: dict[str, int] = {}
        self._fetched: dict[str, dict[int, None]] = {}
        # For each partition: the acquired records, and when all their locks have certainly expired.
        self._held: dict[int, list[int]] = {}
        self._until_s: dict[int, float] = {}

    async def run(self) -> None:
        """Run until cancelled."""
        plan = self._world.plan
        pause_s = CROWD_PAUSE_S if plan.sharers_crowd else PAUSE_S
        while True:
            await asyncio.sleep(self._rng.uniform(0, pause_s))
            if not self._world.is_healed:
                if self._rng.random() < DIES_SHARE:
                    if self._rng.random() < 0.5:
                        # Closing the member's connections releases its records immediately.
                        self._calls.close()
                    self._begin()
                if self._rng.random() < SLOW_SHARE:
                    await asyncio.sleep(self._rng.uniform(0, 2 * plan.session_ms / 1000))
            try:
                await self._beat()
                if self._assigned:
                    is_crowd = plan.sharers_crowd and not self._world.is_healed
                    near = sorted(self._assigned)[:1] if is_crowd else self._assigned
                    await self._work(self._rng.choice(near))
            except NoResponse:
                self._sessions.clear()
                self._fetched.clear()

    async def _beat(self) -> None:
        any_broker = self._rng.choice(self._world.node_ids)
        coordinator = await self._calls.ask(any_broker, "find_coordinator", key=GROUP, key_type=0)
        if coordinator.error_code:
            return
        response = await self._calls.ask(
            coordinator.host,
            "share_group_heartbeat",
            group_id=GROUP,
            member_id=self._member_id,
            member_epoch=self._member_epoch,
            subscribed_topic_names=[TOPIC] if self._member_epoch == 0 else None,
        )
        code = ErrorCode(response.error_code)
        if code in (ErrorCode.unknown_member_id, ErrorCode.fenced_member_epoch):
            self._begin()
        elif code is ErrorCode.none:
            self._member_epoch = response.member_epoch
            if response.assignment:
                for topic in response.assignment.topic_partitions:
                    assert topic.topic_id is not None, "an assigned topic has an id"
                    self._topic_id, self._assigned = topic.topic_id, list(topic.partitions)
        else:
            assert code in (ErrorCode.not_coordinator, ErrorCode.coordinator_not_available), code

    async def _work(self, partition: int) -> None:
        """Acknowledge the records of a partition, and fetch more."""
        leader = await self._leader_of(partition)
        epoch = self._sessions.get(leader, 0)
        offsets_to_ack = sorted(dict.fromkeys(self._held.pop(partition, []))) if epoch else []
        is_late = self._now_s() > self._until_s.get(partition, 0)
        release_share = CROWD_RELEASE_SHARE if self._world.plan.sharers_crowd else RELEASE_SHARE
        accepts = self._world.is_healed or self._rng.random() >= release_share
        if accepts:
            self._judge.tries(partition, offsets_to_ack)
        before = self._judge.accepted_count
        self._fetched.setdefault(leader, {})[partition] = None
        try:
            response = await self._fetch(
                leader, epoch, partition, offsets_to_ack, ACCEPT if accepts else RELEASE
            )
        except NoResponse:
            self._judge.lost_response(self._fetched[leader])
            # The request may acquire the member's records again, at any later time.
            self._until_s |= dict.fromkeys(self._fetched[leader], math.inf)
            if self._rng.random() < ACK_RETRY_SHARE:
                self._held[partition] = offsets_to_ack
            raise
        if ErrorCode(response.error_code) is not ErrorCode.none:
            # The acknowledgement was not processed.
            self._world.trace.count(f"queue: {ErrorCode(response.error_code).name}")
            self._sessions.pop(leader, None)
            if accepts:
                self._judge.refused(partition, offsets_to_ack)
            return
        self._sessions[leader] = epoch + 1
        for topic in response.responses:
            for result in topic.partitions:
                if result.partition_index == partition and offsets_to_ack and accepts:
                    code = ErrorCode(result.acknowledge_error_code)
                    if code is ErrorCode.none:
                        self._judge.accepted(
                            self._member_id, partition, offsets_to_ack, is_late=is_late
                        )
                    elif code is ErrorCode.invalid_record_state:
                        self._judge.refused(partition, offsets_to_ack)
                acquired = [
                    Acquired(
                        acquired_range.first_offset,
                        acquired_range.last_offset,
                        acquired_range.delivery_count,
                    )
                    for acquired_range in result.acquired_records
                ]
                offsets = self._judge.handed(
                    self._member_id, result.partition_index, acquired, before
                )
                if offsets:
                    self._held.setdefault(result.partition_index, []).extend(offsets)
                    self._until_s[result.partition_index] = max(
                        self._until_s.get(result.partition_index, 0), self._now_s() + self._lock_s
                    )

    @property
    def _lock_s(self) -> float:
        return self._world.plan.session_ms / 1000

    def _now_s(self) -> float:
        return asyncio.get_running_loop().time()

    async def _fetch(
        self, leader: str, epoch: int, partition: int, offsets: list[int], kind: int
    ) -> ShareFetchResponse:
        batches: list[ShareFetchRequestAcknowledgementBatch] = [
            {"first_offset": offset, "last_offset": offset, "acknowledge_types": [kind]}
            for offset in offsets
        ]
        entry: ShareFetchRequestPartition = {
            "partition_index": partition,
            "acknowledgement_batches": batches,
        }
        return await self._calls.ask(
            leader,
            "share_fetch",
            group_id=GROUP,
            member_id=self._member_id,
            share_session_epoch=epoch,
            max_wait=50,
            min_bytes=1,
            max_bytes=2_000,
            max_records=self._rng.randint(1, 20),
            batch_size=10,
            topics=[{"topic_id": self._topic_id, "partitions": [entry]}],
            forgotten_topics_data=[],
        )

    async def _leader_of(self, partition: int) -> str:
        any_broker = self._rng.choice(self._world.node_ids)
        metadata = await self._calls.ask(any_broker, "metadata", topics=[{"name": TOPIC}])
        hosts = {item.node_id: item.host for item in metadata.brokers}
        for topic in metadata.topics:
            for item in topic.partitions:
                if item.partition_index == partition and item.leader_id in hosts:
                    return hosts[item.leader_id]
        raise NoResponse("there is no leader", was_sent=False)


async def configure_queue(world: ClusterWorld) -> None:
    """Configure the share group to read from the earliest offset. Runs before any faults begin."""
    configs = {
        "share.auto.offset.reset": "earliest",
        "share.record.lock.duration.ms": str(world.plan.session_ms),
        "share.delivery.count.limit": str(DELIVERIES_MAX),
    }
    changes: list[IncrementalAlterConfigsRequestConfig] = [
        {"name": name, "config_operation": 0, "value": value} for name, value in configs.items()
    ]
    resource: IncrementalAlterConfigsRequestResource = {
        "resource_type": _GROUP_RESOURCE,
        "resource_name": GROUP,
        "configs": changes,
    }
    calls = KafkaCaller(world.plan.client_timeout_s)
    while True:
        try:
            response = await calls.ask(
                world.node_ids[0],
                "incremental_alter_configs",
                resources=[resource],
                validate_only=False,
            )
        except NoResponse:
            await asyncio.sleep(PAUSE_S)
            continue
        if ErrorCode(response.responses[0].error_code) is ErrorCode.none:
            calls.close()
            return
        await asyncio.sleep(PAUSE_S)


async def await_empty_queue(world: ClusterWorld, ends: Mapping[str, int]) -> None:
    """Wait until the group has processed all records below these end offsets."""
    calls = KafkaCaller(world.plan.client_timeout_s)
    while True:
        await asyncio.sleep(PAUSE_S)
        try:
            response = await calls.ask(
                world.node_ids[0],
                "describe_share_group_offsets",
                groups=[{"group_id": GROUP, "topics": None}],
            )
        except NoResponse:
            continue
        starts = {
            str(result.partition_index): result.start_offset
            for group in response.groups
            for topic in group.topics
            for result in topic.partitions
        }
        if all(starts.get(partition, 0) >= end for partition, end in ends.items()):
            calls.close()
            return
