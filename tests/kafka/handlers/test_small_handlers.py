"""The DeleteRecords, OffsetForLeaderEpoch and InitProducerId handlers."""

import asyncio
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import broker_on, call
from tests.support.kafka.records_log import RecordsLog
from tests.support.kafka.supported_versions import versions_of
from tidings.errors import Indeterminate, TidingsError, Unavailable
from tidings.testing.loop import run
from tidings.types import TopicPartition

A0 = TopicPartition("a", 0)


@pytest.fixture
def log() -> RecordsLog:
    """Topic `a` with offsets 0 to 9 in partition 0; partition 1 is empty."""
    log = RecordsLog(a=2)
    log.add(A0, batch_of([SampleRecord()] * 10))
    return log


# DeleteRecords -----------------------------------------------------------------------------------


def delete_records(
    log: RecordsLog, offset: int, *, version: int = 2, topic: str = "a"
) -> tuple[ErrorCode, int]:
    """Return the error code and low watermark."""
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": offset}]}]
    values = {"topics": topics, "timeout": 3000}
    response = run(call(broker_on(log), "delete_records", version, **values))
    (partition,) = response.topics[0].partitions
    return partition.error_code, partition.low_watermark


@pytest.mark.parametrize("version", range(3))
def test_delete_records_moves_the_log_start_offset(log: RecordsLog, version: int) -> None:
    assert delete_records(log, 4, version=version) == (ErrorCode.none, 4)
    assert log.state.log_start_offset(A0) == 4


def test_delete_records_up_to_the_high_watermark_deletes_all(log: RecordsLog) -> None:
    assert delete_records(log, -1) == (ErrorCode.none, 10)


def test_delete_records_below_the_log_start_changes_nothing(log: RecordsLog) -> None:
    delete_records(log, 4)
    assert delete_records(log, 2) == (ErrorCode.none, 4)


@pytest.mark.parametrize("offset", [11, -2])
def test_delete_records_outside_the_log_is_out_of_range(log: RecordsLog, offset: int) -> None:
    assert delete_records(log, offset) == (ErrorCode.offset_out_of_range, -1)


def test_delete_records_of_an_unknown_topic_returns_an_error(log: RecordsLog) -> None:
    assert delete_records(log, 1, topic="nowhere") == (ErrorCode.unknown_topic_or_partition, -1)


@pytest.mark.parametrize(
    ("policy", "code"),
    [
        ("compact", ErrorCode.policy_violation),
        ("compact,delete", ErrorCode.none),
        ("delete", ErrorCode.none),
    ],
)
def test_delete_records_requires_the_delete_policy(
    log: RecordsLog, policy: str, code: ErrorCode
) -> None:
    log.state.topics["a"].configs = {"cleanup.policy": policy}
    assert delete_records(log, 1)[0] == code


def test_delete_records_times_out_if_the_store_hangs(log: RecordsLog) -> None:
    log.is_stuck = True

    async def main() -> float:
        loop = asyncio.get_running_loop()
        start = loop.time()
        partitions = [{"partition_index": index, "offset": 0} for index in (0, 1)]
        topics = [{"name": "a", "partitions": partitions}]
        response = await call(broker_on(log), "delete_records", 2, topics=topics, timeout=7000)
        results = [(row.error_code, row.low_watermark) for row in response.topics[0].partitions]
        assert results == [(ErrorCode.request_timed_out, -1)] * 2
        return loop.time() - start

    assert run(main()) == 7.0


# OffsetForLeaderEpoch ----------------------------------------------------------------------------


def end_of_epoch(
    log: RecordsLog, epoch: int, *, current: int = -1, version: int = 4, topic: str = "a"
) -> tuple[ErrorCode, int, int]:
    """Return the error code, leader epoch and end offset."""
    partition = {"partition": 0, "current_leader_epoch": current, "leader_epoch": epoch}
    topics = [{"topic": topic, "partitions": [partition]}]
    response = run(call(broker_on(log), "offset_for_leader_epoch", version, topics=topics))
    (result,) = response.topics[0].partitions
    return result.error_code, result.leader_epoch, result.end_offset


@pytest.mark.parametrize("version", versions_of("offset_for_leader_epoch"))
def test_epoch_0_ends_at_the_log_end_offset(log: RecordsLog, version: int) -> None:
    assert end_of_epoch(log, 0, version=version) == (ErrorCode.none, 0, 10)


@pytest.mark.parametrize("epoch", [-1, 1])
def test_unknown_epoch_has_no_end_offset(log: RecordsLog, epoch: int) -> None:
    assert end_of_epoch(log, epoch) == (ErrorCode.none, -1, -1)


@pytest.mark.parametrize(
    ("current", "code"),
    [(0, ErrorCode.none), (1, ErrorCode.unknown_leader_epoch), (-2, ErrorCode.fenced_leader_epoch)],
)
def test_offset_for_leader_epoch_validates_the_current_epoch(
    log: RecordsLog, current: int, code: ErrorCode
) -> None:
    assert end_of_epoch(log, 0, current=current)[0] == code


def test_offset_for_leader_epoch_of_an_unknown_topic_returns_an_error(log: RecordsLog) -> None:
    result = end_of_epoch(log, 0, topic="nowhere")
    assert result == (ErrorCode.unknown_topic_or_partition, -1, -1)


def test_offset_for_leader_epoch_fails_if_the_store_is_down(log: RecordsLog) -> None:
    log.error = Unavailable("no answer")
    assert end_of_epoch(log, 0) == (ErrorCode.kafka_storage_error, -1, -1)


# InitProducerId ----------------------------------------------------------------------------------


def init_producer_id(
    log: RecordsLog, version: int = 5, **values: Any
) -> tuple[ErrorCode, int, int]:
    """Return the error code, producer id and epoch."""
    values = {"transactional_id": None, "transaction_timeout": 60_000, **values}
    response = run(call(broker_on(log), "init_producer_id", version, **values))
    return response.error_code, response.producer_id, response.producer_epoch


@pytest.mark.parametrize("version", range(6))
def test_init_producer_id_returns_unique_ids(log: RecordsLog, version: int) -> None:
    assert init_producer_id(log, version) == (ErrorCode.none, 1001, 0)
    assert init_producer_id(log, version) == (ErrorCode.none, 1002, 0)


def test_init_producer_id_with_an_existing_id_returns_a_new_id(log: RecordsLog) -> None:
    assert init_producer_id(log, producer_id=7, producer_epoch=3) == (ErrorCode.none, 1001, 0)


@pytest.mark.parametrize("values", [{"transactional_id": ""}, {"producer_id": 7}])
def test_init_producer_id_with_invalid_fields_is_rejected(
    log: RecordsLog, values: dict[str, Any]
) -> None:
    assert init_producer_id(log, **values) == (ErrorCode.invalid_request, -1, -1)


@pytest.mark.parametrize("error", [Unavailable("full"), Indeterminate("who knows")])
def test_failed_init_producer_id_is_retriable(log: RecordsLog, error: TidingsError) -> None:
    log.error = error
    assert init_producer_id(log) == (ErrorCode.coordinator_load_in_progress, -1, -1)
