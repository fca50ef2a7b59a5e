"""Runs queries of others in processes of their own, so that no query can hold up this one."""

import asyncio
import signal
from collections.abc import AsyncGenerator

import msgspec

from tidings.child_process import Child, ChildExited, MessageTooLarge
from tidings.data.sql.messages import (
    MESSAGE_BYTES_MAX,
    TOO_LARGE,
    Answered,
    Done,
    Method,
    OffsetsAt,
    Progress,
    Question,
    Read,
    Said,
    Spans,
    TopicId,
    Topics,
    TypeHints,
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

_MESSAGES: msgspec.msgpack.Decoder[Said] = msgspec.msgpack.Decoder(Said)


class Queries:
    """Runs queries, a few at a time."""

    def __init__(self) -> None:
        self._running = 0
        self._is_preparing = False
        self._spare: Child | None = None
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
                await process.stop()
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
            spare.kill()

    def _take_spare(self) -> Child | None:
        spare, self._spare = self._spare, None
        if self._end_of_spare is not None:
            self._end_of_spare.cancel()
        return None if spare is None or not spare.is_alive else spare


async def _start() -> Child:
    return await Child.start("tidings.data.sql.child", is_silent=True)


async def _talk(
    process: Child, source: Source, question: Question
) -> AsyncGenerator[Progress | Done, None]:
    """Answer a child until it is done."""
    loop = asyncio.get_running_loop()
    end_s = loop.time() + PATIENCE_S
    # Not `asyncio.timeout`, which would also end whoever asks for the next item.
    at_end = loop.call_at(end_s, process.kill)
    try:
        await process.send(question)
        while True:
            said = await process.receive(_MESSAGES, MESSAGE_BYTES_MAX)
            if isinstance(said, Progress | Done):
                yield said
            if isinstance(said, Done):
                return
            if not isinstance(said, Progress):
                await process.send(await _answered(source, said))
    except MessageTooLarge:
        yield Done(reason=TOO_LARGE)
    except ChildExited:
        # It ends by itself. To kill it as well could take its status away from `wait`.
        status = await process.process.wait()
        yield Done(reason=_TOO_LONG if loop.time() >= end_s else _reason_of(status))
    finally:
        at_end.cancel()


def _reason_of(status: int) -> str:
    """Return why a process ended before it was done."""
    how = signal.Signals(-status).name if status < 0 else f"status {status}"
    if how in _OUT_OF_MEMORY:
        return TOO_LARGE
    return f"the process of the query ended with {how}, without an answer"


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
        case TypeHints(topic):
            return await source.type_hints(topic)
        case Spans(topic):
            return await source.spans(topic)
        case OffsetsAt(topic, time_ms):
            return await source.offsets_at(topic, time_ms)
        case Read(topic, positions, size):
            return await source.read(topic, positions, size)
