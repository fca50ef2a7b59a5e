"""The broker's registry service: reads the schemas topic, handles requests and appends records.

I4  A request is evaluated against all of the topic's records up to an offset, and its changes are
appended to the same topic at exactly that offset, or not at all. Two brokers therefore never assign
the same id or version.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from tidings.data.schemas.catalog import SchemaRecord
from tidings.data.schemas.topic_records import TOPIC
from tidings.embedded import EmbeddedLog, NewRecord
from tidings.embedded.lifetime import Lifetime
from tidings.engine.log import Log
from tidings.errors import Conflict, Indeterminate, Unavailable, UnknownTopicOrPartition
from tidings.ports import Clock
from tidings.services.registry.requests import RegistryError, Reply, Request
from tidings.services.registry.routes import handle
from tidings.services.registry.state import Registry
from tidings.types import TopicPartition

TRIES_MAX = 100
"""The maximum number of attempts when other brokers append first."""

TIMEOUT_S = 30.0
"""The timeout of a request."""

RECORDS_PER_STEP = 1000
"""The number of records to read and apply per batch."""

_POLICY = "cleanup.policy"
_PARTITION = TopicPartition(TOPIC, 0)


class _Seen(NamedTuple):
    """The topic state against which a request is evaluated."""

    end: int
    """The offset up to which the topic was read."""
    is_whole: bool
    """Whether `end` was the topic's end offset."""
    topic_id: bytes
    """The topic id, or empty if the topic does not exist."""
    registry: Registry


class RegistryService:
    """A schema registry for the clients of one broker."""

    def __init__(self, log: Log, clock: Clock, cluster_id: str = "") -> None:
        """Serve the schemas stored in `log`. `cluster_id` is the Kafka cluster id."""
        self._cluster_id = cluster_id
        self._engine = log
        self._log = EmbeddedLog(log, clock, Lifetime())
        # Parsing and comparing take time, and protoc blocks, so they run outside the event loop.
        # Only this thread uses the registry.
        self._thread = ThreadPoolExecutor(1, "schema registry")
        self._registry = Registry(cluster_id=cluster_id)
        # The id of the topic that was read, and the next offset to read.
        self._topic_id = b""
        self._next = 0
        self._reading = asyncio.Lock()
        # Serializes this broker's changes, which would only conflict with each other.
        self._changing = asyncio.Lock()

    async def handle(self, request: Request, *, may_change: bool = True) -> Reply:
        """Handle a request. Its changes are durable when this returns.

        If `may_change` is false, requests that would modify the registry are rejected.

        Raises:
            Refused: The response is an error.
            Unavailable: Nothing was changed; try again later.
            Indeterminate: Something may have been changed.
        """
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await self._answer(request, may_change=may_change)
        except TimeoutError as error:
            raise Indeterminate(
                f"the broker's log did not respond within {TIMEOUT_S:g} s"
            ) from error

    def close(self) -> None:
        """Shut down the worker thread once its pending work is done."""
        self._thread.shutdown(wait=False)

    async def _answer(self, request: Request, *, may_change: bool) -> Reply:
        if request.method != "GET":
            async with self._changing:
                return await self._change(request, may_change=may_change)
        if request.asks_for_id and self._next:
            # The schema of an id never changes, so it is available even if the store is not.
            with suppress(RegistryError):
                return await self._in_thread(partial(handle, self._registry, request))
        seen = await self._catch_up()
        return await self._in_thread(partial(handle, seen.registry, request))

    async def _change(self, request: Request, *, may_change: bool) -> Reply:
        for _ in range(TRIES_MAX):
            seen = await self._catch_up()
            reply = await self._in_thread(partial(handle, seen.registry, request))
            if not reply.records:
                return reply
            if not seen.is_whole:
                raise Unavailable(f"a transaction is open in the topic {TOPIC}; try again later")
            if not may_change:
                raise RegistryError(
                    40301, f"Changing schemas requires write access to the topic {TOPIC}"
                )
            if not seen.topic_id:
                seen = seen._replace(topic_id=await self._make_topic())
            await self._compact_topic()
            try:
                await self._log.append_many(
                    TOPIC,
                    [NewRecord(value, key) for key, value in reply.records],
                    partition=0,
                    expected_offset=seen.end,
                    # A recreated topic would have different schemas, or none.
                    topic_id=seen.topic_id,
                )
            except Conflict, UnknownTopicOrPartition:
                continue
            return reply
        raise Unavailable("too many concurrent schema changes; try again later")

    async def _make_topic(self) -> bytes:
        """Create the topic unless it exists, and return its id."""
        if TOPIC not in self._engine.state.topics:
            await self._log.create_topic(TOPIC, configs={_POLICY: "compact"})
        topic = self._engine.state.topics.get(TOPIC)
        return b"" if topic is None else topic.topic_id

    async def _compact_topic(self) -> None:
        """Set the topic's own cleanup policy. Reject a non-empty topic that is not compacted."""
        topic = self._engine.state.topics.get(TOPIC)
        if topic is not None and topic.configs.get(_POLICY) != "compact":
            if self._next and self._engine.config_of(topic).cleanup_policy != ("compact",):
                raise Unavailable(
                    f"the topic {TOPIC} must have {_POLICY}=compact, or it would lose schemas"
                )
            await self._engine.alter_topic(TOPIC, {_POLICY: "compact"})

    # Reading ------------------------------------------------------------------------------------

    async def _catch_up(self) -> _Seen:
        """Read the topic to its end, or up to the first open transaction.

        Raises:
            Unavailable: A store did not respond, or the topic cannot be used.
        """
        async with self._reading:
            await self._engine.barrier()
            topic = self._engine.state.topics.get(TOPIC)
            topic_id = b"" if topic is None else topic.topic_id
            if topic_id != self._topic_id:
                # The topic was created, deleted or recreated.
                self._topic_id, self._next = topic_id, 0
                self._registry = Registry(cluster_id=self._cluster_id)
            if topic is None:
                return _Seen(0, is_whole=True, topic_id=b"", registry=self._registry)
            if topic.partition_count != 1:
                raise Unavailable(
                    f"the topic {TOPIC} has {topic.partition_count} partitions, but the registry "
                    "requires exactly one: delete the topic if it is empty"
                )
            end = self._engine.state.stable_offset(_PARTITION)
            is_whole = end == self._engine.state.end_offset(_PARTITION)
            if self._next < end:
                await self._read_to(end)
            return _Seen(end, is_whole, topic_id, self._registry)

    async def _read_to(self, end: int) -> None:
        start = max(self._next, self._engine.state.log_start_offset(_PARTITION))
        records: list[SchemaRecord] = []
        async for record in self._log.read(TOPIC, start=start):
            records.append((record.key or b"", record.value))
            if len(records) >= RECORDS_PER_STEP:
                await self._fold(records)
                self._next, records = record.offset + 1, []
        await self._fold(records)
        self._next = end

    async def _fold(self, records: list[SchemaRecord]) -> None:
        catalog = self._registry.catalog

        def fold() -> None:
            for key, value in records:
                catalog.apply(key, value)

        await self._in_thread(fold)

    async def _in_thread[T](self, function: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, function)
