"""Heartbeats that go directly to the other brokers, while the stored heartbeat is late.

All stored heartbeats compete for one cell, which changes at most once per round trip. On a slow
store, a healthy broker can therefore lose that race for longer than a session. Such a broker tells
its peers whenever the store has responded to it. A peer that lists the broker begins a new session,
and confirms that. The sender counts the session from the time at which it sent the heartbeat, so
its own estimate never ends later than the peer's session.

A broker that has lost the store cannot read that the others have dropped it. So they tell it, in a
heartbeat that names it.

A broker that has lost the blob store asks the others whether they have it; see `blob_probe`.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence

import msgspec

from tidings.deployment.registrations import Registration

logger = logging.getLogger(__name__)

PREFIX = b"\xc1"
"""The first byte of these messages. MessagePack, in which gossip is encoded, never uses it."""


class _Heartbeat(msgspec.Struct, frozen=True, array_like=True, tag=0):
    sender: str
    """The incarnation of the sender."""
    sent_at: float
    """The sender's loop time."""
    is_late: bool
    """Whether the sender asks for its turn at the cell."""
    dropped: tuple[str, int] | None = None
    """The receiver's incarnation and its last stored beat, if the sender has dropped it."""


class _Confirmation(msgspec.Struct, frozen=True, array_like=True, tag=1):
    sender: str
    heartbeat: _Heartbeat


class _BlobQuestion(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Asks a broker whether it can use the blob store."""

    sender: str
    sent_at: float


class _BlobReport(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Says that a put and a get have succeeded, which began after the question had arrived."""

    sender: str
    question: _BlobQuestion


_Message = _Heartbeat | _Confirmation | _BlobQuestion | _BlobReport

_decode = msgspec.msgpack.Decoder(_Message).decode


class _Peer(msgspec.Struct):
    """The loop times of the latest messages of one broker."""

    registration: Registration
    confirmed_at: float = -math.inf
    asked_at: float = -math.inf
    had_blobs_at: float = -math.inf
    """When this broker sent the latest question that the peer has answered."""
    question: _BlobQuestion | None = None
    """The peer's question, until a test of the blob store begins."""


class PeerHeartbeats:
    """One broker's side of the exchange."""

    def __init__(
        self,
        incarnation: str,
        send: Callable[[int, bytes], None],
        on_heartbeat: Callable[[Registration], bool],
        on_dropped: Callable[[Registration, int], None],
    ) -> None:
        """`on_heartbeat` renews a peer's session, and returns whether the peer is listed.

        `on_dropped` gets a peer that has dropped this broker, and the last beat that it has seen.
        """
        self._incarnation = incarnation
        self._send = send
        self._on_heartbeat = on_heartbeat
        self._on_dropped = on_dropped
        self._now = asyncio.get_running_loop().time
        # By incarnation, because a queued message may reach the next run of a broker.
        self._peers: dict[str, _Peer] = {}
        self._has_questions = asyncio.Event()

    def set_peers(self, brokers: Sequence[Registration]) -> None:
        """Name the live brokers. Messages of all others are ignored."""
        self._peers = {
            broker.incarnation: self._peers.get(broker.incarnation) or _Peer(broker)
            for broker in brokers
            if broker.incarnation != self._incarnation
        }

    def send(self, *, is_late: bool) -> None:
        """Send a heartbeat to all peers."""
        message = _encode(_Heartbeat(self._incarnation, self._now(), is_late))
        for peer in self._peers.values():
            self._send(peer.registration.node_id, message)

    def tell_dropped(self, broker: Registration) -> None:
        """Tell a broker that it is not listed, and that this broker has the store."""
        dropped = broker.incarnation, broker.beat
        message = _Heartbeat(self._incarnation, self._now(), is_late=False, dropped=dropped)
        self._send(broker.node_id, _encode(message))

    def handle(self, data: bytes) -> None:
        """Handle a message that begins with `PREFIX`. Invalid messages are logged and dropped."""
        try:
            message = _decode(data[len(PREFIX) :])
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            logger.warning("dropped an invalid heartbeat of another broker: %s", error)
            return
        if (peer := self._peers.get(message.sender)) is None:
            return
        match message:
            case _Heartbeat():
                self._handle_heartbeat(peer, message)
            case _Confirmation(_, heartbeat) if heartbeat.sender == self._incarnation:
                peer.confirmed_at = heartbeat.sent_at
            case _BlobQuestion():
                peer.question = message
                self._has_questions.set()
            case _BlobReport(_, question) if question.sender == self._incarnation:
                peer.had_blobs_at = question.sent_at
            case _:
                pass  # A reply to a former run of this broker.

    def _handle_heartbeat(self, peer: _Peer, message: _Heartbeat) -> None:
        if message.dropped is not None:
            incarnation, beat = message.dropped
            if incarnation == self._incarnation:
                self._on_dropped(peer.registration, beat)
            return
        if message.is_late:
            peer.asked_at = self._now()
        if self._on_heartbeat(peer.registration):
            self._send(
                peer.registration.node_id, _encode(_Confirmation(self._incarnation, message))
            )

    def confirmed_at(self, incarnation: str) -> float:
        """Return when the latest heartbeat that a peer has confirmed was sent."""
        peer = self._peers.get(incarnation)
        return -math.inf if peer is None else peer.confirmed_at

    def asked_at(self, incarnation: str) -> float:
        """Return when a peer last asked for its turn at the cell."""
        peer = self._peers.get(incarnation)
        return -math.inf if peer is None else peer.asked_at

    # The blob store -----------------------------------------------------------------------------

    def ask_about_blobs(self) -> None:
        """Ask all peers to test the blob store."""
        message = _encode(_BlobQuestion(self._incarnation, self._now()))
        for peer in self._peers.values():
            self._send(peer.registration.node_id, message)

    def blob_witness(self, since_s: float) -> str | None:
        """Return the incarnation of the last peer to have used the blob store since a time."""
        times = {name: peer.had_blobs_at for name, peer in self._peers.items()}
        latest = max(times, key=times.__getitem__, default=None)
        return latest if latest and times[latest] >= since_s else None

    async def answer_about_blobs(self, can_use_blobs: Callable[[], Awaitable[bool]]) -> None:
        """Answer the peers' questions until cancelled, with one test at a time."""
        while True:
            await self._has_questions.wait()
            self._has_questions.clear()
            asking = [(peer, peer.question) for peer in self._peers.values() if peer.question]
            for peer, _ in asking:
                peer.question = None
            if await can_use_blobs():
                for peer, question in asking:
                    report = _BlobReport(self._incarnation, question)
                    self._send(peer.registration.node_id, _encode(report))


def _encode(message: _Message) -> bytes:
    return PREFIX + msgspec.msgpack.encode(message)
