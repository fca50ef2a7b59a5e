"""The admin client of aiokafka, 0.8 and later. It returns many responses unprocessed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from importlib import import_module
from typing import Any

from aiokafka import (  # type: ignore[import-untyped]  # it has no type hints
    AIOKafkaConsumer,
    TopicPartition,
    __version__,
)
from aiokafka.admin import AIOKafkaAdminClient  # type: ignore[import-untyped]  # as above
from aiokafka.errors import KafkaError  # type: ignore[import-untyped]  # as above

from tests.support.clients.python_admin import SOURCES
from tests.support.clients.python_client import Unsupported

# Release 0.8 takes the argument types from kafka-python.
_PACKAGE = "kafka" if __version__.startswith("0.8.") else "aiokafka"
arguments: Any = import_module(f"{_PACKAGE}.admin")
configs: Any = import_module(f"{_PACKAGE}.admin.config_resource")


class AiokafkaAdmin:
    """See `python_admin.Admin`."""

    def __init__(self, loop: asyncio.AbstractEventLoop, address: str) -> None:
        self._run = loop.run_until_complete
        self._address = address

    def _call(self, operation: Callable[[Any], Awaitable[Any]]) -> Any:
        async def main() -> Any:
            admin = AIOKafkaAdminClient(bootstrap_servers=self._address)
            await admin.start()
            try:
                return await operation(admin)
            finally:
                await admin.close()

        return self._run(main())

    def create_topic(self, topic: str, partitions: int, copies: int = 1) -> int:
        new_topic = arguments.NewTopic(topic, partitions, copies)
        return int(self._call(lambda admin: admin.create_topics([new_topic])).topic_errors[0][1])

    def partition_count(self, topic: str) -> int:
        (description,) = self._call(lambda admin: admin.describe_topics([topic]))
        return len(description["partitions"])

    def grow(self, topic: str, partitions: int) -> int:
        new_partitions = {topic: arguments.NewPartitions(partitions)}
        try:
            self._call(lambda admin: admin.create_partitions(new_partitions))
        except KafkaError as error:
            return int(error.errno)
        return 0

    def delete_topic(self, topic: str) -> int:
        response = self._call(lambda admin: admin.delete_topics([topic]))
        return int(response.topic_error_codes[0][1])

    def config(self, topic: str, name: str) -> tuple[str, str]:
        resource = configs.ConfigResource("TOPIC", topic)
        (response,) = self._call(lambda admin: admin.describe_configs([resource]))
        (_, _, _, _, entries), *_ = response.resources
        ((value, source),) = [(entry[1], entry[3]) for entry in entries if entry[0] == name]
        return value, SOURCES[source]

    def set_config(self, topic: str, name: str, value: str) -> int:
        resource = configs.ConfigResource("TOPIC", topic, {name: value})
        (response,) = self._call(lambda admin: admin.alter_configs([resource]))
        return int(response.resources[0][0])

    def group(self, group: str) -> tuple[str, int]:
        (response,) = self._call(lambda admin: admin.describe_consumer_groups([group]))
        ((_, _, state, _, _, members, *_),) = response.groups
        return state, len(members)

    def groups(self) -> list[str]:
        return [name for name, *_ in self._call(lambda admin: admin.list_consumer_groups())]

    def committed(self, group: str, topic: str) -> int:
        offsets = self._call(lambda admin: admin.list_consumer_group_offsets(group))
        return int(offsets[TopicPartition(topic, 0)].offset)

    def delete_group(self, group: str) -> int:
        raise Unsupported(f"no DeleteGroups, so {group} stays")

    def delete_records(self, topic: str, before: int) -> tuple[int, int]:
        if not hasattr(AIOKafkaAdminClient, "delete_records"):
            raise Unsupported("no DeleteRecords")
        partition = TopicPartition(topic, 0)
        deletions = {partition: arguments.RecordsToDelete(before)}
        try:
            response = self._call(lambda admin: admin.delete_records(deletions))
        except KafkaError as error:
            return int(error.errno), -1
        return 0, int(response[partition])

    def start(self, topic: str) -> int:
        async def main() -> int:
            partition = TopicPartition(topic, 0)
            consumer = AIOKafkaConsumer(bootstrap_servers=self._address)
            await consumer.start()
            try:
                return int((await consumer.beginning_offsets([partition]))[partition])
            finally:
                await consumer.stop()

        return self._run(main())
