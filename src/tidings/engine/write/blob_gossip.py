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
from tidings.engine.read.fresh_blobs import FreshBlobs
from tidings.engine.settings import Settings
from tidings.errors import TidingsError
from tidings.ports import Peers

WANTED_MAX: Final = 64
"""The maximum number of waiting requests for blobs. Nodes with further ones read the blob store."""

READS_MAX: Final = 8
"""The maximum number of such requests that are served at once."""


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

    def __init__(self, peers: Peers, fresh: FreshBlobs, settings: Settings) -> None:
        self._peers = peers
        self._fresh = fresh
        self._settings = settings
        self.zone: Sequence[str] | None = None
        """The nodes in this node's zone, in the same order on each of them; None for all nodes."""
        self._wanted: asyncio.Queue[tuple[str, str]] = asyncio.Queue(WANTED_MAX)
        fresh.ask_zone = self._ask_zone

    def spread(self, name: str, data: bytes, *, stays_in_zone: bool) -> None:
        """Cache a newly stored blob, and send or announce it to all peers."""
        self._fresh.hold(name, data)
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
                self._fresh.hold(name, data)
            case Announce(name, size_bytes, checksum):
                self._fresh.announce(name, size_bytes, checksum)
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
        with suppress(TidingsError):
            if (data := await self._fresh.load(name, may_ask=False)) is not None:
                self._send([source], Blob(name, data))

    def _ask_zone(self, name: str, size_bytes: int) -> bool:
        """Ask the zone's reader of a blob, unless that is this node or the blob is too large."""
        zone = self._zone()
        if not zone or size_bytes > self._settings.gossip_blob_bytes_max:
            return False
        reader = zone[crc32c(name.encode()) % len(zone)]
        if reader == self._peers.node_id:
            return False
        self._send([reader], Want(name))
        return True

    def _zone(self) -> Sequence[str]:
        return self._peers.node_ids if self.zone is None else self.zone

    def _send(self, receivers: Sequence[str], message: BlobMessage) -> None:
        if receivers:
            data = _encode(message)
            for receiver in receivers:
                self._peers.send(receiver, data)
