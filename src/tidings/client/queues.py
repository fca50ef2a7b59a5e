"""Finds the queues of a Tidings cluster, and the state of their jobs."""

from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.configs import ConfigResourceType, describe_all_configs, describe_configs
from tidings.client.errors import BrokerRefused
from tidings.client.share_status import share_status
from tidings.errors import InvalidRequest
from tidings.inputs.queues import LETTER_PREFIX, LETTER_TOPIC, OwnConfigs, Queue, is_queue
from tidings.inputs.topic_configs import RETENTION_GROUPS
from tidings.protocol.share_status import ShareStatus
from tidings.topics.names import name_refusal


class QueueNames(NamedTuple):
    """The queues among the topics that a user may describe."""

    queues: list[str]
    unknown: list[str]
    """The topics whose configs the user may not describe, and which may be queues too."""


async def queue_names(cluster: Cluster) -> QueueNames:
    """Return the queues, sorted by name."""
    topics, names = list(await admin.topics(cluster)), QueueNames([], [])
    kind = ConfigResourceType.TOPIC
    described = await describe_all_configs(cluster.first, kind, topics, [RETENTION_GROUPS])
    for topic, configs in described.items():
        if not isinstance(configs, BrokerRefused):
            if is_queue(topic, {config.name: config.value or "" for config in configs}):
                names.queues.append(topic)
        elif configs.code is not ErrorCode.unknown_topic_or_partition:
            names.unknown.append(topic)
    return names


async def own_configs(cluster: Cluster, queue: Queue) -> OwnConfigs:
    """Return the configs that are set for the parts of a queue, which need not exist.

    Raises:
        BrokerRefused: The user may not describe them.
    """

    async def of(owner: ConfigResourceType, name: str) -> dict[str, str] | None:
        try:
            configs = await describe_configs(cluster, owner, name)
        except BrokerRefused as refused:
            if refused.code is ErrorCode.unknown_topic_or_partition:
                return None
            raise
        return {config.name: config.value or "" for config in configs if config.is_set}

    return OwnConfigs(
        await of(ConfigResourceType.TOPIC, queue.name),
        await of(ConfigResourceType.GROUP, queue.name) or {},
        await of(ConfigResourceType.TOPIC, queue.letter_topic),
    )


class NoQueue(InvalidRequest):
    """There is no queue with a name."""


async def check_queue(cluster: Cluster, name: str) -> None:
    """Raise NoQueue unless a queue has this name, or BrokerRefused if the user may not know."""
    try:
        configs = await describe_configs(cluster, ConfigResourceType.TOPIC, name)
    except BrokerRefused as refused:
        if refused.code is not ErrorCode.unknown_topic_or_partition:
            raise
        configs = []
    if not is_queue(name, {config.name: config.value or "" for config in configs}):
        reason = " The topic of that name is an ordinary topic." if configs else ""
        listing = cluster.commands.line("queues list")
        raise NoQueue(f"There is no queue {name}.{reason} See `{listing}`.")


async def queue_of_letters(cluster: Cluster, topic: str) -> str | None:
    """Return the queue whose own dead-letter topic this is, if any.

    Raises:
        BrokerRefused: The user may not know.
    """
    queue = Queue(topic.removeprefix(LETTER_PREFIX))
    if queue.letter_topic != topic or name_refusal(queue.name):
        return None
    try:
        await check_queue(
            cluster, queue.name
        )  # Older Kafka brokers cannot describe a group's configs.
    except NoQueue:
        return None
    return (
        queue.name if (await own_configs(cluster, queue)).group.get(LETTER_TOPIC) == topic else None
    )


async def job_states(cluster: Cluster, name: str) -> ShareStatus:
    """Return the state of a queue's jobs.

    Raises:
        InvalidRequest: The broker has no queues.
    """
    status = await share_status(cluster, name)
    if status is None:
        raise InvalidRequest(
            "Queues need brokers of Tidings 0.8.0 or later. On other brokers, create a topic and "
            "configure a share group."
        )
    return status
