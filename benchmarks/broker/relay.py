"""A loopback TCP relay that delays responses to simulate network latency."""

import asyncio
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

HOST = "127.0.0.1"
READY = "relaying"
READ_BYTES = 256 * 1024


@contextmanager
def delayed(address: str, round_trip_s: float) -> Iterator[str]:
    """Run a relay to a loopback address in a child process; yield the relay's address."""
    # Imported here, because the relay's process cannot import the tests.
    from tests.support.servers.databases import Server  # noqa: PLC0415
    from tests.support.servers.ports import free_port  # noqa: PLC0415

    port, target_port = free_port(), address.rpartition(":")[2]
    command = [sys.executable, __file__, str(port), target_port, str(round_trip_s)]
    with tempfile.TemporaryFile() as output:
        relay = Server(command, f"{HOST}:{port}", ready=READY, output=output)
        try:
            relay.start()
            yield relay.address
        finally:
            relay.kill()


async def _forward(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay_s: float
) -> None:
    loop = asyncio.get_running_loop()
    with closing(writer), suppress(ConnectionError):
        while data := await reader.read(READ_BYTES):
            loop.call_later(delay_s, writer.write, data)
        await asyncio.sleep(delay_s)


async def _serve(port: int, target_port: int, round_trip_s: float) -> None:
    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        target_reader, target_writer = await asyncio.open_connection(HOST, target_port)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(_forward(reader, target_writer, 0))
            tasks.create_task(_forward(target_reader, writer, round_trip_s))

    server = await asyncio.start_server(relay, HOST, port)
    print(READY, flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])))
