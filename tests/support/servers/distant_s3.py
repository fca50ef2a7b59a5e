"""A relay that makes a local S3 server behave like a remote one, with latency and hangs.

    python distant_s3.py HOST:PORT TARGET_HOST:TARGET_PORT CONDITIONS_FILE

It needs only the standard library, so that it starts quickly.
"""

import asyncio
import json
import re
import sys
from contextlib import suppress
from pathlib import Path
from random import Random

READY = "relaying"

_CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_CHUNK_BYTES = 1024 * 1024


def set_conditions(path: Path, *, latency_s: float = 0.0, hanging_share: float = 0.0) -> None:
    """Set the latency of every request, and the fraction of PUT requests that hang."""
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps({"latency_s": latency_s, "hanging_share": hanging_share}))
    draft.replace(path)


class Relay:
    """Forwards HTTP/1.1 requests unchanged, so that their signatures stay valid."""

    def __init__(self, target: str, conditions: Path) -> None:
        self._target = target.rsplit(":", 1)
        self._conditions = conditions
        self._rng = Random(0)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Relay one connection until either side closes it."""
        with suppress(OSError, EOFError, ExceptionGroup):
            responses, requests = await asyncio.open_connection(*self._target, limit=_CHUNK_BYTES)
            try:
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(_copy(responses, writer, sys.maxsize))
                    while True:
                        await self._forward(reader, requests)
            finally:
                requests.close()
        writer.close()

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        conditions = json.loads(self._conditions.read_text())
        if head.startswith(b"PUT") and self._rng.random() < conditions["hanging_share"]:
            await reader.read()
            raise EOFError
        await asyncio.sleep(conditions["latency_s"])
        writer.write(head)
        length = _CONTENT_LENGTH.search(head)
        await _copy(reader, writer, int(length[1]) if length else 0)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
    while size:
        if not (data := await reader.read(min(size, _CHUNK_BYTES))):
            raise EOFError
        size -= len(data)
        writer.write(data)
        await writer.drain()


async def _main(address: str, target: str, conditions: str) -> None:
    relay = Relay(target, Path(conditions))
    server = await asyncio.start_server(relay.serve, *address.rsplit(":", 1), limit=_CHUNK_BYTES)
    print(READY, flush=True)  # noqa: T201 -- its parent waits for this line
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_main(*sys.argv[1:]))
