"""The admin client of kafka-python."""

from __future__ import annotations

import re
from collections.abc import Callable
from importlib import import_module
from typing import Any

from tests.support.clients.python_admin import SOURCES
from tests.support.clients.python_client import Unsupported

# Imported by name, because the type checker would find tests/kafka instead.
kafka: Any = import_module("kafka")
kafka_admin: Any = import_module("kafka.admin")


def _error_code(operation: Callable[[], Any]) -> int:
    try:
        operation()
    except kafka.errors.BrokerResponseError as error:
        return int(error.errno)
    return 0


def _parse_error_code(result: str) -> int:
    """Return the error code for a result string, which is `OK` or contains an error class name."""
    name = re.search(r"\w+Error\b", result)
    assert name or result == "OK", result
    return int(getattr(kafka.errors, name[0]).errno) if name else 0


class KafkaPythonAdmin:
    """See `python_admin.Admin`."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._admin = kafka_admin.KafkaAdminClient(bootstrap_servers=address)

    def create_topic(self, topic: str, partitions: int, copies: int = 1) -> int:
        new_topic = kafka_admin.NewTopic(topic, partitions, copies)
        return _error_code(lambda: self._admin.create_topics([new_topic]))

    def partition_count(self, topic: str) -> int:
        (description,) = self._admin.describe_topics([topic])
        return len(description["partitions"])

    def grow(self, topic: str, partitions: int) -> int:
        return _error_code(lambda: self._admin.create_partitions({topic: partitions}))

    def delete_topic(self, topic: str) -> int:
        return _error_code(lambda: self._admin.delete_topics([topic]))

    def config(self, topic: str, name: str) -> tuple[str, str]:
        resource = kafka_admin.ConfigResource("TOPIC", topic, None)
        described = self._admin.describe_configs([resource], config_filter="all")
        (topics,) = described.values()
        return topics[topic][name]["value"], topics[topic][name]["config_source"]

    def set_config(self, topic: str, name: str, value: str) -> int:
        resource = kafka_admin.ConfigResource("TOPIC", topic, {name: value})
        (results,) = self._admin.alter_configs([resource], raise_on_unknown=False).values()
        return _parse_error_code(results[topic])

    def group(self, group: str) -> tuple[str, int]:
        description = self._admin.describe_groups([group])[group]
        return description["group_state"], len(description["members"])

    def groups(self) -> list[str]:
        return [listing["group_id"] for listing in self._admin.list_groups()]

    def committed(self, group: str, topic: str) -> int:
        offsets = self._admin.list_group_offsets(group)[group]
        return int(offsets[kafka.TopicPartition(topic, 0)].offset)

    def delete_group(self, group: str) -> int:
        return _parse_error_code(self._admin.delete_groups([group])[group])

    def delete_records(self, topic: str, before: int) -> tuple[int, int]:
        if not hasattr(self._admin, "delete_records"):
            raise Unsupported("no DeleteRecords")
        low_watermark = -1
        partition = kafka.TopicPartition(topic, 0)

        def delete() -> None:
            nonlocal low_watermark
            result = self._admin.delete_records({partition: before})[partition]
            low_watermark = result["low_watermark"]

        return _error_code(delete), low_watermark

    def start(self, topic: str) -> int:
        partition = kafka.TopicPartition(topic, 0)
        offsets = self._admin.list_partition_offsets({partition: kafka_admin.OffsetSpec.EARLIEST})
        return int(offsets[partition].offset)


class KafkaPython2Admin(KafkaPythonAdmin):
    """Release 2 has other method names, and returns many responses unprocessed."""

    def grow(self, topic: str, partitions: int) -> int:
        total = kafka_admin.NewPartitions(partitions)
        return _error_code(lambda: self._admin.create_partitions({topic: total}))

    def config(self, topic: str, name: str) -> tuple[str, str]:
        (response,) = self._admin.describe_configs([kafka_admin.ConfigResource("TOPIC", topic)])
        ((*_, entries),) = response.resources
        ((value, source),) = [(entry[1], entry[3]) for entry in entries if entry[0] == name]
        return value, SOURCES[source]

    def set_config(self, topic: str, name: str, value: str) -> int:
        resource = kafka_admin.ConfigResource("TOPIC", topic, {name: value})
        return int(self._admin.alter_configs([resource]).resources[0][0])

    def group(self, group: str) -> tuple[str, int]:
        (description,) = self._admin.describe_consumer_groups([group])
        return description.state, len(description.members)

    def groups(self) -> list[str]:
        return [group for group, _ in self._admin.list_consumer_groups()]

    def committed(self, group: str, topic: str) -> int:
        offsets = self._admin.list_consumer_group_offsets(group)
        return int(offsets[kafka.TopicPartition(topic, 0)].offset)

    def delete_group(self, group: str) -> int:
        ((_, error),) = self._admin.delete_consumer_groups([group])
        return int(error.errno)

    def start(self, topic: str) -> int:
        partition = kafka.TopicPartition(topic, 0)
        consumer = kafka.KafkaConsumer(bootstrap_servers=self._address)
        try:
            return int(consumer.beginning_offsets([partition])[partition])
        finally:
            consumer.close()
