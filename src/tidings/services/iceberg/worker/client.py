"""The broker's side of the child process, which it starts when a table needs it."""

import asyncio
import logging
import os
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import msgspec

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS
from tidings.engine.log import Log
from tidings.errors import Unavailable
from tidings.ports import Clock
from tidings.services.iceberg.committed import Committed
from tidings.services.iceberg.format import (
    Addition,
    Change,
    Merger,
    Names,
    StoredBatch,
    TableFormat,
)
from tidings.services.iceberg.worker import frames

PATIENCE_S = 1800.0
"""How long the process may take for an answer: a million records with a thousand fields take
minutes, and it only gets the time that the broker leaves."""

PIECE_BYTES = 1024 * 1024
"""So much is written at once; a file is larger, and the broker has other things to do."""

T = TypeVar("T")

ReadFile = Callable[[str], Awaitable[bytes | None]]
"""Returns a file by its name, or None."""

_ANSWERS: msgspec.msgpack.Decoder[frames.Answer] = msgspec.msgpack.Decoder(frames.Answer)

logger = logging.getLogger(__name__)


class WorkerProcess:
    """Makes files of tables in a child process, one table at a time."""

    def __init__(self, log: Log, read: ReadFile, clock: Clock, around: tuple[str, str]) -> None:
        """Take what is around the name of a file in its address; see `close`."""
        self._log = log
        self._read = read
        self._clock = clock
        self._around = around
        self._process: Process | None = None
        # What the process knows of the registry's topic.
        self._schema_topic = b""
        self._schema_offsets: Sequence[int] = ()

    async def addition(self, topic: str, topic_id: bytes, base: bytes | None) -> Addition:
        """See `TableFormat`."""
        await self._teach_schemas()
        await self._ask(frames.Begin(topic, topic_id, base), type(None))
        return _Addition(self)

    async def _teach_schemas(self) -> None:
        """Tell the process of the registry's new schemas."""
        topic = self._log.state.topics.get(SCHEMAS)
        topic_id = b"" if topic is None else topic.topic_id
        if topic_id != self._schema_topic:
            await self.close()
            self._schema_topic = topic_id
        if topic is None:
            return
        reading = Committed(self._log, SCHEMAS, self._schema_offsets)
        while batches := await reading.next():
            await self._ask(frames.Learn(batches), type(None))
            reading.take(batches)
        self._schema_offsets = reading.offsets

    async def merge(self, base: bytes, names: Names) -> Merger | None:
        """See `TableFormat`."""
        files = await self._ask(frames.Merge(base, names), dict[str, bytes])
        return _Merger(self, files) if files else None

    async def drop(self, base: bytes, names: Names, before_ms: int) -> Change | None:
        """See `TableFormat`."""
        question = frames.Drop(base, names, before_ms, self._clock.now_ms())
        return await self._ask(question, Change | None)  # type: ignore[arg-type]  # of msgspec

    async def files_of(self, base: bytes) -> Sequence[str]:
        """See `TableFormat`."""
        return await self._ask(frames.FilesOf(base), list[str])

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        """See `Addition`."""
        return await self._ask(frames.Add(batches), int)

    async def finish(self, names: Names) -> Mapping[str, bytes]:
        """See `Addition.close`."""
        return await self._ask(frames.Close(names), dict[str, bytes])

    async def append(self, base: bytes | None, names: Names, offsets: Sequence[int]) -> Change:
        """See `Addition.onto`."""
        return await self._ask(frames.Append(base, names, offsets, self._clock.now_ms()), Change)

    async def replace(self, base: bytes, names: Names) -> Change | None:
        """See `Merger.onto`."""
        question = frames.Replace(base, names, self._clock.now_ms())
        return await self._ask(question, Change | None)  # type: ignore[arg-type]  # of msgspec

    async def _ask(self, question: frames.Question, kind: type[T]) -> T:
        """Return the answer to a question.

        Raises:
            Unavailable: There is none.
        """
        try:
            process = self._process or await self._start()
            async with asyncio.timeout(PATIENCE_S):
                return msgspec.convert(await self._answer(process, question), kind)
        except _Refused as error:
            raise Unavailable(f"the files of a table could not be made: {error}") from error
        except (OSError, EOFError, TimeoutError) as error:
            await self.close()
            reason = str(error) or type(error).__name__
            raise Unavailable(f"the process that writes tables gave no answer: {reason}") from error
        except BaseException:
            # The answer would come for another question.
            await self.close()
            raise

    async def _answer(self, process: Process, question: frames.Question) -> Any:  # noqa: ANN401 -- see `_ask`
        assert process.stdin is not None, "it has pipes"
        while True:
            message = memoryview(frames.encode(question))
            for place in range(0, len(message), PIECE_BYTES):
                process.stdin.write(message[place : place + PIECE_BYTES])
                await process.stdin.drain()
            match await _next(process):
                case frames.Done(result):
                    return result
                case frames.Failed(reason):
                    raise _Refused(reason)
                case frames.Read(name):
                    question = frames.File(await self._read(name))

    async def _start(self) -> Process:
        # -P: modules in the folder where this process runs are none of ours.
        command = [
            sys.executable,
            "-P",
            "-m",
            "tidings.services.iceberg.worker.process",
            *self._around,
        ]
        path = os.pathsep.join(filter(None, sys.path))
        variables = {**os.environ, "PYTHONPATH": path, "PYTHONWARNINGS": "ignore"}
        self._process = await asyncio.create_subprocess_exec(
            *command, stdin=PIPE, stdout=PIPE, env=variables
        )
        return self._process

    async def close(self) -> None:
        """End the process, if it runs. The next question starts another one."""
        process, self._process = self._process, None
        self._schema_offsets = ()
        if process is not None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()


class _Refused(Exception):
    """The process says that something failed."""


async def _next(process: Process) -> frames.Read | frames.Done | frames.Failed:
    """Return the next message of the child, and log what it says."""
    assert process.stdout is not None, "it has pipes"
    while True:
        (size,) = frames.LENGTH.unpack(await process.stdout.readexactly(frames.LENGTH.size))
        if size > frames.MESSAGE_BYTES_MAX:
            raise EOFError(f"a message has {size} bytes")
        answer = _ANSWERS.decode(await process.stdout.readexactly(size))
        if not isinstance(answer, frames.Said):
            return answer
        logger.log(answer.level, "%s", answer.text)


class _Addition:
    def __init__(self, worker: WorkerProcess) -> None:
        self._worker = worker

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        return await self._worker.add(batches)

    async def close(self, names: Names) -> Mapping[str, bytes]:
        return await self._worker.finish(names)

    async def onto(self, base: bytes | None, names: Names, offsets: Sequence[int]) -> Change:
        return await self._worker.append(base, names, offsets)


class _Merger:
    def __init__(self, worker: WorkerProcess, files: Mapping[str, bytes]) -> None:
        self._worker = worker
        self.files = files

    async def onto(self, base: bytes, names: Names) -> Change | None:
        return await self._worker.replace(base, names)


_format: type[TableFormat] = WorkerProcess
