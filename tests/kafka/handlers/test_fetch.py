import asyncio
import uuid
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import broker_on, call
from tests.support.kafka.records_log import RecordsLog
from tests.support.kafka.supported_versions import versions_of
from tidings.errors import Corrupt
from tidings.kafka.broker import Broker
from tidings.protocol.batches.record_batch import read_header
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition

A0, A1 = TopicPartition("a", 0), TopicPartition("a", 1)
BATCH = batch_of([SampleRecord()] * 3)
LARGE = batch_of([SampleRecord(value=bytes(10_000))])
VERSIONS = versions_of("fetch")


def fetch_partition(
    index: int = 0, offset: int = 0, size_bytes_max: int = 1 << 20, **fields: Any
) -> dict[str, Any]:
    return {
        "partition": index,
        "fetch_offset": offset,
        "partition_max_bytes": size_bytes_max,
        **fields,
    }


def request_body(*partitions: dict[str, Any], topic: str = "a", **fields: Any) -> dict[str, Any]:
    topic_id = uuid.UUID(int=1 if topic == "a" else 9)
    topics = [{"topic": topic, "topic_id": topic_id, "partitions": partitions}]
    return {
        "replica_id": -1,
        "max_wait": 0,
        "min_bytes": 1,
        "max_bytes": 1 << 20,
        "session_epoch": -1,
        "topics": topics,
        **fields,
    }


async def send_fetch(
    broker: Broker, *partitions: dict[str, Any], version: int = 12, **fields: Any
) -> Any:
    return await call(broker, "fetch", version, **request_body(*partitions, **fields))


def fetch(log: RecordsLog, *partitions: dict[str, Any], **fields: Any) -> list[Any]:
    """Fetch from topic `a`; return the response for each partition."""
    response = run(send_fetch(broker_on(log), *partitions, **fields))
    (topic,) = response.responses
    return list(topic.partitions)


def base_offsets(records: bytes) -> list[int]:
    """Return the base offset of each batch in `records`."""
    offsets = []
    while records:
        header = read_header(records)
        offsets.append(header.base_offset)
        records = records[12 + header.length_bytes :]
    return offsets


@pytest.mark.parametrize("version", VERSIONS)
def test_fetch_returns_batches_in_every_version(version: int) -> None:
    log = RecordsLog(a=1)
    for data in (BATCH, LARGE, BATCH):
        log.add(A0, data)
    (partition,) = fetch(log, fetch_partition(), version=version)
    assert partition.error_code == ErrorCode.none
    assert partition.high_watermark == partition.last_stable_offset == 7
    assert base_offsets(partition.records) == [0, 3, 4]
    assert partition.records[16 : len(BATCH)] == BATCH[16:]
    assert len(partition.records) == 2 * len(BATCH) + len(LARGE)


def test_fetch_by_topic_id_returns_the_topic_id() -> None:
    log = RecordsLog(a=1)
    response = run(send_fetch(broker_on(log), fetch_partition(), version=13))
    assert response.responses[0].topic_id == uuid.UUID(int=1)


def test_fetch_from_the_middle_of_a_batch_returns_the_whole_batch() -> None:
    log = RecordsLog(a=1)
    log.add(A0, BATCH)
    (partition,) = fetch(log, fetch_partition(offset=2), max_wait=500)
    assert base_offsets(partition.records) == [0]
    assert log.fetches == 1


def test_fetch_at_the_log_end_returns_no_records() -> None:
    log = RecordsLog(a=1)
    log.add(A0, BATCH)
    (partition,) = fetch(log, fetch_partition(offset=3))
    assert (partition.error_code, partition.high_watermark, partition.records) == (
        ErrorCode.none,
        3,
        b"",
    )
    assert log.fetches == 0


@pytest.mark.parametrize("offset", [0, 4, -1])
def test_fetch_outside_the_log_is_out_of_range(offset: int) -> None:
    log = RecordsLog(a=1)
    log.add(A0, BATCH)
    log.state.log_starts[A0] = Offset(1)
    (partition,) = fetch(log, fetch_partition(offset=offset))
    assert partition.error_code == ErrorCode.offset_out_of_range
    assert (partition.high_watermark, partition.log_start_offset) == (-1, -1)
    assert partition.records == b""


def test_fetch_returns_the_log_start_offset() -> None:
    log = RecordsLog(a=1)
    log.add(A0, BATCH)
    log.state.log_starts[A0] = Offset(1)
    (partition,) = fetch(log, fetch_partition(offset=1))
    assert (partition.error_code, partition.log_start_offset) == (ErrorCode.none, 1)


def test_fetch_of_an_unknown_partition_or_topic_returns_an_error() -> None:
    log = RecordsLog(a=1)
    (partition,) = fetch(log, fetch_partition(7))
    assert partition.error_code == ErrorCode.unknown_topic_or_partition
    (partition,) = fetch(log, fetch_partition(0), topic="nowhere")
    assert partition.error_code == ErrorCode.unknown_topic_or_partition
    (partition,) = fetch(log, fetch_partition(0), topic="nowhere", version=13)
    assert partition.error_code == ErrorCode.unknown_topic_id


@pytest.mark.parametrize(
    ("epoch", "code"),
    [
        (-1, ErrorCode.none),
        (0, ErrorCode.none),
        (1, ErrorCode.unknown_leader_epoch),
        (-2, ErrorCode.fenced_leader_epoch),
    ],
)
def test_fetch_validates_the_leader_epoch(epoch: int, code: ErrorCode) -> None:
    (partition,) = fetch(RecordsLog(a=1), fetch_partition(current_leader_epoch=epoch))
    assert partition.error_code == code


def test_corrupt_records_fail_only_their_own_partition() -> None:
    log = RecordsLog(a=2)
    log.add(A0, BATCH)
    log.error = Corrupt("spoiled")
    corrupt, intact = fetch(log, fetch_partition(0), fetch_partition(1))
    assert (corrupt.error_code, intact.error_code) == (ErrorCode.corrupt_message, ErrorCode.none)


@pytest.mark.parametrize(("isolation_level", "aborted"), [(0, None), (1, ())])
def test_aborted_transactions_are_listed_only_for_read_committed(
    isolation_level: int, aborted: tuple[()] | None
) -> None:
    (partition,) = fetch(RecordsLog(a=1), fetch_partition(), isolation_level=isolation_level)
    assert partition.aborted_transactions == aborted


# Limits ------------------------------------------------------------------------------------------


def test_fetch_with_tiny_max_bytes_returns_a_single_batch() -> None:
    log = RecordsLog(a=100)
    for index in range(100):
        log.add(TopicPartition("a", index), BATCH)
        log.add(TopicPartition("a", index), BATCH)
    partitions = fetch(log, *[fetch_partition(index) for index in range(100)], max_bytes=1)
    assert [len(partition.records) for partition in partitions] == [len(BATCH)] + [0] * 99


def test_only_the_first_partition_may_exceed_the_response_limit() -> None:
    log = RecordsLog(a=2)
    log.add(A0, BATCH)
    log.add(A1, LARGE)
    small, large = fetch(log, fetch_partition(0), fetch_partition(1), max_bytes=len(BATCH) + 100)
    assert (len(small.records), large.records) == (len(BATCH), b"")
    assert large.high_watermark == 1
    small, large = fetch(log, fetch_partition(0), fetch_partition(1, size_bytes_max=100))
    assert (len(small.records), large.records) == (len(BATCH), b"")
    # The response had room for the second partition, so the next response begins with it.
    small, large = fetch(log, fetch_partition(0), fetch_partition(1, size_bytes_max=100))
    assert (len(small.records), len(large.records)) == (len(BATCH), len(LARGE))


def test_partitions_share_the_response_limit() -> None:
    log = RecordsLog(a=3)
    for index in range(3):
        log.add(TopicPartition("a", index), BATCH)
    partitions = fetch(log, *map(fetch_partition, range(3)), max_bytes=2 * len(BATCH) + 1)
    assert [len(partition.records) for partition in partitions] == [len(BATCH), len(BATCH), 0]


def test_first_batch_may_exceed_partition_max_bytes() -> None:
    log = RecordsLog(a=2)
    log.add(A1, LARGE)
    log.add(A1, LARGE)
    empty, large = fetch(log, fetch_partition(0), fetch_partition(1, size_bytes_max=100))
    assert (empty.records, len(large.records)) == (b"", len(LARGE))


def test_fetch_respects_partition_max_bytes() -> None:
    log = RecordsLog(a=1)
    for _ in range(5):
        log.add(A0, BATCH)
    (partition,) = fetch(log, fetch_partition(size_bytes_max=3 * len(BATCH) + 1))
    assert base_offsets(partition.records) == [0, 3, 6]


def test_partitions_are_read_in_the_order_of_the_request() -> None:
    log = RecordsLog(a=3)
    for index in range(3):
        log.add(TopicPartition("a", index), LARGE)
    broker = broker_on(log)

    async def served_partitions(order: list[int]) -> list[int]:
        response = await send_fetch(broker, *map(fetch_partition, order), max_bytes=1)
        partitions = response.responses[0].partitions
        assert [partition.partition_index for partition in partitions] == order
        return [partition.partition_index for partition in partitions if partition.records]

    for order in [0, 1, 2], [0, 1, 2], [2, 0, 1], [1, 2, 0]:
        assert run(served_partitions(order)) == order[:1]


# Waiting -----------------------------------------------------------------------------------------


async def timed_fetch(
    log: RecordsLog, arrivals: dict[float, bytes], **fields: Any
) -> tuple[Any, float]:
    """Fetch while batches arrive after the given delays; return partition 0 and the wait time."""
    loop = asyncio.get_running_loop()
    start = loop.time()
    for delay_s, data in arrivals.items():
        loop.call_later(delay_s, log.add, A0, data)
    response = await send_fetch(broker_on(log), fetch_partition(), fetch_partition(1), **fields)
    return response.responses[0].partitions[0], loop.time() - start


def test_empty_fetch_waits_for_max_wait() -> None:
    log = RecordsLog(a=2)
    partition, waited_s = run(timed_fetch(log, {}, max_wait=500))
    assert (partition.error_code, partition.records, waited_s) == (ErrorCode.none, b"", 0.5)
    assert not log.watchers._open


def test_waiting_fetch_returns_when_records_arrive() -> None:
    log = RecordsLog(a=2)
    partition, waited_s = run(timed_fetch(log, {0.2: BATCH}, max_wait=500))
    assert (base_offsets(partition.records), waited_s) == ([0], 0.2)
    assert not log.watchers._open


def test_fetch_waits_for_min_bytes() -> None:
    log = RecordsLog(a=2)
    arrivals = {0.1: BATCH, 0.2: BATCH, 0.3: BATCH}
    partition, waited_s = run(timed_fetch(log, arrivals, max_wait=500, min_bytes=len(BATCH) + 1))
    assert (base_offsets(partition.records), waited_s) == ([0, 3], 0.2)


def test_waiting_fetch_accumulates_records_across_partitions() -> None:
    async def main() -> list[list[int]]:
        log = RecordsLog(a=4)
        loop = asyncio.get_running_loop()
        for delay_s, name in ((0.1, TopicPartition("a", 2)), (0.2, A0), (0.3, A1)):
            loop.call_later(delay_s, log.add, name, BATCH)
        partitions = [fetch_partition(index) for index in (3, 2, 1, 0)]
        response = await send_fetch(
            broker_on(log), *partitions, max_wait=500, min_bytes=2 * len(BATCH)
        )
        return [base_offsets(partition.records) for partition in response.responses[0].partitions]

    assert run(main()) == [[], [0], [], [0]]


def test_waiting_fetch_rereads_only_partitions_with_new_records() -> None:
    async def main() -> RecordsLog:
        log = RecordsLog(a=3)

        def arrive() -> None:
            log.state.end_offset_lookups.clear()
            log.add(A1, BATCH)

        asyncio.get_running_loop().call_later(0.1, arrive)
        await send_fetch(broker_on(log), *map(fetch_partition, range(3)), max_wait=500)
        return log

    assert list(run(main()).state.end_offset_lookups) == [A1]


def test_fetch_below_min_bytes_returns_its_records_at_the_timeout() -> None:
    log = RecordsLog(a=2)
    partition, waited_s = run(timed_fetch(log, {0.1: BATCH}, max_wait=500, min_bytes=10_000))
    assert (base_offsets(partition.records), waited_s) == ([0], 0.5)


def test_fetch_with_zero_min_bytes_does_not_wait() -> None:
    _, waited_s = run(timed_fetch(RecordsLog(a=2), {}, max_wait=500, min_bytes=0))
    assert waited_s == 0


def test_fetch_with_an_error_does_not_wait() -> None:
    partition, waited_s = run(timed_fetch(RecordsLog(b=1), {}, max_wait=500))
    assert (partition.error_code, waited_s) == (ErrorCode.unknown_topic_or_partition, 0)


def test_fetch_sees_records_appended_during_its_read() -> None:
    log = RecordsLog(a=2)
    log.add(A1, BATCH)

    def arrive() -> None:
        # The watch is not open yet, and the read has already passed partition 0.
        log.before_fetch = lambda: None
        log.add(A0, BATCH)

    log.before_fetch = arrive
    partition, waited_s = run(timed_fetch(log, {}, max_wait=500, min_bytes=10_000))
    assert (base_offsets(partition.records), waited_s) == ([0], 0.5)


def test_waiting_fetch_reads_once_when_its_minimum_is_reached() -> None:
    log = RecordsLog(a=2)
    arrivals = {number / 1000: BATCH for number in range(1, 101)}
    partition, waited_s = run(timed_fetch(log, arrivals, max_wait=500, min_bytes=50 * len(BATCH)))
    assert (len(base_offsets(partition.records)), waited_s, log.fetches) == (50, 0.05, 1)


def test_fetch_of_no_partitions_returns_an_empty_response() -> None:
    response = run(
        call(broker_on(RecordsLog(a=1)), "fetch", 12, **{**request_body(), "topics": []})
    )
    assert response.responses == ()


# Sessions ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("session_id", "session_epoch", "code"),
    [
        (0, -1, ErrorCode.none),
        (0, 0, ErrorCode.none),
        (5, -1, ErrorCode.none),
        (5, 0, ErrorCode.none),
        (5, 1, ErrorCode.fetch_session_id_not_found),
        (0, 1, ErrorCode.fetch_session_id_not_found),
    ],
)
def test_small_fetch_creates_no_session_and_rejects_unknown_sessions(
    session_id: int, session_epoch: int, code: ErrorCode
) -> None:
    fields = {"session_id": session_id, "session_epoch": session_epoch}
    response = run(send_fetch(broker_on(RecordsLog(a=1)), fetch_partition(), **fields))
    assert (response.error_code, response.session_id) == (code, 0)
    assert len(response.responses) == (code == ErrorCode.none)
