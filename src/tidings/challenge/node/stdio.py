"""The node's stdin and stdout: reads and writes without blocking the event loop.

Stdin may be a pipe, a socket, a terminal, a file or /dev/null. All lines from one loop iteration
are written in one system call. Input is paused while more than `OUTPUT_BYTES_MAX` of output is
pending.

A message has no timestamp, and may have waited while this process was paused or starved of CPU. So
the node checks stdin regularly and records when it was last empty. Whatever it reads next was sent
after that time.
"""

import asyncio
import contextlib
import logging
import math
import os
import select
import signal
import stat
from collections import deque
from collections.abc import Callable

from tidings.challenge.node.node import Node, WriteLine
from tidings.challenge.node.posix import enlarge_pipe, read_into, set_blocking
from tidings.challenge.node.protocol import LineSplitter

PIPE_BYTES = 1024 * 1024
"""The requested capacity of the input pipe. Maelstrom buffers any excess."""

WRITE_BYTES = 256 * 1024
"""Lines are batched into a single write until it reaches this size."""

CHECK_INTERVAL_S = 0.1
"""How often the node checks whether stdin is empty."""

OUTPUT_BYTES_MAX = 64 * 1024 * 1024
"""Input is paused while more output than this is pending."""

FLUSH_TIMEOUT_S = 1.0
"""How long a stopping node waits for its remaining output to be read."""

logger = logging.getLogger(__name__)


class Output:
    """Collects lines and writes them to a file descriptor, in order.

    Args:
        descriptor: The file descriptor to write to.
        on_broken: Called when the reader closes the pipe.
        now_s: The clock for client timeouts.
    """

    def __init__(
        self, descriptor: int, on_broken: Callable[[], None], now_s: Callable[[], float]
    ) -> None:
        self._descriptor = descriptor
        self._on_broken = on_broken
        self._now_s = now_s
        self._loop = asyncio.get_running_loop()
        # The pending lines, each with the deadline after which it is dropped, and their total size.
        self._lines: deque[tuple[bytes, float]] = deque()
        self._size_bytes = 0
        # Whether a flush is scheduled, for this loop iteration or for when the pipe is writable.
        self._scheduled = False
        # Set when the reader has closed the pipe: later output is dropped.
        self._broken = False
        # Set while nothing is pending.
        self.empty = asyncio.Event()
        self.empty.set()
        if _can_wait(descriptor):
            set_blocking(descriptor, is_blocking=False)

    def write(self, line: bytes, until_s: float = math.inf) -> None:
        """Queue a line, to be written at the end of this loop iteration or as soon as possible.

        The line is dropped if it cannot be written by `until_s`.
        """
        if self._broken:
            return
        self._lines.append((line, until_s))
        self._size_bytes += len(line)
        self.empty.clear()
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._flush)

    @property
    def is_full(self) -> bool:
        """Whether the reader is too far behind."""
        return self._size_bytes > OUTPUT_BYTES_MAX

    def _flush(self) -> None:
        batch, size_bytes = self._take_batch()
        try:
            written = os.write(self._descriptor, b"".join(line for line, _ in batch))
        except BlockingIOError:
            written = 0
        except OSError:
            self._break()
            return
        self._size_bytes -= written
        self._put_back(batch, size_bytes, written)
        if self._lines:
            self._loop.add_writer(self._descriptor, self._resume)
        else:
            self._scheduled = False
            self.empty.set()

    def _take_batch(self) -> tuple[list[tuple[bytes, float]], int]:
        """Dequeue the next lines, dropping expired ones. Return them and their total size."""
        now_s = self._now_s()
        batch: list[tuple[bytes, float]] = []
        size_bytes = 0
        while self._lines and size_bytes < WRITE_BYTES:
            line, until_s = self._lines.popleft()
            if until_s > now_s:
                batch.append((line, until_s))
                size_bytes += len(line)
            else:
                self._size_bytes -= len(line)
                logger.warning("dropped a reply because its client has timed out")
        return batch, size_bytes

    def _put_back(self, batch: list[tuple[bytes, float]], end: int, written: int) -> None:
        """Requeue the unwritten part of a batch. `end` is the batch size in bytes."""
        while written < end:
            line, until_s = batch.pop()
            end -= len(line)
            if end < written:  # A partly written line must be completed, even after its deadline.
                line, until_s = line[written - end :], math.inf
            self._lines.appendleft((line, until_s))

    def _resume(self) -> None:
        self._loop.remove_writer(self._descriptor)
        self._flush()

    def _break(self) -> None:
        self._broken = True
        self._lines.clear()
        self._size_bytes = 0
        self.empty.set()
        self._on_broken()

    async def close(self) -> None:
        """Write the pending lines, waiting at most `FLUSH_TIMEOUT_S`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FLUSH_TIMEOUT_S):
                await self.empty.wait()
        if _can_wait(self._descriptor):
            with contextlib.suppress(OSError):
                set_blocking(self._descriptor, is_blocking=True)


def _can_wait(descriptor: int) -> bool:
    try:
        mode = os.fstat(descriptor).st_mode
    except OSError:  # It is closed, which the first write will detect.
        return False
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)


class LineInput:
    """Reads lines from a file descriptor.

    Args:
        descriptor: The file descriptor to read from.
        take_line: Called with each line, and the earliest time at which it could have been sent.
        on_end: Called after the last line.
        output: Reading pauses while this is full.
        now_s: The clock for client timeouts.
        empty_at_s: A time at which the input was known to be empty.
    """

    def __init__(
        self,
        descriptor: int,
        take_line: Callable[[bytes, float], None],
        on_end: Callable[[], None],
        output: Output,
        *,
        now_s: Callable[[], float],
        empty_at_s: float,
    ) -> None:
        enlarge_pipe(descriptor, PIPE_BYTES)
        self._descriptor = descriptor
        # One byte larger than the pipe, so a read that does not fill it has emptied the pipe.
        self._buffer = memoryview(bytearray(PIPE_BYTES + 1))
        self._take_line = take_line
        self._on_end = on_end
        self._output = output
        self._now_s = now_s
        # When the input was last seen empty. The next line was sent after that.
        self._empty_at_s = empty_at_s
        self._splitter = LineSplitter()
        self._loop = asyncio.get_running_loop()
        self._ended = False

    async def run(self) -> None:
        """Read lines until end of input."""
        self._recheck()
        try:
            while not self._ended:
                await self._output_has_room()
                await self._readable()
                self._read()
        finally:
            self._next_check.cancel()

    def look(self) -> None:
        """Record the current time if the input is empty."""
        now_s = self._now_s()
        if not select.select([self._descriptor], [], [], 0)[0]:
            self._empty_at_s = now_s

    def _recheck(self) -> None:
        self.look()
        self._next_check = self._loop.call_later(CHECK_INTERVAL_S, self._recheck)

    async def _output_has_room(self) -> None:
        if self._output.is_full:
            await self._output.empty.wait()

    async def _readable(self) -> None:
        readable = self._loop.create_future()
        try:
            self._loop.add_reader(self._descriptor, _wake, readable)
        except OSError:  # Selectors reject files and /dev/null, which are always readable.
            await asyncio.sleep(0)
            self._empty_at_s = self._now_s()
            return
        try:
            await readable
        finally:
            self._loop.remove_reader(self._descriptor)

    def _read(self) -> None:
        read_at_s = self._now_s()
        try:
            size_bytes = read_into(self._descriptor, self._buffer)
        except BlockingIOError:
            return
        except OSError:  # A disconnected terminal or socket also ends the input.
            size_bytes = 0
        if size_bytes:
            lines = self._splitter.feed(bytes(self._buffer[:size_bytes]))
        else:
            self._ended = True
            lines = [self._splitter.finish()]
        for line in filter(None, lines):
            self._take_line(line, self._empty_at_s)
        if size_bytes < len(self._buffer):
            self._empty_at_s = read_at_s
        if self._ended:
            self._on_end()


def _wake(readable: asyncio.Future[None]) -> None:
    if not readable.done():
        readable.set_result(None)


async def serve(
    make_node: Callable[[WriteLine], Node], now_s: Callable[[], float], started_s: float
) -> None:
    """Run a node on stdin and stdout until either is closed, or until SIGTERM or SIGINT.

    Args:
        make_node: Creates the node from the function that writes its lines.
        now_s: The clock for client timeouts.
        started_s: When this process started. Nothing was sent to it earlier.

    Raises:
        ExceptionGroup: The design's background work failed.
    """
    loop = asyncio.get_running_loop()
    finished = asyncio.Event()
    output = Output(1, finished.set, now_s)
    node = make_node(output.write)
    stdin = LineInput(0, node.receive, finished.set, output, now_s=now_s, empty_at_s=started_s)
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, finished.set)
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(node.run())
            reader = tasks.create_task(stdin.run())
            await finished.wait()
            reader.cancel()
            node.finish()
    finally:
        await output.close()
