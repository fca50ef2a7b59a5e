import asyncio
import uuid
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.batch_builders import FIRST_MS, SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import (
    CLUSTER_ID,
    PEER,
    RESPONSE_BYTES_MAX,
    broker_on,
    call,
    read_response,
    request_frame,
    response_bytes,
)
from tests.support.kafka.records_log import RecordsLog
from tests.support.kafka.supported_versions import versions_of
from tidings.core.results import Placed, Reason, Refused
from tidings.errors import Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.handlers.produce import TIMEOUT_S_MIN
from tidings.kafka.known_brokers import OneBroker
from tidings.kafka.server.request_handler import accept, answer
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.deadlines import STEP_S
from tidings.protocol.batches.record_batch import read_header
from tidings.testing.clock import SimClock
from tidings.testing.loop import run
from tidings.types import Offset, TopicPartition

A0 = TopicPartition("a", 0)
VALID = batch_of([SampleRecord(5), SampleRecord(7)])
CORRUPT = VALID[:-1] + b"?"
VERSIONS = versions_of("produce")
HOUR_MS = 60 * 60 * 1000


def request_body(
    *records: bytes | None, acks: int = -1, topic: str = "a", **overrides: Any
) -> dict[str, Any]:
    """Return the fields of a request with one batch per partition, starting at partition 0."""
    partitions = [{"index": index, "records": data} for index, data in enumerate(records)]
    topic_id = uuid.UUID(int=1 if topic == "a" else 9)
    topics = [{"name": topic, "topic_id": topic_id, "partition_data": partitions}]
    return {"acks": acks, "timeout": 5000, "topic_data": topics, **overrides}


def produce(
    log: RecordsLog, *records: bytes | None, version: int = 9, **overrides: Any
) -> list[dict[str, Any]]:
    """Produce to consecutive partitions from 0; return the response for each."""
    response = run(call(broker_on(log), "produce", version, **request_body(*records, **overrides)))
    (topic,) = response.responses
    return [summarize(partition) for partition in topic.partition_responses]


def summarize(partition: Any) -> dict[str, Any]:
    return {
        "code": partition.error_code,
        "offset": partition.base_offset,
        "start": getattr(partition, "log_start_offset", None),
        "text": getattr(partition, "error_message", None),
        "time": partition.log_append_time,
    }


@pytest.mark.parametrize("version", VERSIONS)
def test_batches_of_one_request_are_appended_together(version: int) -> None:
    log = RecordsLog(a=2)
    log.add(A0, VALID)
    responses = produce(log, VALID, batch_of(), version=version)
    assert [(result["code"], result["offset"]) for result in responses] == [
        (ErrorCode.none, 2),
        (ErrorCode.none, 0),
    ]
    (batches,) = log.appended
    assert [(batch.partition.partition, batch.record_count) for batch in batches] == [
        (0, 2),
        (1, 1),
    ]
    assert batches[0].data == VALID
    assert batches[0].max_timestamp_ms == 7
    assert batches[0].producer is None


@pytest.mark.parametrize("acks", [-1, 1])
def test_produce_with_acks_gets_a_response(acks: int) -> None:
    assert produce(RecordsLog(a=1), VALID, acks=acks)[0]["code"] == ErrorCode.none


@pytest.mark.parametrize("acks", [2, -2])
def test_produce_with_invalid_acks_is_rejected(acks: int) -> None:
    log = RecordsLog(a=1)
    (result,) = produce(log, VALID, acks=acks)
    assert (result["code"], result["offset"]) == (ErrorCode.invalid_required_acks, -1)
    assert log.appended == []


def test_invalid_batch_does_not_affect_other_partitions() -> None:
    log = RecordsLog(a=3)
    corrupt, second, third = produce(log, CORRUPT, VALID, VALID, version=8)[:3]
    assert (corrupt["code"], corrupt["offset"], corrupt["start"]) == (
        ErrorCode.corrupt_message,
        -1,
        -1,
    )
    assert "CRC" in corrupt["text"]
    assert (second["code"], second["offset"], second["start"], second["text"]) == (
        ErrorCode.none,
        0,
        0,
        None,
    )
    assert third["code"] == ErrorCode.none


def test_produce_to_an_unknown_partition_or_topic_returns_an_error() -> None:
    log = RecordsLog(a=1)
    known, unknown = produce(log, VALID, VALID)
    assert known["code"] == ErrorCode.none
    assert (unknown["code"], unknown["offset"]) == (ErrorCode.unknown_topic_or_partition, -1)
    (topic,) = produce(log, VALID, topic="nowhere")
    assert topic["code"] == ErrorCode.unknown_topic_or_partition
    (by_id,) = produce(log, VALID, topic="nowhere", version=13)
    assert by_id["code"] == ErrorCode.unknown_topic_id


def test_produce_by_topic_id_returns_the_topic_id() -> None:
    log = RecordsLog(a=1)
    response = run(call(broker_on(log), "produce", 13, **request_body(VALID)))
    assert response.responses[0].topic_id == uuid.UUID(int=1)
    assert log.appended[0][0].partition == A0


def test_batch_above_max_message_bytes_is_rejected() -> None:
    log = RecordsLog(a=1)
    log.state.topics["a"].configs = {"max.message.bytes": str(len(VALID) - 1)}
    assert produce(log, VALID)[0]["code"] == ErrorCode.message_too_large
    log.state.topics["a"].configs = {"max.message.bytes": str(len(VALID))}
    assert produce(log, VALID)[0]["code"] == ErrorCode.none


def test_batch_above_the_default_size_limit_is_rejected() -> None:
    estimate = 1024 * 1024 - 200
    largest = estimate + 1024 * 1024 + 12 - len(batch_of([SampleRecord(0, bytes(estimate))]))
    log = RecordsLog(a=1)
    assert produce(log, batch_of([SampleRecord(0, bytes(largest))]))[0]["code"] == ErrorCode.none
    too_large = batch_of([SampleRecord(0, bytes(largest + 1))])
    assert produce(log, too_large)[0]["code"] == ErrorCode.message_too_large


def test_log_append_time_overrides_record_timestamps() -> None:
    log = RecordsLog(a=1)
    log.state.topics["a"].configs = {"message.timestamp.type": "LogAppendTime"}
    broker = broker_on(log)
    now_ms = broker.clock.now_ms()
    response = run(
        call(broker, "produce", 9, **request_body(batch_of([SampleRecord(now_ms + 2 * HOUR_MS)])))
    )
    (partition,) = response.responses[0].partition_responses
    assert partition.log_append_time.timestamp() * 1000 == now_ms
    stored = log.appended[0][0]
    assert stored.max_timestamp_ms == now_ms
    assert read_header(stored.data).has_log_append_time


def test_produce_with_create_time_returns_no_append_time() -> None:
    assert produce(RecordsLog(a=1), VALID)[0]["time"] is None


@pytest.mark.parametrize(
    ("configs", "delta_ms", "code"),
    [
        ({}, HOUR_MS, ErrorCode.none),
        ({}, HOUR_MS + 1, ErrorCode.invalid_timestamp),
        ({"message.timestamp.after.max.ms": "10"}, 11, ErrorCode.invalid_timestamp),
        ({"message.timestamp.after.max.ms": "10"}, 10, ErrorCode.none),
        ({"message.timestamp.before.max.ms": "10"}, -11, ErrorCode.invalid_timestamp),
        ({"message.timestamp.before.max.ms": "10"}, -10, ErrorCode.none),
    ],
)
def test_record_timestamp_outside_the_allowed_range_is_rejected(
    configs: Mapping[str, str], delta_ms: int, code: ErrorCode
) -> None:
    log = RecordsLog(a=1)
    log.state.topics["a"].configs = dict(configs)
    now_ms = broker_on(log).clock.now_ms()
    records = [SampleRecord(now_ms), SampleRecord(now_ms + delta_ms)]
    assert produce(log, batch_of(records))[0]["code"] == code


KEYED, KEYLESS = SampleRecord(FIRST_MS, key=b"k"), SampleRecord(FIRST_MS)


@pytest.mark.parametrize("policy", ["compact", "compact,delete", "delete,compact"])
@pytest.mark.parametrize("timestamp_type", ["CreateTime", "LogAppendTime"])
@pytest.mark.parametrize("compression", [0, 4])
def test_compacted_topic_rejects_records_without_keys(
    policy: str, timestamp_type: str, compression: int
) -> None:
    log = RecordsLog(a=2)
    configs = {"cleanup.policy": policy, "message.timestamp.type": timestamp_type}
    log.state.topics["a"].configs = configs
    keyed = batch_of([KEYED, SampleRecord(FIRST_MS, None, key=b"")], attributes=compression)
    keyless = batch_of([KEYED, KEYLESS, KEYED], attributes=compression)
    accepted, rejected = produce(log, keyed, keyless)
    assert accepted["code"] == ErrorCode.none
    assert (rejected["code"], rejected["offset"]) == (ErrorCode.invalid_record, -1)
    assert "record 1 of the batch: it has no key" in rejected["text"]
    assert [result["code"] for result in produce(log, keyed)] == [ErrorCode.none]
    assert [result["code"] for result in produce(log, keyless)] == [ErrorCode.invalid_record]


@pytest.mark.parametrize("version", versions_of("produce", since=8))
def test_produce_response_lists_the_invalid_records(version: int) -> None:
    log = RecordsLog(a=1)
    log.state.topics["a"].configs = {"cleanup.policy": "compact"}
    request = request_body(batch_of([KEYED, KEYLESS, KEYED, KEYLESS]))
    response = run(call(broker_on(log), "produce", version, **request))
    (partition,) = response.responses[0].partition_responses
    assert [error.batch_index for error in partition.record_errors] == [1, 3]
    assert {error.batch_index_error_message for error in partition.record_errors} == {
        "it has no key, which a compacted topic requires"
    }


def test_uncompacted_topic_needs_no_keys() -> None:
    log = RecordsLog(a=1)
    log.state.topics["a"].configs = {"cleanup.policy": "delete"}
    assert produce(log, batch_of([KEYLESS]))[0]["code"] == ErrorCode.none


def test_producer_id_and_sequence_reach_the_log() -> None:
    log = RecordsLog(a=1)
    produce(log, batch_of(producer=(4, 2, 17)))
    stamp = log.appended[0][0].producer
    assert stamp is not None
    assert (stamp.producer_id, stamp.epoch, stamp.base_sequence) == (4, 2, 17)


def test_duplicate_batch_returns_the_original_offset() -> None:
    log = RecordsLog(a=1)
    log.refusals = [Placed(Offset(42), duplicate=True)]
    assert produce(log, VALID)[0]["offset"] == 42


@pytest.mark.parametrize(
    ("reason", "code"),
    [
        (Reason.OUT_OF_ORDER_SEQUENCE, ErrorCode.out_of_order_sequence_number),
        (Reason.FENCED, ErrorCode.invalid_producer_epoch),
    ],
)
def test_batch_rejected_by_the_log_does_not_affect_other_partitions(
    reason: Reason, code: ErrorCode
) -> None:
    log = RecordsLog(a=2)
    log.refusals = [Refused(reason)]
    rejected, accepted = produce(log, VALID, VALID)
    assert (rejected["code"], rejected["offset"]) == (code, -1)
    assert accepted["code"] == ErrorCode.none


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (Unavailable("full"), ErrorCode.kafka_storage_error),
        (Indeterminate("who knows"), ErrorCode.request_timed_out),
    ],
)
def test_append_failure_fails_all_partitions_of_the_request(
    error: TidingsError, code: ErrorCode
) -> None:
    log = RecordsLog(a=2)
    log.error = error
    responses = produce(log, VALID, VALID)
    assert [(result["code"], result["offset"], result["start"]) for result in responses] == [
        (code, -1, -1)
    ] * 2


@pytest.mark.parametrize(("timeout_ms", "expected_s"), [(5000, 5.0), (0, TIMEOUT_S_MIN)])
def test_produce_times_out_if_the_append_hangs(timeout_ms: int, expected_s: float) -> None:
    log = RecordsLog(a=1)
    log.is_stuck = True

    async def main() -> tuple[Any, float]:
        loop = asyncio.get_running_loop()
        start = loop.time()
        values = {**request_body(VALID), "timeout": timeout_ms}
        return await call(broker_on(log), "produce", 9, **values), loop.time() - start

    response, elapsed_s = run(main())
    (partition,) = response.responses[0].partition_responses
    assert (partition.error_code, partition.base_offset) == (ErrorCode.request_timed_out, -1)
    assert expected_s <= elapsed_s <= expected_s + STEP_S


class SuspectedBroker(OneBroker):
    """A broker that its peers may already consider dead."""

    may_count_as_dead = True


IDEMPOTENT = batch_of([SampleRecord(5)], producer=(7, 0, 0))


def test_possibly_evicted_broker_accepts_only_idempotent_batches() -> None:
    log = RecordsLog(a=1)
    broker = Broker(log, SimClock(lambda: 0.0), BrokerSettings(), CLUSTER_ID, SuspectedBroker(0))

    def code_of(data: bytes) -> ErrorCode:
        response = run(call(broker, "produce", 9, **request_body(data)))
        return response.responses[0].partition_responses[0].error_code

    assert code_of(VALID) == ErrorCode.not_leader_or_follower
    assert log.appended == []
    assert code_of(IDEMPOTENT) == ErrorCode.none


@pytest.mark.parametrize("data", [VALID, IDEMPOTENT])
def test_recalled_request_is_dropped_unless_idempotent(data: bytes) -> None:
    log = RecordsLog(a=1)
    log.is_stuck = True
    broker = broker_on(log)

    async def main() -> tuple[Any, bool]:
        async with asyncio.TaskGroup() as tasks:
            request = tasks.create_task(call(broker, "produce", 9, **request_body(data)))
            await asyncio.sleep(1)
            broker.deadlines.recall()
            await asyncio.sleep(0.1)
            was_dropped = request.done()
        return request.result(), was_dropped

    response, was_dropped = run(main())
    (partition,) = response.responses[0].partition_responses
    assert partition.error_code == ErrorCode.request_timed_out
    assert was_dropped is (data is VALID)
    assert ("another broker may have taken over" in partition.error_message) is was_dropped


def produce_with_acks_0(broker: Broker, data: bytes) -> bytes:
    frame = request_frame("produce", 9, request_body(data, acks=0))
    return run(response_bytes(broker, frame))


def test_acks_0_produce_is_appended_without_a_response() -> None:
    log = RecordsLog(a=1)
    assert produce_with_acks_0(broker_on(log), VALID) == b""
    assert log.state.end_offset(A0) == 2


def test_failed_acks_0_produce_closes_the_connection() -> None:
    with pytest.raises(InvalidRequest, match="CRC"):
        produce_with_acks_0(broker_on(RecordsLog(a=1)), CORRUPT)


# The fast path, which uses no task ----------------------------------------------------------------

CASES: dict[str, dict[str, Any]] = {
    "valid": {},
    "acks=1": {"acks": 1},
    "acks=0": {"acks": 0},
    "corrupt": {"records": (CORRUPT,)},
    "no records": {"records": (None,)},
    "two batches": {"records": (VALID, VALID)},
    "idempotent": {"records": (batch_of(producer=(4, 2, 17)),)},
    "unknown topic": {"topic": "nowhere"},
    "transactional": {"transactional_id": "tx"},
}


def build_response(log: RecordsLog, frame: bytes, *, with_task: bool) -> bytes:
    broker = broker_on(log)
    if not with_task:
        return run(response_bytes(broker, frame))
    pending = accept(frame, broker.settings)
    return b"".join(run(answer(broker, PEER, pending, RESPONSE_BYTES_MAX)))


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("case", CASES)
def test_fast_path_response_matches_the_general_handler(case: str, version: int) -> None:
    values = CASES[case]
    records = values.get("records", (VALID,))
    overrides = {key: value for key, value in values.items() if key != "records"}
    frame = request_frame("produce", version, request_body(*records, **overrides))
    responses, appended = [], []
    for with_task in (False, True):
        log = RecordsLog(a=2)
        log.add(A0, VALID)
        responses.append(build_response(log, frame, with_task=with_task))
        appended.append(log.appended)
    assert responses[0] == responses[1]
    assert appended[0] == appended[1]


@pytest.mark.parametrize("version", versions_of("produce", since=9))
@pytest.mark.parametrize("failure", ["refused", "unavailable", "queue rejects", "timeout"])
def test_fast_path_failure_matches_the_general_handler(version: int, failure: str) -> None:
    frame = request_frame("produce", version, request_body(VALID))
    responses = []
    for with_task in (False, True):
        log = RecordsLog(a=1)
        log.refusals = [Refused(Reason.FENCED)] if failure == "refused" else []
        log.error = Unavailable("full") if failure in {"unavailable", "queue rejects"} else None
        log.refuses_at_once = failure == "queue rejects"
        log.is_stuck = failure == "timeout"
        responses.append(build_response(log, frame, with_task=with_task))
    assert responses[0] == responses[1]
    response = read_response("produce", version, responses[0])
    (partition,) = response.responses[0].partition_responses
    assert partition.error_code != ErrorCode.none
    assert partition.base_offset == -1


def test_empty_produce_gets_an_empty_response() -> None:
    values = {"acks": -1, "timeout": 100, "topic_data": []}
    response = run(call(broker_on(RecordsLog(a=1)), "produce", 9, **values))
    assert response.responses == ()
    assert response.throttle_time == timedelta(0)
