"""Asks a Tidings cluster for the state of a share group's jobs."""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.connection import Connection
from tidings.client.errors import BrokerRefused, check
from tidings.errors import TidingsError
from tidings.protocol.share_status import SHARE_STATUS_RESOURCE, ShareStatus, longest

if TYPE_CHECKING:
    from tidings.client.messages import DescribeConfigsRequestResource

LEADER_TIMEOUT_S = 5.0
"""How long the other leaders may take to answer."""


async def share_status(cluster: Cluster, group: str) -> ShareStatus | None:
    """Return the state of a share group's jobs; None from Kafka, and from Tidings before 0.8.0.

    A group without start offsets has no partitions. If a leader does not answer, the result is not
    complete. The letters that were sent back or discarded do not count, if the user may read their
    account.

    Raises:
        BrokerRefused: The user may not describe the group.
        Unavailable: The first broker did not respond.
    """
    status = await _ask(cluster.first, group)
    if status is not None and not status.is_complete:
        status = await _completed(cluster, group, status)
    if status is not None and status.letter_topic and status.letter_count:
        from tidings.client.resending.account import done_count  # noqa: PLC0415 -- slow to import

        origins = {each.topic for each in status.partitions}
        with suppress(BrokerRefused):
            done = await done_count(cluster, status.letter_topic, origins)
            status = msgspec.structs.replace(
                status, letter_count=max(status.letter_count - done, 0)
            )
    return status


async def _completed(cluster: Cluster, group: str, status: ShareStatus) -> ShareStatus:
    # The first broker decides which partitions the user may see. For a client inside a broker, it
    # is the only one that knows the user's address.
    partitions = {(each.topic, each.partition): each for each in status.partitions}
    jobs = list(status.running_jobs)

    async def add_answer_of(node_id: int) -> None:
        with suppress(TidingsError, BrokerRefused):
            async with await cluster.connect_to(node_id) as leader:
                own = await _ask(leader, group)
            if own:
                led = {
                    name: each
                    for each in own.partitions
                    if (name := (each.topic, each.partition)) in partitions
                    and each.is_from_leader
                    and not partitions[name].is_from_leader
                }
                partitions.update(led)
                jobs.extend(job for job in own.running_jobs if (job.topic, job.partition) in led)

    leaders = {each.leader_id: None for each in status.partitions if not each.is_from_leader}
    await cluster.metadata([])
    with suppress(TimeoutError):
        async with asyncio.timeout(LEADER_TIMEOUT_S), asyncio.TaskGroup() as tasks:
            for node_id in leaders:
                tasks.create_task(add_answer_of(node_id))
    return msgspec.structs.replace(
        status, partitions=[*partitions.values()], running_jobs=longest(jobs)
    )


async def _ask(broker: Connection, group: str) -> ShareStatus | None:
    resource: DescribeConfigsRequestResource = {
        "resource_type": SHARE_STATUS_RESOURCE,
        "resource_name": group,
        "configuration_keys": None,
    }
    response = await broker.ask("describe_configs", resources=[resource], include_synonyms=False)
    (result,) = response.results
    if result.error_code == ErrorCode.invalid_request:
        return None
    check(f"group {group}", result.error_code, result.error_message)
    return msgspec.json.decode(result.configs[0].value or "", type=ShareStatus)
