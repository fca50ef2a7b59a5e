"""Turns the copied journal of a snapshot into a backup or a restored log.

A snapshot has whatever its source had not erased yet, and the group members of that moment. A log
on the destination removes both. It deletes nothing that a client can read.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from typing import NamedTuple

from tidings.core.membership.document import encode_group, without_members
from tidings.deployment.stored_configs import CONFIGS_CELL, decode_configs, topic_defaults_of
from tidings.deployment.stored_retention import (
    FOR_EXISTING_DATA,
    RETENTION_CELL,
    TOPIC_DEFAULTS,
    decode_retention,
)
from tidings.engine.calls.base import eraser_of
from tidings.engine.log import Log
from tidings.engine.upkeep.erasure_pass import Progress
from tidings.errors import Corrupt
from tidings.kafka.groups.live_groups import document_of
from tidings.maintenance.copy.destination_log import concurrently
from tidings.maintenance.copy.stores import with_retries
from tidings.ports import OrderStore
from tidings.types import TopicPartition

POLL_S = 0.05


class FirstStart(NamedTuple):
    """What a broker deletes when it starts on a restored log, with the settings of the source."""

    expired_counts: dict[str, int]
    """By topic, the number of offsets that retention may delete."""
    compacted_topics: list[str]


async def remove_members(log: Log, now_ms: int) -> None:
    """Empty all groups, which also restarts the retention of their offsets.

    A consumer that is still a member keeps its position. After a restore that position belongs to
    other records, so the consumer must join again, and read the committed offset.
    """

    async def empty(name: str) -> None:
        group = log.state.groups[name]
        # No coordinator serves a group that cannot be read.
        with suppress(Corrupt):
            document = without_members(document_of(group), now_ms)
            await log.save_group(name, group.version + 1, encode_group(document))

    await concurrently(log.state.groups, empty)


async def erase(log: Log) -> Progress:
    """Run an erasure pass. The result says which deleted records remain, and why."""
    eraser = eraser_of(log)
    await eraser.request()
    request = eraser.newest_request
    while True:
        progress, has_ended = eraser.progress_of(request)
        if progress and has_ended:
            return progress
        await asyncio.sleep(POLL_S)


async def foresee_first_start(log: Log, order: OrderStore) -> FirstStart:
    """Apply the stored defaults to a log, without deleting anything."""
    stored = (
        FOR_EXISTING_DATA
        | decode_retention(await with_retries(order.read_cell, RETENTION_CELL)).values
    )
    configs = decode_configs(await with_retries(order.read_cell, CONFIGS_CELL))
    defaults = stored | topic_defaults_of(configs.effective)
    log.set_topic_defaults({name: defaults[name] for name in TOPIC_DEFAULTS})
    counts: Counter[str] = Counter()

    async def count_expired(name: TopicPartition) -> None:
        retained = await log.first_retained_offset(name)
        counts[name.topic] += retained - log.state.log_start_offset(name)

    await concurrently(log.state.partitions, count_expired)
    compacted = [name for name in counts if log.config_of(log.state.topics[name]).compacts]
    return FirstStart(dict(sorted((+counts).items())), sorted(compacted))
