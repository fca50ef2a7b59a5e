"""Describes the jobs of a share group; see `tidings.protocol.share_status`."""

import asyncio

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.refusal import ItemError
from tidings.kafka.job_counts import letter_count, partition_statuses, running_jobs
from tidings.kafka.security.rights import DESCRIBE_TOPIC
from tidings.protocol.share_status import RunningJob, ShareStatus, longest
from tidings.topics.progress import share_progress

_LONG_STRINGS_SINCE = 4


async def describe_share_status(broker: Broker, context: Context, group_id: str) -> ShareStatus:
    """Return the state of a group's jobs in the topics that the client may describe."""
    if context.api_version < _LONG_STRINGS_SINCE:
        raise ItemError(ErrorCode.invalid_request, f"use version {_LONG_STRINGS_SINCE} or later")
    progress = [
        each
        async for each in share_progress(broker.log, group_id)
        if context.allows_silently(DESCRIBE_TOPIC, each.partition.topic)
    ]
    progress.sort()
    statuses = await partition_statuses(broker, progress)
    jobs: list[RunningJob] = []
    for each, status in statuses.items():
        if status.running and status.is_from_leader:
            jobs = longest([*jobs, *running_jobs(broker, each)])
            await asyncio.sleep(0)
    letters = broker.group_configs.of(group_id).dead_letter_topic
    if letters and context.allows_silently(DESCRIBE_TOPIC, letters):
        return ShareStatus(list(statuses.values()), jobs, letters, letter_count(broker, letters))
    return ShareStatus(list(statuses.values()), jobs, None, None)
