"""Describes the jobs of a share group; see `tidings.protocol.share_status`."""

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.refusal import ItemError
from tidings.kafka.security.rights import DESCRIBE_TOPIC
from tidings.pacing import Pace
from tidings.protocol.share_status import PartitionStatus, ShareStatus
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
    ages_ms = await broker.sharing.ages.of(progress)
    return ShareStatus(
        [
            PartitionStatus(*each.partition, ages_ms.get(each))
            async for each in Pace().over(progress)
        ]
    )
