"""Runs queries of others in processes of their own, so that no query can hold up this one."""

import asyncio
import os
import signal
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncGenerator
from contextlib import suppress

import msgspec

from tidings.data.sql.messages import (
    LENGTH,
    MESSAGE_BYTES_MAX,
    TOO_LARGE,
    Answered,
    Done,
    File,
    Method,
    OffsetsAt,
    Progress,
    Question,
    Read,
    Said,
    Spans,
    Table,
    TopicId,
    Topics,
    pack,
)
from tidings.data.sql.source import Source
from tidings.errors import TidingsError, Unavailable

QUERIES_MAX = 2
"""The most queries at a time."""

PATIENCE_S = 60.0
"""How long a query may take."""

SPARE_S = 120.0
"""How long a process waits for a query. It is started before, because that takes half a second."""

_TOO_LONG = (
    f"the query took more than {PATIENCE_S:.0f} seconds. Look at fewer records, for example with a "
    "condition on time"
)
_OUT_OF_MEMORY = ("SIGABRT", "SIGKILL")
"""How a process ends that gets no more memory: by itself, or by the system."""

_KEPT = ("PATH", "LD_LIBRARY_PATH", "SYSTEMROOT")
"""The only variables that a child gets: others may hold secrets."""


class Queries:
    """Runs queries, a few at a time."""

    def __init__(self) -> None:
        self._running = 0
        self._is_preparing = False
        self._spare: Process | None = None
        self._end_of_spare: asyncio.TimerHandle | None = None

    async def ask(
        self, source: Source, question: Question
    ) -> AsyncGenerator[Progress | Done, None]:
        """Yield how far a query is, and its answer. The query ends with this iterator.

        Raises:
            Unavailable: Other queries are running.
        """
        if self._running >= QUERIES_MAX:
            raise Unavailable(f"{QUERIES_MAX} queries are running: wait until one has ended")
        self._running += 1
        try:
            process = self._take_spare() or await _start()
            try:
                async for said in _talk(process, source, question):
                    yield said
            finally:
                await _end(process)
        finally:
            self._running -= 1

    async def prepare(self) -> None:
        """Start a process for the next query, unless there is one."""
        if self._spare is not None or self._is_preparing:
            return
        self._is_preparing = True
        try:
            self._spare = await _start()
        finally:
            self._is_preparing = False
        self._end_of_spare = asyncio.get_running_loop().call_later(SPARE_S, self.close)

    def close(self) -> None:
        """End the process that waits for a query."""
        if (spare := self._take_spare()) is not None:
            with suppress(ProcessLookupError):
                spare.kill()

    def _take_spare(self) -> Process | None:
        spare, self._spare = self._spare, None
        if self._end_of_spare is not None:
            self._end_of_spare.cancel()
        return None if spare is None or spare.returncode is not None else spare


async def _start() -> Process:
    variables = {name: os.environ[name] for name in _KEPT if name in os.environ}
    variables["PYTHONPATH"] = os.pathsep.join(filter(None, sys.path))
    # -P: modules in the folder where this process runs are none of ours.
    command = [sys.executable, "-P", "-m", "tidings.data.sql.child", str(os.getpid())]
    return await asyncio.create_subprocess_exec(
        *command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, env=variables
    )


async def _end(process: Process) -> None:
    _kill(process)
    await process.wait()


def _kill(process: Process) -> None:
    with suppress(ProcessLookupError):
        process.kill()


async def _talk(
    process: Process, source: Source, question: Question
) -> AsyncGenerator[Progress | Done, None]:
    """Answer a child until it is done."""
    assert process.stdin is not None, "it is a pipe"
    assert process.stdout is not None, "it is a pipe"
    loop = asyncio.get_running_loop()
    end_s = loop.time() + PATIENCE_S
    # Not `asyncio.timeout`, which would also end whoever asks for the next item.
    at_end = loop.call_at(end_s, _kill, process)
    try:
        process.stdin.write(pack(question))
        while True:
            said = await _hear(process.stdout)
            if isinstance(said, Progress | Done):
                yield said
            if isinstance(said, Done):
                return
            if not isinstance(said, Progress):
                process.stdin.write(pack(await _answered(source, said)))
                await process.stdin.drain()
    except _SaysTooMuch:
        yield Done(reason=TOO_LARGE)
    except (asyncio.IncompleteReadError, ConnectionError):
        # It ends by itself. To kill it as well could take its status away from `wait`.
        status = await process.wait()
        yield Done(reason=_TOO_LONG if loop.time() >= end_s else _reason_of(status))
    finally:
        at_end.cancel()


def _reason_of(status: int) -> str:
    """Return why a process ended before it was done."""
    how = signal.Signals(-status).name if status < 0 else f"status {status}"
    if how in _OUT_OF_MEMORY:
        return TOO_LARGE
    return f"the process of the query ended with {how}, without an answer"


class _SaysTooMuch(Exception):
    """A child sends a longer message than any answer has."""


async def _hear(receiving: asyncio.StreamReader) -> Said:
    """Return the next message of a child.

    Raises:
        IncompleteReadError: It has ended.
        _SaysTooMuch: The message is too long.
    """
    (size,) = LENGTH.unpack(await receiving.readexactly(LENGTH.size))
    if size > MESSAGE_BYTES_MAX:
        raise _SaysTooMuch
    said: Said = msgspec.msgpack.decode(await receiving.readexactly(size), type=Said)
    return said


async def _answered(source: Source, method: Method) -> Answered:
    try:
        value = await _call(source, method)
    except TidingsError as error:
        return Answered(reason=str(error))
    return Answered(msgspec.Raw(msgspec.msgpack.encode(value)))


async def _call(source: Source, method: Method) -> object:
    match method:
        case Topics():
            return await source.topics()
        case TopicId(topic):
            return await source.topic_id(topic)
        case Spans(topic):
            return await source.spans(topic)
        case OffsetsAt(topic, time_ms):
            return await source.offsets_at(topic, time_ms)
        case Read(topic, positions, size):
            return await source.read(topic, positions, size)
        case Table(topic):
            return await source.table(topic)
        case File(topic, name, position):
            return await source.file(topic, name, position)
