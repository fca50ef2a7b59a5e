"""Both forms of the Produce codec agree with the general decoder and rules."""

import gc
import sys
from itertools import product

import pytest

from tests.support.batch_builders import with_changed_byte
from tests.support.kafka.produce_requests import (
    BATCHES,
    TOPICS,
    compare_codecs,
    produce_frame,
)
from tests.support.kafka.supported_versions import versions_of
from tidings.kafka.handlers import produce_codec
from tidings.kafka.handlers.produce import PARTITIONS_ON_LOOP_MAX

PLAIN = BATCHES["plain"]
MULTI_TOPIC = [("a", [(0, PLAIN), (2, BATCHES["lz4"])]), ("b" * 200, [(1, BATCHES["idempotent"])])]


def takes_fast_path(frame):
    return compare_codecs(frame) is not None


@pytest.mark.parametrize("version", produce_codec.VERSIONS)
def test_codecs_agree_on_all_batch_and_topic_types(version):
    accepted = {
        (topic[:5], kind, transactional_id)
        for topic in TOPICS
        for kind, data in BATCHES.items()
        for transactional_id in (None, "t")
        if takes_fast_path(
            produce_frame(version, [(topic, [(1, data)])], transactional_id=transactional_id)
        )
    }
    assert {kind for topic, kind, name in accepted if (topic, name) == ("a", None)} == {
        *("plain", "no key", "idempotent", "lz4", *["zstd"] * (version >= 7))
    }
    assert {kind for _, kind, name in accepted if name} == {"transactional"}
    assert {kind for topic, kind, _ in accepted if topic == "zstd"} == {*["zstd"] * (version >= 7)}


@pytest.mark.parametrize("version", produce_codec.VERSIONS)
def test_codecs_agree_on_all_request_shapes(version):
    full = [("a", [(0, PLAIN)] * PARTITIONS_ON_LOOP_MAX)]
    alternating = [("a", [(0, PLAIN)]), ("b" * 200, [(0, PLAIN)])] * (PARTITIONS_ON_LOOP_MAX // 2)
    for topics in (MULTI_TOPIC, MULTI_TOPIC[:1] * 2, full, alternating):
        assert takes_fast_path(produce_frame(version, topics))
    for client_id in (None, "", "ü" * 300):
        assert takes_fast_path(
            memoryview(produce_frame(version, MULTI_TOPIC, client_id=client_id, acks=1))
        )
    assert takes_fast_path(produce_frame(version, MULTI_TOPIC) + b"ignored")
    for topics in (
        [],
        [("a", [])],
        [("a", [(3, PLAIN)])],
        [("a", [(-1, PLAIN)])],
        full + MULTI_TOPIC,
    ):
        assert not takes_fast_path(produce_frame(version, topics))
    assert takes_fast_path(produce_frame(version, MULTI_TOPIC, acks=0))
    for acks in (2, -2):
        assert not takes_fast_path(produce_frame(version, MULTI_TOPIC, acks=acks))


@pytest.mark.parametrize("kinds", list(product(["plain", "idempotent"], repeat=3)))
def test_has_producer_is_set_if_any_batch_is_idempotent(kinds):
    first, second, third = [(0, BATCHES[kind]) for kind in kinds]
    frame = produce_frame(9, [("a", [first, second]), ("b" * 200, [third])])
    assert compare_codecs(frame).has_producer is ("idempotent" in kinds)


@pytest.mark.extended
@pytest.mark.parametrize("version", [3, 9, 13])
def test_corrupt_requests_are_declined_or_parsed_identically(version):
    frame = produce_frame(version, MULTI_TOPIC)
    for position in range(len(frame)):
        assert compare_codecs(frame[:position]) is None
        for mask in (1, 0x80, 0xFF):
            compare_codecs(with_changed_byte(frame, position, mask))


def test_codec_supports_only_advertised_versions():
    assert set(produce_codec.VERSIONS) <= set(versions_of("produce"))


@pytest.mark.extended
def test_compiled_codec_does_not_leak_memory():
    frame = produce_frame(9, MULTI_TOPIC)
    frames = [frame, frame[:-1], frame[:40], produce_frame(9, [("a", [(0, BATCHES["future"])])])]

    def blocks_after(repeats):
        for _ in range(repeats):
            for request in frames:
                compare_codecs(request)
        gc.collect()
        return sys.getallocatedblocks()

    before = blocks_after(20)
    assert blocks_after(300) - before < 100
