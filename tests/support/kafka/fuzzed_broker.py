"""An in-memory broker that must survive arbitrary client input."""

import asyncio
import logging
from collections.abc import Sequence
from random import Random

from tests.support.kafka.broker_in_memory import broker_on, request_frame
from tests.support.kafka.memory_transport import MemoryTransport
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.kafka.apis import APIS
from tidings.kafka.server.connection import DISCONNECTED_TIMEOUT_S, Connection
from tidings.kafka.server.connections import SWEEP_INTERVAL_S, Connections
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock
from tidings.testing.loop import new_loop

REQUEST_BYTES_MAX = 100_000
WAIT_TIMEOUT_S = 1.0
"""The client timeout in virtual time. A long poll may exceed it."""


def framed(data: bytes) -> bytes:
    return len(data).to_bytes(4, "big") + data


def requests() -> list[bytes]:
    """Return an empty request for each version of each API."""
    return [
        framed(request_frame(api.module, version, {}))
        for api in APIS
        for version in range(api.lowest, api.highest + 1)
    ]


class _ErrorCollector(logging.Handler):
    """Collects the internal errors that the broker logs."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.records: list[logging.LogRecord] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(record)


class FuzzedBroker:
    """A broker that serves a sequence of clients, one at a time."""

    def __init__(self) -> None:
        self._loop = new_loop()
        self._loop.run_until_complete(self._start())

    async def _start(self) -> None:
        clock = SimClock(self._loop.time)
        log = Log(
            MemoryOrderStore(is_exclusive=True),
            MemoryBlobStore(),
            peers=NoPeers("n1"),
            clock=clock,
            rng=Random("1/n1"),
        )
        self._broker = broker_on(
            log, request_bytes_max=REQUEST_BYTES_MAX, memory_bytes_max=4 * REQUEST_BYTES_MAX
        )
        self._connections = Connections(self._broker.settings)
        self._tasks = asyncio.TaskGroup()
        await self._tasks.__aenter__()
        self._tasks.create_task(log.run())
        self._tasks.create_task(self._connections.sweep())
        await log.barrier()

    def close(self) -> None:
        """Stop the broker. Otherwise its tasks raise errors when they are garbage collected."""
        self._loop.cancel_all()

    def send(self, chunks: Sequence[bytes]) -> MemoryTransport:
        """Connect, send the chunks, wait, and disconnect; return the client's transport.

        Fails if the broker logged an internal error, or still holds any of the client's resources.
        """
        errors = _ErrorCollector()
        logger = logging.getLogger("tidings.kafka")
        logger.addHandler(errors)
        try:
            return self._loop.run_until_complete(self._run_client(chunks))
        finally:
            logger.removeHandler(errors)
            for record in errors.records:
                raise AssertionError(record.getMessage()) from (
                    record.exc_info[1] if record.exc_info else None
                )

    async def _run_client(self, chunks: Sequence[bytes]) -> MemoryTransport:
        connection = Connection(self._broker, self._tasks, self._connections)
        transport = MemoryTransport(connection)
        connection.connection_made(transport)
        for chunk in chunks:
            connection.data_received(chunk)
            await asyncio.sleep(0)
        await asyncio.sleep(WAIT_TIMEOUT_S)
        transport.abort()
        await asyncio.sleep(0)
        if self._connections.active_requests():
            await asyncio.sleep(DISCONNECTED_TIMEOUT_S + 2 * SWEEP_INTERVAL_S)
        free_bytes = self._connections.answer_bytes_max * 4
        assert free_bytes == self._broker.settings.memory_bytes_max, "the connection leaked memory"
        return transport
