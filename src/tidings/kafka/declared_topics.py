"""Creates the topics and queues that a broker's settings declare."""

import logging
from collections.abc import Awaitable, Callable
from functools import partial

from tidings.deployment.waiting import wait_for_stores
from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.queues import create_queue
from tidings.kafka.settings import DeclaredTopic
from tidings.topics.creation import create_topic
from tidings.topics.names import InvalidTopicName

logger = logging.getLogger(__name__)


async def create_declared_topics(broker: Broker) -> None:
    """Create the missing topics and queues. Call this before clients can connect and create topics.

    A cluster's broker waits while the order store is down. Other failures of a store are only
    logged: a broker with a full disk must start, so that space can be freed.

    Raises:
        InvalidRequest: A queue cannot be created. Its workers would read a plain topic instead.
    """
    for topic in broker.settings.declared_topics:
        create = partial(_create, broker, topic)
        await wait_for_stores(partial(_create_or_log, broker, f"topic {topic.name}", create))
    for name, count in broker.settings.declared_queues:
        create = partial(_create_queue, broker, name, count)
        await wait_for_stores(partial(_create_or_log, broker, f"queue {name}", create))


async def _create_or_log(broker: Broker, what: str, create: Callable[[], Awaitable[None]]) -> None:
    await broker.log.wait_until_recovered()
    try:
        await create()
    except (Indeterminate, InvalidTopicName, Unavailable) as error:
        log = broker.log
        if not (isinstance(error, InvalidTopicName) or log.is_exclusive or log.is_short_of_space):
            raise
        logger.error("cannot create the %s: %s", what, error)  # noqa: TRY400


async def _create_queue(broker: Broker, name: str, partition_count: int | None) -> None:
    try:
        if await create_queue(broker, name, partition_count, {}):
            logger.info("created the queue %s", name)
    except InvalidRequest as error:
        raise InvalidRequest(f"cannot create the queue {name}: {error}") from error


async def _create(broker: Broker, topic: DeclaredTopic) -> None:
    existing = broker.log.state.topics.get(topic.name)
    if existing is None:
        count = topic.partition_count or broker.configs.num_partitions
        configs, replicas = dict(topic.configs), topic.replication_factor
        if await create_topic(broker.log, topic.name, count, configs, replicas=replicas):
            logger.info("created the topic %s with %d partitions", topic.name, count)
    elif topic.partition_count not in (None, existing.partition_count) or any(
        existing.configs.get(name) != value for name, value in topic.configs
    ):
        logger.warning(
            "the topic %s already exists with other partitions or configs than declared. Change it "
            "with `tidings topics alter`",
            topic.name,
        )
