from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of, with_log_append_time
from tests.support.kafka.broker_in_memory import broker_on, call
from tests.support.kafka.records_log import RecordsLog
from tests.support.kafka.supported_versions import versions_of
from tidings.errors import Unavailable
from tidings.protocol.batches.record_batch import Compression, read_header
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition

A0 = TopicPartition("a", 0)
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING = range(-1, -7, -1)
NO_OFFSET = (ErrorCode.none, -1, -1, -1)


def batch_at(*times_ms: int, attributes: int = 0) -> bytes:
    return batch_of([SampleRecord(time_ms) for time_ms in times_ms], attributes=attributes)


def list_offset(
    log: RecordsLog, timestamp_ms: int, *, version: int = 11, topic: str = "a", **fields: Any
) -> tuple[ErrorCode, int, int, int]:
    """Return the error code, offset, timestamp and leader epoch."""
    partition = {"partition_index": 0, "timestamp": timestamp_ms, **fields}
    topics = [{"name": topic, "partitions": [partition]}]
    values = {"replica_id": -1, "isolation_level": 0, "topics": topics, "timeout": 1000}
    response = run(call(broker_on(log), "list_offsets", version, **values))
    (result,) = response.topics[0].partitions
    epoch = getattr(result, "leader_epoch", 0 if result.offset >= 0 else -1)
    return result.error_code, result.offset, result.timestamp, epoch


@pytest.fixture
def log() -> RecordsLog:
    """Return a log with two batches, timestamped (10, 30, 20) and (40, 40) ms."""
    log = RecordsLog(a=1)
    log.add(A0, batch_at(10, 30, 20))
    log.add(A0, batch_at(40, 40, attributes=Compression.ZSTD))
    return log


@pytest.mark.parametrize("version", versions_of("list_offsets", since=1))
def test_earliest_and_latest_offsets_are_returned_in_every_version(
    log: RecordsLog, version: int
) -> None:
    assert list_offset(log, LATEST, version=version) == (ErrorCode.none, 5, -1, 0)
    assert list_offset(log, EARLIEST, version=version) == (ErrorCode.none, 0, -1, 0)


def test_earliest_offset_reflects_deleted_records(log: RecordsLog) -> None:
    log.state.log_starts[A0] = Offset(2)
    assert list_offset(log, EARLIEST)[1] == 2
    assert list_offset(log, EARLIEST_LOCAL)[1] == 2


def test_empty_partition_has_zero_offsets_and_no_timestamps() -> None:
    log = RecordsLog(a=1)
    assert list_offset(log, LATEST) == list_offset(log, EARLIEST) == (ErrorCode.none, 0, -1, 0)
    assert list_offset(log, MAX_TIMESTAMP) == list_offset(log, 0) == NO_OFFSET


def test_max_timestamp_returns_the_first_record_with_that_timestamp(log: RecordsLog) -> None:
    assert list_offset(log, MAX_TIMESTAMP) == (ErrorCode.none, 3, 40, 0)


@pytest.mark.parametrize(
    ("timestamp_ms", "offset", "expected_ms"),
    [(0, 0, 10), (10, 0, 10), (11, 1, 30), (30, 1, 30), (31, 3, 40), (40, 3, 40)],
)
def test_time_lookup_returns_the_first_record_at_or_after_the_time(
    log: RecordsLog, timestamp_ms: int, offset: int, expected_ms: int
) -> None:
    assert list_offset(log, timestamp_ms) == (ErrorCode.none, offset, expected_ms, 0)


def test_time_lookup_after_the_last_record_returns_no_offset(log: RecordsLog) -> None:
    assert list_offset(log, 41) == NO_OFFSET


def test_time_lookup_skips_deleted_records(log: RecordsLog) -> None:
    log.state.log_starts[A0] = Offset(2)
    assert list_offset(log, 0) == (ErrorCode.none, 2, 20, 0)
    assert list_offset(log, 25) == (ErrorCode.none, 3, 40, 0), "the record at 30 ms is deleted"


def test_time_lookup_with_log_append_time_returns_the_base_offset() -> None:
    log = RecordsLog(a=1)
    log.add(A0, batch_at(1, 2, 3))
    data = batch_at(5, 6)
    log.add(A0, with_log_append_time(data, read_header(data), 100))
    assert list_offset(log, 50) == (ErrorCode.none, 3, 100, 0)


def test_time_lookup_in_a_corrupt_batch_returns_its_base_offset() -> None:
    log = RecordsLog(a=1)
    log.add(A0, batch_at(1))
    log.add(A0, batch_of([SampleRecord(9)] * 3, attributes=Compression.GZIP, payload=b"no gzip"))
    assert list_offset(log, 5) == (ErrorCode.none, 1, 9, 0)
    assert list_offset(log, MAX_TIMESTAMP)[1] == 1


def test_time_lookup_result_stays_within_the_batch() -> None:
    log = RecordsLog(a=1)
    log.add(A0, batch_of([SampleRecord(9)] * 3, record_count=2, last_offset_delta=1))
    assert list_offset(log, 9)[1] == 0


@pytest.mark.parametrize("timestamp", [LATEST_TIERED, PENDING])
def test_tiered_storage_timestamps_return_no_offset(log: RecordsLog, timestamp: int) -> None:
    assert list_offset(log, timestamp) == NO_OFFSET


@pytest.mark.parametrize(
    ("timestamp", "version_min"),
    [(MAX_TIMESTAMP, 7), (EARLIEST_LOCAL, 8), (LATEST_TIERED, 9), (PENDING, 11)],
)
def test_special_timestamp_is_rejected_below_its_minimum_version(
    log: RecordsLog, timestamp: int, version_min: int
) -> None:
    assert list_offset(log, timestamp, version=version_min)[0] == ErrorCode.none
    result = list_offset(log, timestamp, version=version_min - 1)
    assert result == (ErrorCode.unsupported_version, -1, -1, -1)


def test_unknown_special_timestamp_is_rejected(log: RecordsLog) -> None:
    assert list_offset(log, -7)[0] == ErrorCode.unsupported_version


def test_list_offsets_of_an_unknown_topic_returns_an_error(log: RecordsLog) -> None:
    result = list_offset(log, LATEST, topic="nowhere")
    assert result == (ErrorCode.unknown_topic_or_partition, -1, -1, -1)


def test_list_offsets_rejects_an_unknown_leader_epoch(log: RecordsLog) -> None:
    result = list_offset(log, LATEST, current_leader_epoch=3)
    assert result[0] == ErrorCode.unknown_leader_epoch


def test_list_offsets_of_many_partitions_uses_one_barrier(log: RecordsLog) -> None:
    partitions = [{"partition_index": index, "timestamp": LATEST} for index in range(3)]
    topics = [{"name": "a", "partitions": partitions}]
    values = {"replica_id": -1, "isolation_level": 0, "topics": topics, "timeout": 1000}
    response = run(call(broker_on(log), "list_offsets", 11, **values))
    assert [partition.offset for partition in response.topics[0].partitions] == [5, -1, -1]
    assert log.barriers == 1


def test_list_offsets_rejects_duplicate_partitions(log: RecordsLog) -> None:
    partitions = [{"partition_index": index, "timestamp": 0} for index in (0, 1, 0)]
    topics = [{"name": "a", "partitions": partitions}]
    log.state.topics["a"].partition_count = 2
    response = run(call(broker_on(log), "list_offsets", 11, topics=topics))
    codes = [partition.error_code for partition in response.topics[0].partitions]
    assert codes == [ErrorCode.invalid_request, ErrorCode.none, ErrorCode.invalid_request]


def test_list_offsets_uses_a_barrier_and_fails_if_the_store_is_down(log: RecordsLog) -> None:
    list_offset(log, LATEST)
    assert log.barriers == 1
    log.error = Unavailable("no answer")
    assert list_offset(log, LATEST) == (ErrorCode.kafka_storage_error, -1, -1, -1)
