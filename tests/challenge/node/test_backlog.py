"""Tests for the timestamps of buffered input and the expiry of queued output."""

import asyncio
import os
import select
from collections.abc import Iterator

import pytest

from tidings.challenge.node.launch import ClientClock
from tidings.challenge.node.stdio import LineInput, Output

LARGE_LINE = b"x" * 300_000 + b"\n"
"""A line that exceeds the pipe buffer."""


class ManualClock:
    """A clock that the test advances to simulate a paused process."""

    def __init__(self) -> None:
        self.time_s = 0.0

    def now_s(self) -> float:
        return self.time_s

    def now_ms(self) -> int:
        return round(self.time_s * 1000)


@pytest.fixture
def pipe() -> Iterator[tuple[int, int]]:
    """The read end and the write end of a pipe."""
    ends = os.pipe()
    yield ends
    for end in ends:
        os.close(end)


class PipeReader:
    """An `LineInput` on a pipe. `sent_s` collects the timestamp that it assigns to each line."""

    def __init__(self, pipe: tuple[int, int]) -> None:
        self.clock = ManualClock()
        self.sent_s: asyncio.Queue[float] = asyncio.Queue()
        read_end, self._write_end = pipe
        output = Output(self._write_end, lambda: None, self.clock.now_s)
        self.input = LineInput(
            read_end, self._on_line, lambda: None, output, now_s=self.clock.now_s, empty_at_s=0.0
        )

    def _on_line(self, _: bytes, sent_s: float) -> None:
        self.sent_s.put_nowait(sent_s)

    def send(self, text: bytes) -> None:
        os.write(self._write_end, text)


def test_input_buffered_during_pause_is_dated_to_start_of_pause(
    pipe: tuple[int, int],
) -> None:
    async def main() -> None:
        reader = PipeReader(pipe)
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(reader.input.run())
            await asyncio.sleep(0)
            reader.send(b"first\nsecond\n")
            reader.clock.time_s = 7.0
            assert [await reader.sent_s.get(), await reader.sent_s.get()] == [0.0, 0.0]
            reader.send(b"third\n")
            assert await reader.sent_s.get() == 7.0
            task.cancel()

    asyncio.run(main())


def test_first_input_line_is_dated_to_process_start(pipe: tuple[int, int]) -> None:
    async def main() -> None:
        reader = PipeReader(pipe)
        reader.send(b"init\n")
        reader.clock.time_s = 7.0  # simulates a slow import of the design
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(reader.input.run())
            assert await reader.sent_s.get() == 0.0
            task.cancel()

    asyncio.run(main())


def test_input_after_idle_period_is_dated_to_last_empty_check(pipe: tuple[int, int]) -> None:
    async def main() -> None:
        reader = PipeReader(pipe)
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(reader.input.run())
            await asyncio.sleep(0)
            reader.clock.time_s = 100.0
            reader.input.look()
            reader.send(b"line\n")
            reader.clock.time_s = 101.0
            reader.input.look()
            assert await reader.sent_s.get() == 100.0
            task.cancel()

    asyncio.run(main())


def test_expired_output_is_not_written(pipe: tuple[int, int]) -> None:
    read_end, write_end = pipe
    clock = ManualClock()

    async def main() -> None:
        output = Output(write_end, lambda: None, clock.now_s)
        output.write(b"answer\n", 5.0)
        output.write(b"gossip\n")
        output.write(b"later answer\n", 8.0)
        clock.time_s = 7.0
        await output.empty.wait()

    asyncio.run(main())
    assert os.read(read_end, 100) == b"gossip\nlater answer\n"


def test_partly_written_line_is_finished_after_expiry(
    pipe: tuple[int, int],
) -> None:
    read_end, write_end = pipe
    clock = ManualClock()

    async def main() -> bytes:
        output = Output(write_end, lambda: None, clock.now_s)
        output.write(b"first\n", 5.0)
        output.write(LARGE_LINE, 5.0)
        output.write(b"late\n", 5.0)
        output.write(b"gossip\n")
        await asyncio.sleep(0)
        clock.time_s = 7.0
        received = b""
        while not received.endswith(b"gossip\n"):
            if select.select([read_end], [], [], 0)[0]:
                received += os.read(read_end, len(LARGE_LINE))
            await asyncio.sleep(0)
        return received

    assert asyncio.run(main()) == b"first\n" + LARGE_LINE + b"gossip\n"


def test_client_clock_is_monotonic_and_includes_suspend_time() -> None:
    loop_time, wall = ManualClock(), ManualClock()
    wall.time_s = 1_000_000.0
    clock = ClientClock(loop_time.now_s, wall)
    start_s = clock.now_s()
    wall.time_s = 1_000_003.0
    loop_time.time_s = 3.0
    assert clock.now_s() - start_s == pytest.approx(3)
    wall.time_s += 3600  # the machine was suspended
    assert clock.now_s() - start_s == pytest.approx(3603)
    wall.time_s -= 7200  # the wall clock was set back
    loop_time.time_s += 1
    assert clock.now_s() - start_s == pytest.approx(3604)
