"""Messages between nodes: new entries, new blobs, and submissions to publish.

Gossip is only an optimization. A node reads any missed entries from the order store. The node that
filled a slot sends its entry: immediately to the nodes whose submissions are in it or whose readers
wait for records, and to the others at intervals, together with later entries. Each message contains
the entries that the receiver may be missing, or only the newest ones if the others do not fit or
have left the cache. An entry that extends or ends a transaction goes to all nodes at once, because
they bind the producer's next batches to the one that they know (T8).
"""

import asyncio
import logging
from collections.abc import Callable
from itertools import chain
from operator import attrgetter

import msgspec

from tidings.core.entry import (
    AddToTransaction,
    Append,
    EndTransaction,
    Entry,
    Submission,
    decode_submission,
)
from tidings.core.state import Applied
from tidings.engine.journal import Journal
from tidings.engine.settings import Settings
from tidings.engine.watch import Watchers
from tidings.engine.write.blob_gossip import BlobGossip, BlobMessage
from tidings.engine.write.preference import Preference
from tidings.engine.write.publisher import Publisher
from tidings.errors import Corrupt
from tidings.ports import Anchor, Peers
from tidings.types import Slot, TopicPartition

logger = logging.getLogger(__name__)

WAITING_INTERVALS = 3
"""A node's request for immediate entries expires after this many times `gossip_waiting_s`."""


class Forward(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """Asks the receiver to publish a submission."""

    next_slot: Slot
    """The first slot that the sender has not folded."""
    submission: msgspec.Raw
    """The submission, encoded as in an entry so that the receiver need not re-encode it."""
    mark: bytes = b""
    """The mark of the sender's anchor, which is in the slot before `next_slot`, if it has one."""
    is_spread: bool = False
    """Whether the sender keeps sending the submission to all nodes while it is wanted."""


class Entries(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The entries of consecutive slots."""

    start: Slot
    entries: list[bytes]
    has_waiting_readers: bool = False
    """Whether the sender wants new records at once."""


class Ping(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A request that the receiver answers with a `Pong`."""


class Pong(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The response to a `Ping`."""

    next_slot: Slot
    """The first slot that the sender has not folded."""


class HandoverRequest(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Asks for a reply once the batches with these keys that linger now have an outcome."""

    number: int
    keys: list[tuple[TopicPartition, int | None]]


class HandoverReply(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """The reply to the `HandoverRequest` with this number."""

    number: int


HandoverMessage = HandoverRequest | HandoverReply

GossipMessage = Forward | Entries | Ping | Pong | BlobMessage | HandoverMessage

_operations_of = attrgetter("operations")
_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[GossipMessage] = msgspec.msgpack.Decoder(GossipMessage)


def incarnation_of(node_id: str, nonce: str) -> str:
    """Return a name that identifies one run of a node."""
    return f"{node_id}/{nonce}"


def node_of(incarnation: str) -> str:
    """Return the node id of an incarnation."""
    return incarnation.rpartition("/")[0]


class Gossip:
    """Sends messages to peers and handles incoming messages."""

    def __init__(
        self,
        incarnation: str,
        peers: Peers,
        journal: Journal,
        blobs: BlobGossip,
        *,
        preference: Preference,
        settings: Settings,
    ) -> None:
        self._incarnation = incarnation
        self._peers = peers
        self._journal = journal
        self._blobs = blobs
        self._preference = preference
        self._settings = settings
        self.on_handover: Callable[[str, HandoverMessage], None] = lambda _source, _message: None
        # For each lane, a function that returns whether its submission waits for the fold.
        self.lane_waits: list[Callable[[], bool]] = []
        # The first slot that each peer is not known to have. It never decreases.
        self._known: dict[str, Slot] = {}
        # The slot after the latest one that this node filled. Only entries below it are sent.
        self._filled_here = Slot(0)
        self._filled = asyncio.Event()
        # The peers with waiting readers, and the loop time at which that information expires.
        self._waiting_until_s: dict[str, float] = {}
        self._loop = asyncio.get_running_loop()

    @property
    def has_peers(self) -> bool:
        """Whether the cluster currently has other nodes."""
        return self._settings.gossip and len(self._peers.node_ids) > 1

    def _is_peer(self, name: str) -> bool:
        return name != self._peers.node_id and name in self._peers.node_ids

    def forward(self, name: str, submission: Submission, *, is_spread: bool = False) -> None:
        """Ask a node to publish a submission."""
        anchor, encoded = self._journal.anchor, msgspec.Raw(_encoder.encode(submission))
        mark = anchor.mark if anchor else b""
        message = Forward(self._journal.state.next_slot, encoded, mark, is_spread)
        self._peers.send(name, _encoder.encode(message))

    def spread(self, submission: Submission) -> None:
        """Ask every other node to publish a submission. The caller must keep repeating this."""
        for name in filter(self._is_peer, self._peers.node_ids):
            self.forward(name, submission, is_spread=True)

    def ping(self, name: str) -> None:
        """Send a `Ping` to a node."""
        self._peers.send(name, _encoder.encode(Ping()))

    def spread_blob(self, name: str, data: bytes, *, stays_in_zone: bool = False) -> None:
        """See `BlobGossip.spread`."""
        self._blobs.spread(name, data, stays_in_zone=stays_in_zone)

    def observe(self, slot: Slot, entry: Entry, _applied: list[Applied]) -> None:
        """Send a folded entry to peers if this node published it."""
        if entry.publisher != self._incarnation:
            return
        if not self.has_peers:
            # A node that joins may have restarted without its entries.
            self._known.clear()
            return
        self._filled_here = Slot(slot + 1)
        for submission in entry.submissions:
            self._send_entries(node_of(submission.origin))
        kinds = {*map(type, chain.from_iterable(map(_operations_of, entry.submissions)))}
        if AddToTransaction in kinds or EndTransaction in kinds:
            for name in self._peers.node_ids:
                self._send_entries(name)
        elif Append in kinds:
            for name in self._waiting_until_s:
                self._send_entries(name)
        self._filled.set()

    def handle(self, source: str, data: bytes, publisher: Publisher) -> None:
        """Handle a message from a peer. Invalid messages are logged and dropped."""
        try:
            message = _decoder.decode(data)
            match message:
                case Forward(next_slot, encoded, mark, is_spread):
                    submission = decode_submission(encoded)
                    self._note_known(source, next_slot)
                    anchor = Anchor(Slot(next_slot - 1), mark) if mark else None
                    publisher.offer(submission, encoded=encoded, anchor=anchor, is_spread=is_spread)
                case Entries(start, has_waiting_readers=True):
                    self._note_known(source, start)
                    self._note_waiting(source)
                case Entries(start, entries):
                    self._note_known(source, Slot(start + len(entries)))
                    self._journal.learn(start, entries)
                    if entries and start > self._journal.state.next_slot:
                        self._note_gap_before(start)
                case HandoverRequest() | HandoverReply():
                    self.on_handover(source, message)
                case Ping() if self._journal.reachability.is_cut_off:
                    # This node cannot publish, so others should not wait for it.
                    pass
                case Ping():
                    self._peers.send(source, _encoder.encode(Pong(self._journal.state.next_slot)))
                case Pong(next_slot):
                    self._note_known(source, next_slot)
                    self._preference.trust(source)
                case _:
                    self._blobs.handle(source, message)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, Corrupt) as error:
            logger.warning("dropped a message from %s: %s", source, error)

    def _note_gap_before(self, slot: Slot) -> None:
        """Read the missing entries at once if a submission waits: the peer may never send them."""
        self._journal.note_filled(slot, urgent=any(waits() for waits in self.lane_waits))

    def _note_known(self, name: str, next_slot: Slot) -> None:
        if self._is_peer(name):
            self._known[name] = max(self._known.get(name, Slot(0)), next_slot)

    def _note_waiting(self, name: str) -> None:
        if self._is_peer(name):
            duration_s = WAITING_INTERVALS * self._settings.gossip_waiting_s
            self._waiting_until_s[name] = self._loop.time() + duration_s

    async def announce_readers(self, watchers: Watchers) -> None:
        """Ask the peers for immediate entries while readers wait here, until cancelled."""
        while self._settings.gossip_waiting_s:
            await watchers.until_watched()
            if self.has_peers:
                message = Entries(self._journal.state.next_slot, [], has_waiting_readers=True)
                self._broadcast(message)
            await asyncio.sleep(self._settings.gossip_waiting_s)

    def _broadcast(self, message: GossipMessage) -> None:
        data = _encoder.encode(message)
        for name in self._peers.node_ids:
            if self._is_peer(name):
                self._peers.send(name, data)

    async def run(self) -> None:
        """Send new entries at intervals, until cancelled."""
        while True:
            await self._filled.wait()
            await asyncio.sleep(self._settings.gossip_interval_s)
            self._filled.clear()
            self._forget_those_who_left()
            for name in list(self._peers.node_ids):
                self._send_entries(name)

    def _forget_those_who_left(self) -> None:
        for name in [name for name in self._known if not self._is_peer(name)]:
            del self._known[name]
        now_s = self._loop.time()
        self._waiting_until_s = {
            name: until_s for name, until_s in self._waiting_until_s.items() if until_s > now_s
        }

    def _send_entries(self, name: str) -> None:
        """Send a peer the entries that it is missing, if they are still in memory."""
        known = self._known.get(name, Slot(0))
        if known >= self._filled_here or not self._is_peer(name):
            return
        batch: list[bytes] = []
        size = 0
        for slot in range(self._filled_here - 1, known - 1, -1):
            held = self._journal.entries.get(Slot(slot))
            if held is None or (batch and size + len(held[0]) > self._settings.gossip_bytes_max):
                break
            batch.append(held[0])
            size += len(held[0])
        self._known[name] = self._filled_here
        if batch:
            batch.reverse()
            start = Slot(self._filled_here - len(batch))
            self._peers.send(name, _encoder.encode(Entries(start, batch)))
