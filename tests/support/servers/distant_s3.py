"""A relay that makes a local S3 server behave like a remote one, with latency and failures.

    python -m tests.support.servers.distant_s3 HOST:PORT TARGET_HOST:TARGET_PORT CONDITIONS_FILE

It needs only the standard library, so that it starts quickly.
"""

import asyncio
import json
import re
import sys
from pathlib import Path
from random import Random

from tests.support.servers.relay import CHUNK_BYTES, Connection, Relay

_CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)

_SLOW_DOWN = b"<Error><Code>SlowDown</Code></Error>"
_REFUSAL = b"HTTP/1.1 503 Slow Down\r\nContent-Length: %d\r\n\r\n" % len(_SLOW_DOWN)


def set_conditions(
    path: Path,
    *,
    latency_s: float = 0.0,
    hanging_share: float = 0.0,
    refused_share: float = 0.0,
    hanging_method: str = "PUT",
) -> None:
    """Set the latency of every request, and the fractions that hang or get 503 Slow Down.

    With an empty `hanging_method`, requests of all methods may hang.
    """
    draft = path.with_suffix(".new")
    conditions = {
        "latency_s": latency_s,
        "hanging_share": hanging_share,
        "refused_share": refused_share,
        "hanging_method": hanging_method,
    }
    draft.write_text(json.dumps(conditions))
    draft.replace(path)


def requests_of(path: Path) -> list[list[str]]:
    """Return the outcome ("passed", "refused" or "hung"), method and target of each request."""
    return [line.split() for line in path.with_suffix(".log").read_text().splitlines()]


class DistantS3(Relay):
    """Forwards HTTP/1.1 requests unchanged, so that their signatures stay valid."""

    def __init__(self, target: str, conditions: Path) -> None:
        super().__init__(target)
        self._conditions = conditions
        self._rng = Random(0)
        self._log = conditions.with_suffix(".log").open("ab", buffering=0)

    async def carry_requests(self, connection: Connection) -> None:
        while True:
            await self._forward(connection.requests, connection.server, connection.client)

    async def _forward(
        self,
        reader: asyncio.StreamReader,
        server: asyncio.StreamWriter,
        client: asyncio.StreamWriter,
    ) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        method, target, _ = head.split(b" ", 2)
        length = _CONTENT_LENGTH.search(head)
        body_bytes = int(length[1]) if length else 0
        conditions = json.loads(self._conditions.read_text())
        may_hang = conditions["hanging_method"] in ("", method.decode())
        if may_hang and self._rng.random() < conditions["hanging_share"]:
            self._log.write(b"hung %s %s\n" % (method, target))
            await reader.read()
            raise EOFError
        await asyncio.sleep(conditions["latency_s"])
        if self._rng.random() < conditions["refused_share"]:
            self._log.write(b"refused %s %s\n" % (method, target))
            await reader.readexactly(body_bytes)
            client.write(_REFUSAL if method == b"HEAD" else _REFUSAL + _SLOW_DOWN)
            return
        self._log.write(b"passed %s %s\n" % (method, target))
        server.write(head)
        await _copy(reader, server, body_bytes)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
    while size:
        if not (data := await reader.read(min(size, CHUNK_BYTES))):
            raise EOFError
        size -= len(data)
        writer.write(data)
        await writer.drain()


if __name__ == "__main__":
    asyncio.run(DistantS3(sys.argv[2], Path(sys.argv[3])).serve_forever(sys.argv[1]))
