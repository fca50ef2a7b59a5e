"""Splits a byte stream into frames, each with a 4-byte size prefix. It does no I/O.

The reader appends each chunk to the incomplete frame as it arrives; joining 100 MB at the end would
block the event loop. A frame within one chunk is a view of it, or a copy if it is small, because
slices of bytes are cheaper than slices of views.
"""

import struct
from collections.abc import Sequence

from tidings.errors import InvalidRequest

type Buffer = bytes | bytearray | memoryview

_SIZE = struct.Struct(">i")

SIZE_BYTES = _SIZE.size
"""The length of the size prefix."""

_AFTER_SIZE = slice(SIZE_BYTES, None)


_TLS = 0x1603
"""The first two bytes of a TLS handshake."""

_HTTP = (b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PRI ")
"""The first four bytes of HTTP requests, such as those of browsers and health checks."""

_COPIED_BYTES_MAX = 16 * 1024
"""A frame up to this size is copied if it fills a received chunk exactly."""


def read_size(data: Buffer, position: int, frame_bytes_max: int) -> int:
    """Read the size prefix of the frame at `position`.

    Raises:
        InvalidRequest: The size is negative or above the limit, or the client speaks another
            protocol.
    """
    size: int = _SIZE.unpack_from(data, position)[0]
    if 0 <= size <= frame_bytes_max:
        return size
    if size >> 16 == _TLS:
        raise InvalidRequest("it sent TLS data to a plaintext listener")
    if _SIZE.pack(size) in _HTTP:
        raise InvalidRequest("it sent an HTTP request to a Kafka listener")
    raise InvalidRequest(f"a frame has {size} bytes (limit: {frame_bytes_max})")


class FrameReader:
    """Splits one stream into frames."""

    def __init__(self, frame_bytes_max: int) -> None:
        self._frame_bytes_max = frame_bytes_max
        self._single_bytes_max = min(frame_bytes_max, _COPIED_BYTES_MAX - SIZE_BYTES)
        # The incomplete frame, with its size.
        self._partial = bytearray()
        self.buffered_bytes = 0
        """The number of bytes received for the incomplete frame."""
        # The number of bytes needed for the next step: a size, or size and frame.
        self.wanted_bytes = _SIZE.size

    def feed(self, data: bytes) -> Sequence[bytes | memoryview]:
        """Consume the next bytes of the stream; return the frames that they complete, in order.

        Raises:
            InvalidRequest: A size is negative or above the limit; the stream cannot be read any
                further.
        """
        frame = self.single_frame(data)
        if frame is not None:
            return [frame]
        if not self._partial:
            return self._split(memoryview(data))
        self._partial += data
        self.buffered_bytes += len(data)
        if self.buffered_bytes < self.wanted_bytes:
            return []
        return self._split(memoryview(self._partial))

    def single_frame(self, data: bytes) -> bytes | None:
        """Return the frame if the next bytes of the stream are exactly one small frame, else None.

        This is the common case for a client that waits for each response. The reader's state is
        unchanged.
        """
        size = len(data) - SIZE_BYTES
        if (
            0 <= size <= self._single_bytes_max
            and not self.buffered_bytes
            and _SIZE.unpack_from(data)[0] == size
        ):
            return data[_AFTER_SIZE]
        return None

    def _split(self, data: memoryview) -> list[memoryview]:
        frames: list[memoryview] = []
        start, size = 0, len(data)
        self.wanted_bytes = _SIZE.size
        while size - start >= _SIZE.size:
            end = start + _SIZE.size + self._frame_size(data, start)
            if end > size:
                self.wanted_bytes = end - start
                break
            frames.append(data[start + _SIZE.size : end])
            start = end
        # A new object, because the frames are views of the previous one.
        self._partial, self.buffered_bytes = bytearray(data[start:]), size - start
        return frames

    def _frame_size(self, data: memoryview, position: int) -> int:
        return read_size(data, position, self._frame_bytes_max)
