"""`Peers` over TCP: one connection for each pair of nodes.

The node with the smaller name connects (`handshake.dials`), so that there is only one connection.
If a node connects again, the new connection replaces the old one, which may belong to a process
that died.

Correctness does not depend on delivery: if a message is lost, nodes read the data from the stores.
"""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Container, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from random import Random

from tidings.errors import InvalidRequest
from tidings.kafka.cluster.peers.channel import Channel
from tidings.kafka.cluster.peers.encryption import Encryption, encrypt
from tidings.kafka.cluster.peers.handshake import (
    Keys,
    NodeIdentity,
    PeerRejected,
    Probed,
    Role,
    accept,
    dial,
    dials,
)
from tidings.kafka.cluster.peers.link import Link
from tidings.kafka.cluster.peers.outbox import Outbox
from tidings.kafka.cluster.peers.settings import (
    HANDSHAKES_MAX,
    NODE_ID_CHARACTERS_MAX,
    SECRET_BYTES_MIN,
    PeerAddress,
    PeerSettings,
)
from tidings.ports import MESSAGE_BYTES_MAX, Peers
from tidings.system.backoff import Backoff

logger = logging.getLogger(__name__)

Receive = Callable[[str, bytes], None]
"""A callback that receives a sender's name and its message. It must not raise."""

_BROKEN = (PeerRejected, EOFError, OSError)
"""Errors that end a connection; a timeout is an OSError."""

_PROBE_PAUSES = (0, 1, 4, 16)
"""The pause before each probe, in multiples of `retry_min_s`. On a busy host an exit takes long."""

_NO_ADDRESS = (ValueError, OverflowError)
"""Additional connection errors, caused by an invalid host name or port."""


class TcpPeers:
    """A node's TCP connections to its peers."""

    def __init__(
        self,
        node_id: str,
        *,
        cluster: str,
        secret: Callable[[], bytes],
        rng: Random,
        settings: PeerSettings | None = None,
        encryption: Callable[[], Encryption] | None = None,
        incarnation: str = "",
    ) -> None:
        """Create the node. It has no peers until `tell` is called.

        Args:
            node_id: The node's unique name.
            cluster: The name of the cluster; not secret.
            secret: Returns the current secret of the cluster.
            rng: A cryptographically secure generator, such as `random.SystemRandom`.
            settings: Intervals.
            encryption: Returns the current TLS certificate. None disables TLS.
            incarnation: Identifies this run of the process to the peers.

        Raises:
            InvalidRequest: The secret is too short, or the name too long or empty.
        """
        if len(secret()) < SECRET_BYTES_MIN:
            raise InvalidRequest(
                f"The cluster secret has {len(secret())} bytes; use at least {SECRET_BYTES_MIN} "
                "random bytes: openssl rand -hex 32."
            )
        if not 0 < len(node_id) <= NODE_ID_CHARACTERS_MAX:
            raise InvalidRequest(f"A node id must have 1 to {NODE_ID_CHARACTERS_MAX} characters.")
        self.node_id = node_id
        # The list object never changes; only its contents do.
        self.node_ids = [node_id]
        self._identity = NodeIdentity(cluster, node_id, secret(), incarnation=incarnation)
        self._secret = secret
        self._rng = rng
        self._encryption = encryption
        self._settings = settings or PeerSettings()
        self._addresses: dict[str, PeerAddress] = {}
        self._outsiders: Container[str] = ()
        # Waiting messages for each known or connected node.
        self._outboxes: dict[str, Outbox] = {}
        # Open connections.
        self._links: dict[str, Link] = {}
        # Incoming connections before their handshake, the oldest first.
        self._guests: dict[asyncio.StreamWriter, None] = {}
        # The tasks that maintain outgoing connections.
        self._dialers: dict[str, asyncio.Task[None]] = {}
        # The nodes in other zones, and the size of all messages that were queued for them.
        self.distant: Container[str] = ()
        self.distant_bytes = 0
        self.refused = 0  # the number of rejected incoming connections
        # Called once per broken connection, if the peer's port is closed too.
        self.end_observers: list[Callable[[str], None]] = []
        # Decides, by name and incarnation, whether a node that knows the secret may connect.
        self.is_peer: Callable[[str, str], Awaitable[bool]] | None = None
        # The loop time from which a rejected connection may be logged again.
        self._next_warning_at = 0.0
        self._tasks: asyncio.TaskGroup | None = None
        self._receive: Receive = _lose
        self._is_closed = False

    def tell(
        self,
        addresses: Mapping[str, PeerAddress],
        outsiders: Mapping[str, PeerAddress] | None = None,
    ) -> None:
        """Set all nodes and their addresses; may be called at any time, also before `run`.

        Nodes that are omitted are dropped. Including this node is optional. If a node's address has
        changed, its open connection is kept until it breaks.

        `outsiders` stay connected, but are not in `node_ids`. Only `notify` reaches them.
        """
        former, known = self._addresses, {**(outsiders or {}), **addresses}
        self._addresses = {name: known[name] for name in sorted(known) if name != self.node_id}
        self._outsiders = known.keys() - addresses.keys()
        self.node_ids[:] = sorted({self.node_id, *addresses})
        for name in former:
            if name not in self._addresses:
                self._forget(name)
        for name in self._addresses:
            self._outboxes.setdefault(name, Outbox())
        self._dial_all()

    def connected(self) -> list[str]:
        """Return the currently connected nodes."""
        return sorted(self._links)

    def dropped(self, node_id: str) -> int:
        """Return the number of messages dropped from a known node's outbox."""
        outbox = self._outboxes.get(node_id)
        return outbox.dropped if outbox is not None else 0

    @property
    def guests(self) -> int:
        """The number of incoming connections that have not completed the handshake."""
        return len(self._guests)

    def send(self, node_id: str, message: bytes) -> None:
        """See `Peers`. Oversized messages are dropped; a full queue drops its oldest message."""
        if node_id not in self._outsiders:
            self.notify(node_id, message)

    def notify(self, node_id: str, message: bytes) -> None:
        """Like `send`, but also to an outsider."""
        if node_id in self._addresses and len(message) <= MESSAGE_BYTES_MAX:
            self._outboxes[node_id].put(message)
            if node_id in self.distant:
                self.distant_bytes += len(message)

    async def run(self, listening: socket.socket, receive: Receive) -> None:
        """Connect to peers and serve them until cancelled, then close the listening socket.

        Connection errors never propagate to the caller.
        """
        self._receive = receive
        try:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                server = await asyncio.start_server(self._accepted, sock=listening)
                try:
                    self._dial_all()
                    await asyncio.get_running_loop().create_future()
                finally:
                    server.close()
                    # Reject a node that was accepted just before shutdown.
                    self._tasks = None
        finally:
            self.close()

    def close(self) -> None:
        """Close all connections immediately. No further messages are sent or received."""
        self._is_closed = True
        for link in self._links.values():
            link.close()
        for writer in self._guests:
            writer.transport.abort()

    def _forget(self, name: str) -> None:
        self._outboxes.pop(name, None)
        dialer = self._dialers.pop(name, None)
        if dialer is not None:
            dialer.cancel()
        link = self._links.get(name)
        if link is not None:
            link.close()

    def _dial_all(self) -> None:
        """Start a dialer task for each node that this node must dial."""
        if self._tasks is None or self._is_closed:
            return
        for name in self._addresses:
            if dials(self.node_id, name) and name not in self._dialers:
                self._dialers[name] = self._tasks.create_task(self._keep_up(name))

    async def _keep_up(self, name: str) -> None:
        """Maintain a connection to a node, reconnecting when it breaks."""
        loop = asyncio.get_running_loop()
        # With jitter, so that nodes do not all reconnect to a restarted one at once.
        backoff = Backoff(self._settings.retry_min_s, self._settings.retry_max_s, self._rng)
        while True:
            began = loop.time()
            await self._connect(name)
            if loop.time() - began > self._settings.retry_max_s:
                backoff.reset()
            await backoff.pause()

    async def _connect(self, name: str) -> None:
        """Connect to a node, and return when the connection ends."""
        address = self._addresses[name]
        try:
            async with asyncio.timeout(self._settings.handshake_s):
                reader, writer = await asyncio.open_connection(*address)
            with _aborting(writer):
                async with asyncio.timeout(self._settings.handshake_s):
                    own, identity = self._presented()
                    keys = await dial(reader, writer, identity, name, self._rng)
                    await self._encrypt(writer, Role.DIALER, own, keys)
                    await self._check_peer(name, keys)
                await self._exchange(name, Channel(reader, writer, keys))
        except (*_BROKEN, *_NO_ADDRESS) as error:
            level = logging.DEBUG if name in self._outsiders else logging.INFO
            logger.log(level, "no connection to %s at %s:%s: %s", name, *address, _reason(error))

    def _presented(self) -> tuple[Encryption | None, NodeIdentity]:
        """Return this node's identity for a new connection."""
        identity = replace(self._identity, secret=self._secret())
        if self._encryption is None:
            return None, identity
        own = self._encryption()
        return own, replace(identity, certificate=own.fingerprint)

    async def _encrypt(
        self, writer: asyncio.StreamWriter, role: Role, own: Encryption | None, keys: Keys
    ) -> None:
        if own is not None:
            await encrypt(writer, role, own, keys.certificate, self._settings.handshake_s)

    async def _check_peer(self, name: str, keys: Keys) -> None:
        if self.is_peer is not None and not await self.is_peer(name, keys.incarnation):
            raise PeerRejected(
                f"that {name} is not registered in this order store. Does it run on a clone or a "
                "restored backup?"
            )

    def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._tasks is None or self._is_closed:
            writer.transport.abort()
            return
        if len(self._guests) >= HANDSHAKES_MAX:
            # A real node finishes within milliseconds, and idle connections must not lock it out.
            oldest = next(iter(self._guests))
            del self._guests[oldest]
            oldest.transport.abort()
        self._guests[writer] = None
        self._tasks.create_task(self._serve_incoming(reader, writer))

    async def _serve_incoming(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Serve an incoming connection if the peer authenticates as a cluster node."""
        with _aborting(writer):
            try:
                async with asyncio.timeout(self._settings.handshake_s):
                    own, identity = self._presented()
                    name, keys = await accept(reader, writer, identity, self._rng)
                    await self._encrypt(writer, Role.ACCEPTOR, own, keys)
                    await self._check_peer(name, keys)
            except Probed:
                return
            except _BROKEN as error:
                self._log_rejection(writer, error)
                return
            finally:
                self._guests.pop(writer, None)
            await self._exchange(name, Channel(reader, writer, keys))

    async def _exchange(self, name: str, channel: Channel) -> None:
        """Send and receive messages until the connection ends.

        Messages from an unknown node are accepted, but none are sent to it.
        """
        if self._is_closed:
            return
        link = Link(channel, self._outboxes.setdefault(name, Outbox()), self._settings)
        former = self._links.pop(name, None)
        if former is not None:
            former.close()
        self._links[name] = link
        logger.info("connected with %s", name)
        try:
            await link.run(partial(self._deliver, name))
        except* _BROKEN as errors:
            logger.info("lost the connection with %s: %s", name, _reason(errors.exceptions[0]))
        finally:
            if self._links.get(name) is link:
                del self._links[name]
                if name not in self._addresses:
                    self._outboxes.pop(name, None)
        if self._tasks is not None and not self._is_closed and self._is_lost(name):
            self._tasks.create_task(self._probe(name, self._addresses[name]))

    def _is_lost(self, name: str) -> bool:
        """Whether a node is known but not connected."""
        return name in self._addresses and name not in self._links

    async def _probe(self, name: str, address: PeerAddress) -> None:
        """Probe whether a disconnected node is still listening, and notify observers if it is not.

        Only previously connected nodes are probed, because a firewall may refuse connections for a
        node that is alive.
        """
        for pause in _PROBE_PAUSES:
            # An exiting process may close its connections before its listening socket.
            await asyncio.sleep(pause * self._settings.retry_min_s)
            if not self._is_lost(name):
                return
            try:
                async with asyncio.timeout(self._settings.handshake_s):
                    _, writer = await asyncio.open_connection(*address)
                writer.transport.abort()
            except ConnectionRefusedError:
                # It may have restarted at another address meanwhile.
                if self._is_lost(name) and self._addresses[name] == address:
                    logger.info("%s has stopped: no process is listening at %s:%s", name, *address)
                    for observe in self.end_observers:
                        observe(name)
                return
            except ConnectionResetError:
                # The socket was closed with this connection in its backlog.
                continue
            except (OSError, *_NO_ADDRESS):
                return

    def _deliver(self, name: str, message: bytes) -> None:
        if not self._is_closed:
            self._receive(name, message)

    def _log_rejection(self, writer: asyncio.StreamWriter, error: Exception) -> None:
        """Count a rejected connection, and log it unless another was logged recently."""
        self.refused += 1
        now = asyncio.get_running_loop().time()
        if now >= self._next_warning_at:
            self._next_warning_at = now + self._settings.warning_interval_s
            peer = writer.get_extra_info("peername") or "a disconnected client"
            logger.warning("refused a connection from %s: %s", peer, _reason(error))


def _lose(_source: str, _message: bytes) -> None:
    """Discard a message. Used until a receiver is set."""


@contextmanager
def _aborting(writer: asyncio.StreamWriter) -> Iterator[None]:
    """Abort the connection on leaving the block."""
    try:
        yield
    finally:
        writer.transport.abort()


def _reason(error: Exception) -> str:
    match error:
        case TimeoutError():
            return "timed out"
        case EOFError():
            return "closed by the peer"
        case _:
            return str(error)


_peers: type[Peers] = TcpPeers
