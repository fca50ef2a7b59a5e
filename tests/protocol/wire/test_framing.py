import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.errors import InvalidRequest
from tidings.protocol.wire.framing import FrameReader


def framed(*frames: bytes) -> bytes:
    return b"".join(len(frame).to_bytes(4, "big") + frame for frame in frames)


@given(st.lists(st.binary(max_size=20)), st.lists(st.integers(0, 300)))
def test_frames_are_independent_of_chunk_boundaries(frames: list[bytes], cuts: list[int]) -> None:
    stream = framed(*frames)
    boundaries = [0, *sorted(min(cut, len(stream)) for cut in cuts), len(stream)]
    reader = FrameReader(20)
    received: list[bytes] = []
    for start, end in itertools.pairwise(boundaries):
        received += map(bytes, reader.feed(stream[start:end]))
    assert received == frames
    assert reader.buffered_bytes == 0


def test_incomplete_frame_is_buffered() -> None:
    reader = FrameReader(100)
    assert reader.feed(framed(b"a" * 100)[:50]) == []
    assert reader.buffered_bytes == 50


def test_frame_at_size_limit_is_accepted() -> None:
    assert FrameReader(3).feed(framed(b"abc")) == [b"abc"]


@pytest.mark.parametrize("size", [4, 2**31 - 1, -1, -(2**31)])
def test_invalid_frame_size_is_rejected_before_body_arrives(size: int) -> None:
    with pytest.raises(InvalidRequest, match=f"{size} bytes"):
        FrameReader(3).feed(size.to_bytes(4, "big", signed=True))


def test_invalid_size_after_valid_frame_is_rejected() -> None:
    with pytest.raises(InvalidRequest):
        FrameReader(3).feed(framed(b"abc") + b"GET ")


@pytest.mark.parametrize(
    ("prefix", "reason"),
    [
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "sent TLS data"),
        (b"GET / HTTP/1.1\r\n", "sent an HTTP request"),
        (b"PRI * HTTP/2.0\r\n", "sent an HTTP request"),
    ],
)
def test_tls_and_http_traffic_get_specific_errors(prefix: bytes, reason: str) -> None:
    with pytest.raises(InvalidRequest, match=reason):
        FrameReader(1000).feed(prefix)
