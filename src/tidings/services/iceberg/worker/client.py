"""The broker's client for the worker process, which is started on demand."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence

import msgspec

from tidings.data.columns.type_order import Needs
from tidings.data.schemas.topic_records import TOPIC as SCHEMAS
from tidings.engine.log import Log
from tidings.errors import Unavailable
from tidings.ports import Clock
from tidings.services.iceberg.committed_records import CommittedRecords
from tidings.services.iceberg.format import (
    Addition,
    Change,
    Merger,
    Names,
    Rebuild,
    RebuildRefused,
    StoredBatch,
    TableFormat,
    TopicInfo,
    Widening,
)
from tidings.services.iceberg.worker import messages
from tidings.system.child_process import Child, ChildExited, MessageTooLarge

TIMEOUT_S = 1800.0
"""The response timeout. A million records with a thousand fields take minutes, and the
process has a low priority.
"""

_MODULE = "tidings.services.iceberg.worker.process"


ReadFile = Callable[[str], Awaitable[bytes | None]]
"""Returns a file's contents by name, or None if it does not exist."""

_MESSAGES: msgspec.msgpack.Decoder[messages.WorkerMessage] = msgspec.msgpack.Decoder(
    messages.WorkerMessage
)

logger = logging.getLogger(__name__)


class WorkerProcess:
    """Creates table files in a child process, one table at a time."""

    def __init__(
        self, log: Log, read: ReadFile, clock: Clock, url_affixes: tuple[str, str]
    ) -> None:
        """`url_affixes` is the (prefix, suffix) pair for file URLs. Call `close` when finished."""
        self._log = log
        self._read = read
        self._clock = clock
        self._around = url_affixes
        self._child: Child | None = None
        # How much of the topic `_schemas` the process has received.
        self._schema_topic = b""
        self._schema_offsets: Sequence[int] = ()

    async def addition(self, topic: TopicInfo, base: bytes | None) -> Addition:
        """See `TableFormat`."""
        await self._discard_if_dead()
        await self._send_schemas()
        await self._call(messages.Begin(topic, base), type(None))
        return _Addition(self)

    async def _send_schemas(self) -> None:
        """Send new records from the `_schemas` topic to the worker process."""
        topic = self._log.state.topics.get(SCHEMAS)
        topic_id = b"" if topic is None else topic.topic_id
        if topic_id != self._schema_topic:
            await self.close()
            self._schema_topic = topic_id
        if topic is None:
            return
        reading = CommittedRecords(self._log, SCHEMAS, self._schema_offsets)
        while batches := await reading.next():
            await self._call(messages.ApplySchemas(batches), type(None))
            reading.take(batches)
        self._schema_offsets = reading.offsets

    async def rebuild(self, topic: TopicInfo, base: bytes) -> Rebuild:
        """See `TableFormat`."""
        await self._discard_if_dead()
        await self._send_schemas()
        await self._call(messages.BeginRebuild(topic, base), type(None))
        return _Rebuild(self)

    async def rewrite_file(self, names: Names) -> Mapping[str, bytes]:
        """See `Rebuild.next_file`."""
        return await self._call(messages.RewriteFile(names), dict[str, bytes])

    async def widening(self, topic: TopicInfo, base: bytes, needs: Mapping[str, Needs]) -> Widening:
        """See `TableFormat`."""
        await self._discard_if_dead()
        await self._send_schemas()
        await self._call(messages.BeginWidening(topic, base, dict(needs)), type(None))
        return _Widening(self, topic.topic_id)

    async def widening_step(self, topic_id: bytes, names: Names) -> Mapping[str, bytes] | None:
        """See `Widening.step`."""
        request = messages.WideningStep(topic_id, names)
        return await self._call(request, dict[str, bytes] | None)  # type: ignore[arg-type]  # of msgspec

    async def end_widening(self, topic_id: bytes, base: bytes, names: Names) -> Change | None:
        """See `Widening.onto`."""
        request = messages.EndWidening(topic_id, base, names, self._clock.now_ms())
        return await self._call(request, Change | None)  # type: ignore[arg-type]  # of msgspec

    async def narrow_fields(self) -> Mapping[str, Needs]:
        """See `Addition`."""
        return await self._call(messages.NarrowFields(), dict[str, Needs])

    async def raw_rows(self, base: bytes) -> int:
        """See `TableFormat`."""
        return await self._call(messages.RawRows(base), int)

    async def merge(self, base: bytes, names: Names) -> Merger | None:
        """See `TableFormat`."""
        files = await self._call(messages.Merge(base, names), dict[str, bytes])
        return _Merger(self, files) if files else None

    async def drop(self, base: bytes, names: Names, before_ms: int) -> Change | None:
        """See `TableFormat`."""
        request = messages.Drop(base, names, before_ms, self._clock.now_ms())
        return await self._call(request, Change | None)  # type: ignore[arg-type]  # of msgspec

    async def files_of(self, base: bytes) -> Sequence[str]:
        """See `TableFormat`."""
        return await self._call(messages.FilesOf(base), list[str])

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        """See `Addition`."""
        return await self._call(messages.Add(batches), int)

    async def finish(self, names: Names) -> Mapping[str, bytes]:
        """See `Addition.close`."""
        return await self._call(messages.Close(names), dict[str, bytes])

    async def append(
        self, base: bytes | None, names: Names, offsets: Sequence[int]
    ) -> Change | None:
        """See `Addition.onto`."""
        request = messages.Append(base, names, offsets, self._clock.now_ms())
        return await self._call(request, Change | None)  # type: ignore[arg-type]  # of msgspec

    async def replace(self, base: bytes, names: Names) -> Change | None:
        """See `Merger.onto`."""
        request = messages.Replace(base, names, self._clock.now_ms())
        return await self._call(request, Change | None)  # type: ignore[arg-type]  # of msgspec

    async def _call[T](self, request: messages.WorkerRequest, kind: type[T]) -> T:
        """Send a request, and return its result.

        Raises:
            Unavailable: The request or the process failed.
        """
        try:
            self._child = self._child or await Child.start(_MODULE, *self._around)
            async with asyncio.timeout(TIMEOUT_S) as deadline:
                response = await self._exchange(self._child, request, deadline)
        except (ChildExited, MessageTooLarge, OSError) as error:
            await self.close()
            reason = str(error) or ("it timed out" if isinstance(error, OSError) else "it died")
            raise Unavailable(f"the table worker process failed: {reason}") from error
        except BaseException:
            # A late response would be mistaken for the response to the next request.
            await self.close()
            raise
        if isinstance(response, messages.Failed):
            if response.is_refusal:
                raise RebuildRefused(response.reason)
            raise Unavailable(f"the table files could not be created: {response.reason}")
        return msgspec.convert(response.result, kind)

    async def _exchange(
        self, child: Child, request: messages.WorkerRequest, deadline: asyncio.Timeout
    ) -> messages.Done | messages.Failed:
        await child.send(request)
        while True:
            match message := await child.receive(_MESSAGES, messages.MESSAGE_BYTES_MAX):
                case messages.LogRecord(level, text):
                    logger.log(level, "%s", text)
                case messages.Read(name):
                    # A rebuild examines all files of its table in one request.
                    deadline.reschedule(asyncio.get_running_loop().time() + TIMEOUT_S)
                    await child.send(messages.File(await self._read(name)))
                case _:
                    return message

    async def _discard_if_dead(self) -> None:
        """Discard a worker process that died while idle, so that the next commit does not fail."""
        if self._child is not None and not self._child.is_alive:
            logger.warning("the table worker process died, and will restart")
            await self.close()

    async def close(self) -> None:
        """Stop the process if it is running. The next request starts a new one."""
        child, self._child = self._child, None
        self._schema_offsets = ()
        if child is not None:
            await child.stop()


class _Addition:
    def __init__(self, worker: WorkerProcess) -> None:
        self._worker = worker

    async def add(self, batches: Sequence[StoredBatch]) -> int:
        return await self._worker.add(batches)

    async def close(self, names: Names) -> Mapping[str, bytes]:
        return await self._worker.finish(names)

    async def narrow_fields(self) -> Mapping[str, Needs]:
        return await self._worker.narrow_fields()

    async def onto(self, base: bytes | None, names: Names, offsets: Sequence[int]) -> Change | None:
        return await self._worker.append(base, names, offsets)


class _Rebuild:
    def __init__(self, worker: WorkerProcess) -> None:
        self._worker = worker

    async def next_file(self, names: Names) -> Mapping[str, bytes]:
        return await self._worker.rewrite_file(names)

    async def onto(self, base: bytes, names: Names) -> Change | None:
        return await self._worker.replace(base, names)


class _Widening:
    def __init__(self, worker: WorkerProcess, topic_id: bytes) -> None:
        self._worker = worker
        self._topic_id = topic_id

    async def step(self, names: Names) -> Mapping[str, bytes] | None:
        return await self._worker.widening_step(self._topic_id, names)

    async def onto(self, base: bytes, names: Names) -> Change | None:
        return await self._worker.end_widening(self._topic_id, base, names)


class _Merger:
    def __init__(self, worker: WorkerProcess, files: Mapping[str, bytes]) -> None:
        self._worker = worker
        self.files = files

    async def onto(self, base: bytes, names: Names) -> Change | None:
        return await self._worker.replace(base, names)


_format: type[TableFormat] = WorkerProcess
