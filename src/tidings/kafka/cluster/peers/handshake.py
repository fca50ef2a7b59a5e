"""The handshake in which two nodes prove to each other that they know the cluster secret.

The node that connects is the *dialer*, the other one the *acceptor*. They exchange four frames,
each with a 4-byte big-endian length prefix that does not count itself:

    dialer    → hello     MessagePack array: version, cluster, node id, nonce (32 random bytes),
                          SHA-256 of its certificate (empty if it has none), incarnation
    acceptor  → hello     its own
    dialer    → proof     HMAC-SHA-256(secret, "tidings dialer proof" + both frames of hello)
    acceptor  → proof     HMAC-SHA-256(secret, "tidings acceptor proof" + both frames of hello)

The dialer proves first, so that an unauthenticated client gets no proof to test guesses against.
Each side chooses a nonce, so proofs cannot be replayed, and each proof names its role, so it cannot
be reflected. The hello names the cluster, because nodes fold each other's entries: if another
cluster took over an address, its nodes must be refused, even with the same secret.

Afterwards each direction has its own key (`Keys`), and `channel.py` takes over. Two nodes with
certificates use TLS from here on (`encryption.py`). A node with a certificate rejects peers that
have none, because its messages must not be readable on the network.
"""

import hmac
import struct
from asyncio import IncompleteReadError, StreamReader, StreamWriter
from dataclasses import dataclass
from enum import StrEnum
from random import Random

import msgspec

from tidings.kafka.cluster.peers.settings import HANDSHAKE_FRAME_BYTES_MAX, NODE_ID_CHARACTERS_MAX

VERSION = 1
"""The protocol version. Nodes with different versions reject each other, and fall back to reading
from the stores."""

NONCE_BYTES = 32

_SIZE = struct.Struct(">I")


class PeerRejected(Exception):
    """The peer violates the protocol or belongs to another cluster; the message has the reason."""


class Probed(Exception):
    """The client closed the connection without sending anything, as health checks do."""


class Role(StrEnum):
    """A node's side of a connection: dialer or acceptor."""

    DIALER = "dialer"
    ACCEPTOR = "acceptor"


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """The first frame that each side sends. Later versions may append fields."""

    version: int
    cluster: str
    node_id: str
    nonce: bytes
    certificate: bytes = b""
    """The fingerprint of the sender's TLS certificate; empty if it has none."""
    incarnation: str = ""
    """Identifies this run of the sender's process."""


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """The identity of a node."""

    cluster: str
    """The cluster name. Only nodes of the same cluster may connect to each other."""

    node_id: str

    secret: bytes

    certificate: bytes = b""
    """See `Hello`."""

    incarnation: str = ""
    """See `Hello`."""


@dataclass(frozen=True, slots=True)
class Keys:
    """The keys that authenticate the frames of one connection."""

    outgoing: bytes
    incoming: bytes
    certificate: bytes = b""
    """The fingerprint of the peer's TLS certificate; empty if the connection is not encrypted."""
    incarnation: str = ""
    """The peer's incarnation; see `Hello`."""


async def dial(
    reader: StreamReader, writer: StreamWriter, identity: NodeIdentity, target: str, rng: Random
) -> Keys:
    """Perform the handshake as the dialer, with the node `target`.

    `rng` must be cryptographically secure, like `random.SystemRandom`.

    Raises:
        Refused: The peer is a different node, or not a node at all.
        EOFError: The peer closed the connection, which is how a node rejects this one.
        OSError: The connection broke.
    """
    own = _hello_frame(identity, rng)
    _write(writer, own)
    peer_hello = await _read_frame(reader)
    hello = _check_hello(peer_hello, identity)
    if hello.node_id != target:
        raise PeerRejected(f"reached {hello.node_id} instead of {target}")
    transcript = own + peer_hello
    _write(writer, _frame(_proof(identity.secret, Role.DIALER, transcript)))
    await _check_proof(reader, identity.secret, Role.ACCEPTOR, transcript)
    return _keys(identity.secret, Role.DIALER, transcript, hello)


async def accept(
    reader: StreamReader, writer: StreamWriter, identity: NodeIdentity, rng: Random
) -> tuple[str, Keys]:
    """Perform the handshake as the acceptor, and return the peer's node id and the keys.

    Raises:
        Probed: The peer sent nothing.
        Refused: The peer is not a node of this cluster, or this node should have dialed it.
        EOFError: The peer closed the connection.
        OSError: The connection broke.
    """
    try:
        peer_hello = await _read_frame(reader)
    except IncompleteReadError as error:
        if error.partial:
            raise
        raise Probed from None
    except ConnectionResetError:
        # This is how a load balancer's health check ends.
        raise Probed from None
    hello = _check_hello(peer_hello, identity)
    if not dials(hello.node_id, identity.node_id):
        raise PeerRejected(f"{identity.node_id} does not expect a connection from {hello.node_id}")
    own = _hello_frame(identity, rng)
    _write(writer, own)
    transcript = peer_hello + own
    await _check_proof(reader, identity.secret, Role.DIALER, transcript)
    _write(writer, _frame(_proof(identity.secret, Role.ACCEPTOR, transcript)))
    keys = _keys(identity.secret, Role.ACCEPTOR, transcript, hello)
    return hello.node_id, keys


def dials(one: str, other: str) -> bool:
    """Return whether `one` dials `other`. The node with the smaller name is the dialer."""
    return one < other


def _hello_frame(identity: NodeIdentity, rng: Random) -> bytes:
    nonce = rng.randbytes(NONCE_BYTES)
    hello = Hello(
        VERSION,
        identity.cluster,
        identity.node_id,
        nonce,
        identity.certificate,
        identity.incarnation,
    )
    return _frame(msgspec.msgpack.encode(hello))


def _frame(body: bytes) -> bytes:
    return _SIZE.pack(len(body)) + body


def refuse_closed(writer: StreamWriter) -> None:
    """Check that the connection is still writable.

    After a close, asyncio's transports ignore writes and uvloop's raise RuntimeError, even before
    the program is notified that the connection has ended.

    Raises:
        OSError: The connection is closed.
    """
    if writer.is_closing():
        raise ConnectionResetError("the connection is closed")


def _write(writer: StreamWriter, frame: bytes) -> None:
    refuse_closed(writer)
    writer.write(frame)


async def _read_frame(reader: StreamReader) -> bytes:
    """Read a frame, including its length prefix."""
    head = await reader.readexactly(_SIZE.size)
    (size_bytes,) = _SIZE.unpack(head)
    if size_bytes > HANDSHAKE_FRAME_BYTES_MAX:
        raise PeerRejected("the peer is not a Tidings node: it speaks another protocol")
    return head + await reader.readexactly(size_bytes)


def _check_hello(frame: bytes, identity: NodeIdentity) -> Hello:
    try:
        hello = msgspec.msgpack.decode(frame[_SIZE.size :], type=Hello)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise PeerRejected("the peer is not a Tidings node: it sent no hello message") from error
    if hello.version != VERSION:
        raise PeerRejected(
            f"the peer uses protocol version {hello.version}, but this node uses {VERSION}"
        )
    if hello.cluster != identity.cluster:
        raise PeerRejected("the peer belongs to another cluster")
    if len(hello.nonce) != NONCE_BYTES or not 0 < len(hello.node_id) <= NODE_ID_CHARACTERS_MAX:
        raise PeerRejected("the peer's hello message is invalid")
    if bool(hello.certificate) != bool(identity.certificate):
        raise PeerRejected(
            "this node uses TLS, but the peer has no certificate"
            if identity.certificate
            else "the peer uses TLS, but this node has no certificate"
        )
    return hello


async def _check_proof(reader: StreamReader, secret: bytes, role: Role, transcript: bytes) -> None:
    frame = await _read_frame(reader)
    if not hmac.compare_digest(frame[_SIZE.size :], _proof(secret, role, transcript)):
        raise PeerRejected("the peer does not know the cluster secret")


def _proof(secret: bytes, role: Role, transcript: bytes) -> bytes:
    return hmac.digest(secret, f"tidings {role} proof".encode() + transcript, "sha256")


def _keys(secret: bytes, role: Role, transcript: bytes, peer: Hello) -> Keys:
    def key(sender: Role) -> bytes:
        return hmac.digest(secret, f"tidings {sender} key".encode() + transcript, "sha256")

    other = Role.ACCEPTOR if role is Role.DIALER else Role.DIALER
    return Keys(key(role), key(other), peer.certificate, peer.incarnation)
