"""Runs untrusted queries in child processes, so that they cannot block or crash this process."""

import asyncio
import signal
from collections.abc import AsyncGenerator

import msgspec

from tidings.data.schemas.protobuf.compiler import compile_all
from tidings.data.sql.messages import (
    MESSAGE_BYTES_MAX,
    TOO_LARGE,
    ChildMessage,
    Compile,
    Configs,
    Done,
    MayRead,
    Method,
    OffsetsAt,
    Progress,
    QueryRequest,
    Read,
    Response,
    Spans,
    TopicId,
    Topics,
)
from tidings.data.sql.source import Source
from tidings.errors import TidingsError, Unavailable
from tidings.system.child_process import Child, ChildExited, MessageTooLarge

QUERIES_MAX = 2
"""The maximum number of concurrent queries."""

TIMEOUT_S = 60.0
"""The time limit of a query."""

SPARE_S = 120.0
"""How long an idle spare process is kept. A spare is started in advance, because startup takes half
a second.
"""

_TOO_LONG = (
    f"the query took more than {TIMEOUT_S:.0f} seconds. Read fewer records, for example with a "
    "condition on time"
)
_OUT_OF_MEMORY = ("SIGABRT", "SIGKILL")
"""The signals that indicate an out-of-memory exit: an abort, or a kill by the system."""

_MESSAGES: msgspec.msgpack.Decoder[ChildMessage] = msgspec.msgpack.Decoder(ChildMessage)


class Queries:
    """Runs a limited number of queries at a time."""

    def __init__(self) -> None:
        self._running = 0
        self._is_preparing = False
        self._spare: Child | None = None
        self._end_of_spare: asyncio.TimerHandle | None = None

    async def execute(
        self, source: Source, request: QueryRequest
    ) -> AsyncGenerator[Progress | Done]:
        """Yield the progress of a query, then its result. Closing the iterator stops the query.

        Raises:
            Unavailable: `QUERIES_MAX` queries are already running.
        """
        if self._running >= QUERIES_MAX:
            raise Unavailable(f"{QUERIES_MAX} queries are running: wait for one to finish")
        self._running += 1
        try:
            process = self._take_spare() or await _start()
            try:
                async for message in _serve(process, source, request):
                    yield message
            finally:
                await process.stop()
        finally:
            self._running -= 1

    async def prepare(self) -> None:
        """Start a spare process for the next query, unless a spare is already running."""
        if self._spare is not None or self._is_preparing:
            return
        self._is_preparing = True
        try:
            self._spare = await _start()
        finally:
            self._is_preparing = False
        self._end_of_spare = asyncio.get_running_loop().call_later(SPARE_S, self.close)

    def close(self) -> None:
        """Stop the spare process."""
        if (spare := self._take_spare()) is not None:
            spare.kill()

    def _take_spare(self) -> Child | None:
        spare, self._spare = self._spare, None
        if self._end_of_spare is not None:
            self._end_of_spare.cancel()
        return None if spare is None or not spare.is_alive else spare


async def _start() -> Child:
    return await Child.start("tidings.data.sql.child", is_silent=True)


async def _serve(
    process: Child, source: Source, request: QueryRequest
) -> AsyncGenerator[Progress | Done]:
    """Serve the child's read requests until the query is done."""
    loop = asyncio.get_running_loop()
    end_s = loop.time() + TIMEOUT_S
    # `asyncio.timeout` would also cancel the consumer of this generator.
    deadline = loop.call_at(end_s, process.kill)
    try:
        await process.send(request)
        while True:
            message = await process.receive(_MESSAGES, MESSAGE_BYTES_MAX)
            if isinstance(message, Progress | Done):
                yield message
            if isinstance(message, Done):
                return
            if not isinstance(message, Progress):
                await process.send(await _respond(source, message))
    except MessageTooLarge:
        yield Done(reason=TOO_LARGE)
    except ChildExited:
        # Killing the process now could overwrite its exit status.
        status = await process.process.wait()
        yield Done(reason=_TOO_LONG if loop.time() >= end_s else _reason_of(status))
    finally:
        deadline.cancel()


def _reason_of(status: int) -> str:
    """Explain why a process exited without a result."""
    cause = signal.Signals(-status).name if status < 0 else f"status {status}"
    if cause in _OUT_OF_MEMORY:
        return TOO_LARGE
    return f"the query process ended with {cause}"


async def _respond(source: Source, method: Method) -> Response:
    try:
        value = await _call(source, method)
    except TidingsError as error:
        return Response(reason=str(error))
    return Response(msgspec.Raw(msgspec.msgpack.encode(value)))


async def _call(source: Source, method: Method) -> object:
    match method:
        case Topics():
            return await source.topics()
        case MayRead(topic):
            return await source.may_read(topic)
        case TopicId(topic):
            return await source.topic_id(topic)
        case Configs(topic):
            return await source.column_configs(topic)
        case Spans(topic):
            return await source.spans(topic)
        case OffsetsAt(topic, time_ms):
            return await source.offsets_at(topic, time_ms)
        case Read(topic, positions, size):
            return await source.read(topic, positions, size)
        case Compile(jobs):
            return await asyncio.get_running_loop().run_in_executor(None, compile_all, jobs)
