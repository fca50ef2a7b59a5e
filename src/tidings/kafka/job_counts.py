"""Counts a share group's jobs by state, and lists the running ones, for metrics and clients."""

from collections.abc import Iterator, Sequence

from tidings.core.sharing import Tally, decode_share_partition
from tidings.kafka.broker import Broker
from tidings.kafka.groups.live_group import loop_now_ms
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.kafka.groups.share_sessions import SessionKey
from tidings.kafka.groups.share_upkeep import catch_up
from tidings.kafka.known_brokers import partition_key
from tidings.pacing import Pace
from tidings.protocol.share_status import RUNNING_JOBS_MAX, PartitionStatus, RunningJob
from tidings.topics.progress import Progress
from tidings.topics.share_documents import ShareKey
from tidings.types import TopicPartition


async def partition_statuses(
    broker: Broker, progress: Sequence[Progress]
) -> dict[Progress, PartitionStatus]:
    """Return the state of share groups in these partitions, as far as this broker knows it."""
    ages_ms = await broker.sharing.ages.of(progress)
    statuses: dict[Progress, PartitionStatus] = {}
    async for each in Pace().over(progress):
        name = each.partition
        leader_id = broker.brokers.preferred(partition_key(*name))
        unfinished, tally = await _counts(broker, each)
        statuses[each] = PartitionStatus(
            topic=name.topic,
            partition=name.partition,
            leader_id=leader_id,
            is_from_leader=leader_id == broker.settings.node_id,
            waiting=max(0, unfinished - sum(tally)),
            running=tally.acquired,
            retrying=tally.delayed,
            failed=tally.failed,
            oldest_age_ms=ages_ms.get(each),
        )
    return statuses


async def _counts(broker: Broker, progress: Progress) -> tuple[int, Tally]:
    """Return the number of unfinished jobs, and their tally."""
    rules, name = broker.group_configs.of(progress.group_id).sharing, progress.partition
    if live := _live(broker, progress):
        await catch_up(broker.log, live, name, rules)
        return live.partition.lag(broker.log.state.end_offset(name)), live.partition.tally
    key = _key(broker, progress)
    stored = broker.sharing.partitions.stored(key) if key else None
    if stored is None or not progress.lag:
        return 0, Tally()
    return progress.lag, decode_share_partition(stored.content).tally(rules)


def running_jobs(broker: Broker, progress: Progress) -> Iterator[RunningJob]:
    """Yield the jobs that members hold in a partition, up to those that can be listed."""
    live, now_ms, room = _live(broker, progress), loop_now_ms(), RUNNING_JOBS_MAX
    locks = live.partition.locks() if live else []
    for lock in sorted(locks, key=lambda lock: lock.since_ms)[:room]:
        session = broker.sharing.keeper.sessions.get(SessionKey(progress.group_id, lock.owner))
        for offset in range(lock.first, lock.last + 1)[:room]:
            room -= 1
            yield RunningJob(
                topic=progress.partition.topic,
                partition=progress.partition.partition,
                offset=offset,
                member_id=lock.owner,
                client_id=session.client_id if session else "",
                host=session.client.host if session else "",
                attempt=lock.count,
                duration_ms=now_ms - lock.since_ms,
            )


def letter_count(broker: Broker, topic: str) -> int | None:
    """Return the number of records in a dead-letter topic; None if it does not exist."""
    state = broker.log.state
    if topic not in state.topics:
        return None
    names = (TopicPartition(topic, number) for number in range(state.topics[topic].partition_count))
    return sum(state.end_offset(name) - state.log_start_offset(name) for name in names)


def _key(broker: Broker, progress: Progress) -> ShareKey | None:
    name, number = progress.partition
    topic = broker.log.state.topics.get(name)
    return None if topic is None else ShareKey(progress.group_id, topic.topic_id, number)


def _live(broker: Broker, progress: Progress) -> LiveSharePartition | None:
    """Return the partition if it is in memory, and this broker still leads it."""
    leader_id = broker.brokers.preferred(partition_key(*progress.partition))
    key = _key(broker, progress) if leader_id == broker.settings.node_id else None
    live = broker.sharing.partitions.loaded(key) if key else None
    return None if live is None or live.is_outdated else live
