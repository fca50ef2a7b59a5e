"""A waiting request must not modify a topic that was deleted and recreated in the meantime."""

import asyncio
import uuid
from collections.abc import Sequence
from typing import Any

import pytest

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import Operation
from tidings.core.results import Result
from tidings.engine.log import Log
from tidings.types import Offset, TopicPartition

PARTITION = TopicPartition("a", 0)


class TopicRecreator:
    """Recreates topic `a` while a request waits for the journal."""

    def __init__(self, log: Log, *, barriers_to_skip: int) -> None:
        """Recreate the topic at the first submit, or once `barriers_to_skip` have passed."""
        self._log = log
        self._barriers_left = barriers_to_skip
        self._barrier, self._submit = log.journal.barrier, log._submitter.submit
        log.journal.barrier = self.barrier  # type: ignore[method-assign]
        log._submitter.submit = self.submit  # type: ignore[method-assign]

    async def barrier(self) -> None:
        if self._barriers_left:
            self._barriers_left -= 1
        else:
            await self._recreate()
        await self._barrier()

    async def submit(self, operations: Sequence[Operation], *options: object) -> list[Result]:
        await self._recreate()
        return await self._submit(operations, *options)

    async def _recreate(self) -> None:
        log = self._log
        log.journal.barrier, log._submitter.submit = self._barrier, self._submit  # type: ignore[method-assign]
        await log.delete_topic("a")
        await log.create_topic("a")
        for value in (b"1", b"2", b"3"):
            await log.append(PARTITION, value)
        await log.commit_offsets("g", {PARTITION: Offset(1)})


def topics_with(**partition: Any) -> list[dict[str, Any]]:
    return [{"name": "a", "partitions": [{"partition_index": 0, **partition}]}]


@pytest.mark.parametrize(
    ("module", "version", "barriers_to_skip", "values"),
    [
        (
            "delete_topics",
            6,
            1,
            {"topics": [{"name": None, "topic_id": "placeholder"}], "timeout": 0},
        ),
        ("delete_topics", 6, 1, {"topics": [{"name": "a", "topic_id": None}], "timeout": 0}),
        (
            "create_partitions",
            3,
            1,
            {"topics": [{"name": "a", "count": 5, "assignments": None}], "timeout": 0},
        ),
        (
            "incremental_alter_configs",
            1,
            1,
            {
                "resources": [
                    {
                        "resource_type": 2,
                        "resource_name": "a",
                        "configs": [
                            {"name": "retention.ms", "config_operation": 0, "value": "1000"}
                        ],
                    }
                ]
            },
        ),
        ("delete_records", 2, 1, {"topics": topics_with(offset=-1), "timeout": 9000}),
    ],
)
@on_virtual_time
async def test_stale_request_does_not_change_a_recreated_topic(
    module: str, version: int, barriers_to_skip: int, values: dict[str, Any]
) -> None:
    async with single_broker() as broker:
        log = broker.log
        await log.create_topic("a")
        await log.append(PARTITION, b"old")
        await log.append(PARTITION, b"old")
        await log.commit_offsets("g", {PARTITION: Offset(1)})
        for topic in values["topics"] if module == "delete_topics" else ():
            if topic["topic_id"] == "placeholder":
                topic["topic_id"] = uuid.UUID(bytes=log.state.topics["a"].topic_id)
        TopicRecreator(log, barriers_to_skip=barriers_to_skip)
        response = repr(await call(broker, module, version, **values))
        assert "ErrorCode.unknown_topic" in response
        topic = log.state.topics["a"]
        assert (topic.partition_count, topic.configs) == (1, {})
        assert (log.state.log_start_offset(PARTITION), log.state.end_offset(PARTITION)) == (0, 3)
        assert log.state.committed_offset("g", PARTITION) == 1


@pytest.mark.parametrize(
    ("module", "version", "values"),
    [
        (
            "offset_commit",
            8,
            {
                "generation_id_or_member_epoch": -1,
                "member_id": "",
                "topics": topics_with(committed_offset=2, committed_metadata=""),
            },
        ),
        ("offset_delete", 0, {"topics": topics_with()}),
    ],
)
@on_virtual_time
async def test_stale_request_does_not_change_the_offsets_of_a_recreated_topic(
    module: str, version: int, values: dict[str, Any]
) -> None:
    async with single_broker() as broker, asyncio.TaskGroup() as tasks:
        running = tasks.create_task(broker.run())
        await broker.log.create_topic("a")
        await broker.log.commit_offsets("g", {PARTITION: Offset(0)})
        TopicRecreator(broker.log, barriers_to_skip=0)
        response = repr(await call(broker, module, version, group_id="g", **values))
        assert "ErrorCode.unknown_topic" in response
        assert broker.log.state.committed_offset("g", PARTITION) == 1
        running.cancel()
