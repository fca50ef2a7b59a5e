"""Creates a queue inside a broker, for its settings and for the test broker."""

from collections.abc import Mapping

from tidings.errors import InvalidRequest
from tidings.inputs.config_type import InvalidConfig, check_release
from tidings.inputs.queues import PARTITION_COUNT, OwnConfigs, Queue, is_queue
from tidings.inputs.topic_configs import TOPIC_CONFIGS
from tidings.kafka.broker import Broker
from tidings.kafka.known_brokers import broker_count
from tidings.topics.configs import parse_configs
from tidings.topics.creation import create_topic
from tidings.topics.names import check_new_name
from tidings.topics.share_documents import begin_share_group, check_share_group
from tidings.types import TopicPartition


async def create_queue(
    broker: Broker, name: str, partition_count: int | None, configs: Mapping[str, str]
) -> bool:
    """Create the missing parts of a queue, and return False if it was a queue already.

    `configs` are plain values for the group and the topic of a new queue.

    Raises:
        InvalidRequest: A name or a config is invalid, or a topic or group has another use.
        Unavailable, Indeterminate: Some parts may be missing. The call can be repeated.
    """
    log, queue = broker.log, Queue(name)
    await log.barrier()
    topic, letters = (log.state.topics.get(each) for each in (name, queue.letter_topic))
    found = OwnConfigs(
        topic.configs if topic else None,
        broker.group_configs.own(name),
        letters.configs if letters else None,
    )
    is_new = not is_queue(name, found.topic or {})
    if is_new:
        _check_unused(broker, queue)
    missing = queue.missing_configs(found, configs)
    try:
        topic_configs = parse_configs(missing.topic or {})
        check_release(TOPIC_CONFIGS, topic_configs, broker.brokers.oldest_release)
    except InvalidConfig as error:
        raise InvalidRequest(str(error)) from error
    await broker.group_configs.set(name, missing.group)
    if missing.letters is not None:
        await _complete_topic(broker, queue.letter_topic, PARTITION_COUNT, missing.letters)
    if missing.topic is not None:
        await _complete_topic(broker, name, partition_count or PARTITION_COUNT, topic_configs)
    if (topic := log.state.topics.get(name)) is not None:
        await begin_share_group(log, name, topic)
    return is_new


def _check_unused(broker: Broker, queue: Queue) -> None:
    state = broker.log.state
    check_share_group(state, queue.name)
    for name in (queue.name, queue.letter_topic):
        if name not in state.topics:
            check_new_name(name, state.topic_table.similar_names)
    topic = state.topics.get(queue.name)
    partitions = (
        TopicPartition(queue.name, n) for n in range(topic.partition_count if topic else 0)
    )
    if any(state.end_offset(each) > state.log_start_offset(each) for each in partitions):
        raise InvalidRequest(
            "its topic has records, which would run as jobs. Choose another name, or adopt the "
            "topic with `tidings queues create`, which asks first"
        )


async def _complete_topic(
    broker: Broker, name: str, partition_count: int, configs: Mapping[str, str]
) -> None:
    log = broker.log
    replicas = min(broker.configs.replication_factor, broker_count(broker.brokers))
    if name in log.state.topics or not await create_topic(
        log, name, partition_count, configs, replicas=replicas
    ):
        await log.alter_topic(name, configs)
