"""The admin client of confluent-kafka."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any

import confluent_kafka
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.cimpl import NewPartitions, NewTopic

from tests.support.clients.python_admin import SOURCES
from tests.support.clients.python_client import Unsupported

# Imported by name, because the type checker considers most of its names private.
admin: Any = import_module("confluent_kafka.admin")

TIMEOUT_S = 30.0


def _result(futures: Mapping[Any, Any]) -> Any:
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


def _error_code(operation: Callable[[], Any]) -> int:
    try:
        operation()
    except KafkaException as error:
        return int(error.args[0].code())
    return 0


class ConfluentAdmin:
    """See `python_admin.Admin`."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self._admin = admin.AdminClient(settings)

    def create_topic(self, topic: str, partitions: int, copies: int = 1) -> int:
        new_topic = NewTopic(topic, partitions, copies)
        return _error_code(lambda: _result(self._admin.create_topics([new_topic])))

    def partition_count(self, topic: str) -> int:
        return len(self._admin.list_topics(topic, TIMEOUT_S).topics[topic].partitions)

    def grow(self, topic: str, partitions: int) -> int:
        new_partitions = NewPartitions(topic, partitions)
        return _error_code(lambda: _result(self._admin.create_partitions([new_partitions])))

    def delete_topic(self, topic: str) -> int:
        return _error_code(lambda: _result(self._admin.delete_topics([topic])))

    def config(self, topic: str, name: str) -> tuple[str, str]:
        resource = admin.ConfigResource(admin.RESOURCE_TOPIC, topic)
        entry = _result(self._admin.describe_configs([resource]))[name]
        return entry.value, SOURCES[int(entry.source)]

    def set_config(self, topic: str, name: str, value: str) -> int:
        if not hasattr(self._admin, "incremental_alter_configs"):
            resource = admin.ConfigResource(admin.RESOURCE_TOPIC, topic, {name: value})
            return _error_code(lambda: _result(self._admin.alter_configs([resource])))
        entry = admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
        resource = admin.ConfigResource(admin.RESOURCE_TOPIC, topic, incremental_configs=[entry])
        return _error_code(lambda: _result(self._admin.incremental_alter_configs([resource])))

    def group(self, group: str) -> tuple[str, int]:
        description = _result(self._admin.describe_consumer_groups([group]))
        return description.state.name.capitalize(), len(description.members)

    def groups(self) -> list[str]:
        return [
            listing.group_id
            for listing in self._admin.list_consumer_groups().result(TIMEOUT_S).valid
        ]

    def committed(self, group: str, topic: str) -> int:
        request = confluent_kafka.ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0)])
        (partition,) = _result(self._admin.list_consumer_group_offsets([request])).topic_partitions
        return int(partition.offset)

    def delete_group(self, group: str) -> int:
        if not hasattr(self._admin, "delete_consumer_groups"):
            raise Unsupported("no DeleteGroups")
        return _error_code(lambda: _result(self._admin.delete_consumer_groups([group])))

    def delete_records(self, topic: str, before: int) -> tuple[int, int]:
        if not hasattr(self._admin, "delete_records"):
            raise Unsupported("no DeleteRecords")
        low_watermark = -1

        def delete() -> None:
            nonlocal low_watermark
            partition = TopicPartition(topic, 0, before)
            low_watermark = _result(self._admin.delete_records([partition])).low_watermark

        return _error_code(delete), low_watermark

    def start(self, topic: str) -> int:
        request = {TopicPartition(topic, 0): admin.OffsetSpec.earliest()}
        return int(_result(self._admin.list_offsets(request)).offset)
