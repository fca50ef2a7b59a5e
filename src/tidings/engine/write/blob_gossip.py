"""Passes new blobs to other nodes, so that they need not read each batch from the blob store.

Traffic between zones costs money, and reads from the blob store do not. So a blob that *stays in
its zone* is only announced to the other zones. In each, one node reads it for all who ask.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from tidings.crc import crc32c
from tidings.engine.read.blob_cache import BlobCache
from tidings.engine.settings import Settings
from tidings.ports import Peers

WANTED_MAX: Final = 64
"""The maximum number of waiting requests for blobs. Nodes with further ones read the blob store."""

READS_MAX: Final = 8
"""The maximum number of such requests that are served at once."""

ZONE_WAIT_S: Final = 0.5
"""How long a node waits for a copy from its zone before it reads the blob itself."""


class Blob(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A copy of a stored blob, which an entry may soon refer to."""

    name: str
    data: bytes


class Announce(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Describes a blob that the sender has stored, in place of a copy."""

    name: str
    size_bytes: int
    checksum: int


class Want(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Asks a node of the same zone for a copy of an announced blob."""

    name: str


BlobMessage = Blob | Announce | Want

_encode = msgspec.msgpack.Encoder().encode


class BlobGossip:
    """Sends, announces and receives blobs."""

    def __init__(self, peers: Peers, cache: BlobCache, settings: Settings) -> None:
        self._peers = peers
        self._cache = cache
        self._settings = settings
        self.zone: Sequence[str] | None = None
        """The nodes in this node's zone, in the same order on each of them; None for all nodes."""
        self._wanted: asyncio.Queue[tuple[str, str]] = asyncio.Queue(WANTED_MAX)
        self._awaited: dict[str, asyncio.Future[bytes]] = {}
        cache.from_zone = self._from_zone

    def spread(self, name: str, data: bytes, *, stays_in_zone: bool) -> None:
        """Cache a newly stored blob, and send or announce it to all peers."""
        self._cache.hold(name, data)
        peers = [peer for peer in self._peers.node_ids if peer != self._peers.node_id]
        if not (peers and self._settings.gossip):
            return
        receivers = peers if len(data) <= self._settings.gossip_blob_bytes_max else []
        if stays_in_zone:
            receivers = [peer for peer in receivers if peer in self._zone()]
            others = [peer for peer in peers if peer not in receivers]
            self._send(others, Announce(name, len(data), crc32c(data)))
        self._send(receivers, Blob(name, data))

    def handle(self, source: str, message: BlobMessage) -> None:
        """Handle a message from a peer."""
        match message:
            case Blob(name, data):
                self._cache.hold(name, data)
                if (copy := self._awaited.get(name)) is not None and not copy.done():
                    copy.set_result(data)
            case Announce(name, size_bytes, checksum):
                self._cache.announce(name, size_bytes, checksum)
            case Want(name):
                with suppress(asyncio.QueueFull):
                    self._wanted.put_nowait((source, name))

    async def run(self) -> None:
        """Read blobs for the nodes that ask, until cancelled."""
        room = asyncio.Semaphore(READS_MAX)
        async with asyncio.TaskGroup() as tasks:
            while True:
                source, name = await self._wanted.get()
                await room.acquire()
                reply = tasks.create_task(self._reply(source, name))
                reply.add_done_callback(lambda _: room.release())

    async def _reply(self, source: str, name: str) -> None:
        # Without a reply, the other node reads the blob itself, and reports any error.
        if (data := await self._cache.load_fresh(name)) is not None:
            self._send([source], Blob(name, data))

    async def _from_zone(self, name: str, size_bytes: int) -> bytes | None:
        """Ask the zone's reader of a blob, unless that is this node or the blob is too large."""
        zone = self._zone()
        if not zone or size_bytes > self._settings.gossip_blob_bytes_max:
            return None
        reader = zone[crc32c(name.encode()) % len(zone)]
        if reader == self._peers.node_id or name in self._awaited:
            return None
        self._awaited[name] = asyncio.get_running_loop().create_future()
        self._send([reader], Want(name))
        try:
            async with asyncio.timeout(ZONE_WAIT_S):
                return await self._awaited[name]
        except TimeoutError:
            return None
        finally:
            del self._awaited[name]

    def _zone(self) -> Sequence[str]:
        return self._peers.node_ids if self.zone is None else self.zone

    def _send(self, receivers: Sequence[str], message: BlobMessage) -> None:
        if receivers:
            data = _encode(message)
            for receiver in receivers:
                self._peers.send(receiver, data)
