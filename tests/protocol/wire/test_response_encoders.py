"""The specialized Produce and Fetch response encoders, checked with kio's readers."""

import uuid
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from kio.schema.errors import ErrorCode
from msgspec.structs import astuple

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.kio_codec import entity_reader
from tests.support.kafka.supported_versions import versions_of
from tests.support.sweeps import sample
from tidings.core.isolation import AbortedTransaction
from tidings.protocol.wire import fetch_response, produce_response
from tidings.protocol.wire.fetch_response import FetchedPartition, FetchedTopic
from tidings.protocol.wire.produce_response import ProducedPartition, ProducedTopic
from tidings.protocol.wire.schema import response_class

int32 = st.integers(-(2**31), 2**31 - 1)
int64 = st.integers(-(2**63), 2**63 - 1)
codes = st.sampled_from(ErrorCode)
texts = st.text(st.characters(exclude_categories=["Cs"]), max_size=200)
ids = st.uuids().map(lambda value: value.bytes)
LIST_SIZE_MAX = 3

produced_partitions = st.builds(
    ProducedPartition,
    int32,
    codes,
    int64,
    st.integers(-1, 2**40),
    int64,
    st.none() | texts,
    st.lists(st.tuples(int32, texts), max_size=LIST_SIZE_MAX),
)
produced_topics = st.builds(
    ProducedTopic, texts, ids, st.lists(produced_partitions, max_size=LIST_SIZE_MAX)
)

SMALL, LARGE = batch_of(), batch_of([SampleRecord(value=bytes(10_000))])
fetched_partitions = st.builds(
    lambda head, records, aborted: FetchedPartition(
        *head, records, len(b"".join(records)), aborted
    ),
    st.tuples(int32, codes, int64, int64, int64),
    st.lists(st.sampled_from([SMALL, LARGE]), max_size=LIST_SIZE_MAX),
    st.lists(st.builds(AbortedTransaction, int64, int64, int64), max_size=LIST_SIZE_MAX),
)
fetched_topics = st.builds(
    FetchedTopic, texts, ids, st.lists(fetched_partitions, max_size=LIST_SIZE_MAX)
)


def read(module: str, version: int, data: bytes) -> Any:
    message, size_bytes = entity_reader(response_class(module, version))(data, 0)
    assert size_bytes == len(data)
    assert message.throttle_time.total_seconds() == 0
    return message


def check_topics(version: int, messages: Any, topics: Any) -> None:
    assert len(messages) == len(topics)
    for message, topic in zip(messages, topics, strict=True):
        if version >= 13:
            assert (message.topic_id or uuid.UUID(int=0)).bytes == topic.topic_id
        else:
            assert (message.name if hasattr(message, "name") else message.topic) == topic.name


@pytest.mark.parametrize("version", versions_of("produce"))
@settings(max_examples=sample(10, sweep=30))
@given(st.lists(produced_topics, max_size=LIST_SIZE_MAX))
def test_produce_response_round_trips_through_kio(
    version: int, topics: list[ProducedTopic]
) -> None:
    message = read("produce", version, produce_response.encode(version, topics))
    check_topics(version, message.responses, topics)
    for decoded_topic, topic in zip(message.responses, topics, strict=True):
        for decoded, partition in zip(
            decoded_topic.partition_responses, topic.partitions, strict=True
        ):
            assert (decoded.index, decoded.error_code, decoded.base_offset) == partition[:3]
            time = decoded.log_append_time
            expected = partition.log_append_time_ms
            assert expected == (-1 if time is None else round(time.timestamp() * 1000))
            if version >= 5:
                assert decoded.log_start_offset == partition.log_start_offset
            if version >= 8:
                assert decoded.error_message == partition.error_text
                errors = [
                    (item.batch_index, item.batch_index_error_message)
                    for item in decoded.record_errors
                ]
                assert errors == partition.record_errors


@pytest.mark.parametrize("version", versions_of("fetch"))
@settings(max_examples=sample(10, sweep=30))
@given(st.lists(fetched_topics, max_size=LIST_SIZE_MAX), codes, st.booleans())
def test_fetch_response_round_trips_through_kio(
    version: int, topics: list[FetchedTopic], code: ErrorCode, lists_aborted: bool
) -> None:
    buffers = fetch_response.encode(version, topics, error_code=code, lists_aborted=lists_aborted)
    message = read("fetch", version, b"".join(buffers))
    check_topics(version, message.responses, topics)
    if version >= 7:
        assert (message.error_code, message.session_id) == (code, 0)
    for decoded_topic, topic in zip(message.responses, topics, strict=True):
        for decoded, partition in zip(decoded_topic.partitions, topic.partitions, strict=True):
            watermarks = (decoded.high_watermark, decoded.last_stable_offset)
            assert (decoded.partition_index, decoded.error_code, *watermarks) == astuple(partition)[
                :4
            ]
            if version >= 5:
                assert decoded.log_start_offset == partition.log_start_offset
            if lists_aborted:
                aborted = [(item.producer_id, item.first_offset) for item in partition.aborted]
                listed = decoded.aborted_transactions
                assert [(item.producer_id, item.first_offset) for item in listed] == aborted
            else:
                assert decoded.aborted_transactions is None
            assert decoded.records == b"".join(partition.records)


def test_fetch_response_does_not_copy_large_batches() -> None:
    partition = FetchedPartition(0, ErrorCode.none, records=[SMALL, memoryview(LARGE)])
    topic = FetchedTopic("a", bytes(16), [partition])
    buffers = fetch_response.encode(12, [topic])
    views = [buffer for buffer in buffers if isinstance(buffer, memoryview)]
    assert [view.obj for view in views] == [LARGE]


@pytest.mark.parametrize("version", versions_of("fetch"))
def test_fetch_response_of_one_large_topic_is_encoded_in_steps(version):
    partitions = [FetchedPartition(n, ErrorCode.none, records=[SMALL]) for n in range(10_001)]
    topics = [FetchedTopic(name, bytes(16), partitions) for name in "ab"]
    steps = fetch_response.encode_paced(version, topics, session_id=0, lists_aborted=False)
    step_count = 0
    with pytest.raises(StopIteration) as end:  # noqa: PT012 -- the coroutine is driven by hand
        while True:
            steps.send(None)
            step_count += 1
    buffers = end.value.value
    assert b"".join(buffers) == b"".join(fetch_response.encode(version, topics))
    assert step_count >= 40
    assert max(map(len, buffers)) < sum(map(len, buffers)) / 20
