"""Creates a topic, for every part of the broker and for the library."""

from collections.abc import Mapping

from tidings.engine.log import Log
from tidings.topics.configs import stored_configs
from tidings.topics.names import check_new_name


async def create_topic(
    log: Log, name: str, partition_count: int, configs: Mapping[str, str], *, replicas: int = 1
) -> bool:
    """Create a topic with configs that `parse_configs` accepts. Return False if it exists.

    Raises:
        InvalidTopicName: No topic may have this name.
        InvalidRequest: The partition count is out of range.
    """
    if name not in log.state.topics:
        check_new_name(name, log.state.topic_table.similar_names)
    return await log.create_topic(name, partition_count, configs=stored_configs(configs, replicas))
