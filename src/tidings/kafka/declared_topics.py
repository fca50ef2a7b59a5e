"""Creates the topics that a broker's settings declare."""

import logging
from functools import partial

from tidings.deployment.waiting import wait_for_stores
from tidings.errors import Indeterminate, InvalidRequest, Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.settings import DeclaredTopic
from tidings.topics.creation import create_topic

logger = logging.getLogger(__name__)


async def create_declared_topics(broker: Broker) -> None:
    """Create the missing topics. Call this before clients can connect and auto-create them.

    A cluster's broker waits while the order store is down. Other failures are only logged: a broker
    with a full disk must start, so that space can be freed.
    """
    for topic in broker.settings.declared_topics:
        await broker.log.wait_until_recovered()
        await wait_for_stores(partial(_create_or_log, broker, topic))


async def _create_or_log(broker: Broker, topic: DeclaredTopic) -> None:
    try:
        await _create(broker, topic)
    except (Indeterminate, InvalidRequest, Unavailable) as error:
        log = broker.log
        if not (isinstance(error, InvalidRequest) or log.is_exclusive or log.is_short_of_space):
            raise
        logger.error("cannot create the topic %s: %s", topic.name, error)  # noqa: TRY400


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
