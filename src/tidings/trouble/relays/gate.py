"""The gate of a database relay, which terminates TLS and checks every request.

Each engine has its own subclasses. A gate passes on only whole messages that it has checked, so
the way in which a client splits its writes makes no difference.
"""

import re
import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping
from typing import ClassVar, NoReturn

from tidings.trouble.relays.channel import CHUNK_BYTES, Channel
from tidings.trouble.relays.tls import Tls, relay_context

MESSAGE_BYTES_MAX = 1024 * 1024 * 1024
"""The largest message that the database servers accept."""

TLS_HANDSHAKE = b"\x16\x03"

_ENDS_READ_ONLY = re.compile(
    rb"(?i)\bwrite\b|(?<!show )(?<!@@)(?<!@@session\.)\b\w*_read_only"
    rb"|_read_only\W*=|\blo_(?!get)\w+\W*\("
)
"""Before version 16, PostgreSQL lets a read-only transaction change large objects."""

_SERVER_WIDE = re.compile(rb"(?i)\bget_lock\b|replication_slot|\bprepare transaction|\bxa start")


class Gate:
    """The rules for the connections of one relay, and what has happened on them."""

    def __init__(
        self, new_session: NewSession, host: str, tls: Tls, originals: Collection[str]
    ) -> None:
        """`originals` are the databases on the server that no client may use."""
        self.new_session = new_session
        self.host = host
        self.tls = tls
        self.originals = originals
        self.copies: Mapping[str, str] = {}
        """The name of this run's copy, for each of the `originals`."""
        self.writable: Collection[str] | None = None
        """The only databases that a service may write. None allows all but the `originals`."""
        self.used: set[str] = set()
        """The copies that a client has reached by their originals' names."""
        self.gap = ""
        """Describes the writes that a session could make without being stopped."""
        self.passes_tls = False
        """Whether connections with TLS are forwarded unread."""
        self.allows_reading = False
        """Whether a login to an SQL original becomes a read-only session, instead of failing."""
        self.restricts_login = True
        """Whether sessions continue under the search's own login, if the search has a login."""
        self.refused = ""
        """The original that a client has asked for, or another database that it may not write."""
        self.refused_change = ""
        """The first words of a service's statement that would have changed the whole server."""
        self.refused_slot = ""
        """The replication slot of another client that a statement could have changed."""
        self.missing_right = ""
        """The error for a harmless statement that the search's own login may not execute."""
        self.database_error = ""
        """The server's latest error."""
        self.is_server_full = False
        """Whether the server has refused a login because it has too many connections."""
        self.server_wide = ""
        """A feature that a client has used, and that all databases of the server share."""
        self.is_trusted = False
        self.is_distrusted = False
        """Whether any client has accepted, and any has rejected, the relay's certificate."""

    def forbids(self, database: str) -> bool:
        """Whether a service must not write to a database."""
        return self.writable is not None and database not in self.writable


class Session(ABC):
    """One connection through a gate."""

    protocol: ClassVar[str] = ""

    def __init__(self, gate: Gate, client: Channel, server: Channel) -> None:
        self._gate = gate
        self._client = client
        self._server = server
        # The database for whose sake the session is read-only.
        self._visited = ""
        self.server_sessions: set[bytes] = set()
        """The ids of the client's sessions that have had a transaction, and outlive connections."""

    @abstractmethod
    async def log_in(self, *, passes_tls: bool) -> bool:
        """Relay the login.

        Return False if the connection continues with TLS that the relay cannot read.
        """

    @abstractmethod
    async def _read_checked(self) -> bytes:
        """Read and return the client's next message, or refuse the message if it is forbidden."""

    @abstractmethod
    def note_response(self, data: bytes) -> bytes:
        """Look for errors in a chunk from the server; return the bytes to send to the client."""

    async def read(self) -> bytes:
        """Return the messages that the client has sent together; nothing if it sends no more."""
        data = bytearray()
        while (not data or self._client.has_more) and len(data) < CHUNK_BYTES:
            if not await self._client.peek(1):
                break
            data += await self._read_checked()
        if feature := _SERVER_WIDE.search(data):
            self._gate.server_wide = feature[0].decode()
        return bytes(data)

    async def _end_tls(self) -> None:
        """Terminate the client's TLS at the relay, and start TLS with the server.

        The server must already have agreed to use TLS.
        """
        try:
            await self._client.start_tls(relay_context())
            # Some clients verify the certificate only after the handshake.
            is_trusted = bool(await self._client.peek(1))
        except OSError:
            is_trusted = False
        if not is_trusted:
            self._gate.is_distrusted = True
            raise ConnectionAbortedError
        self._gate.is_trusted = True
        await self._encrypt_server()

    async def _encrypt_server(self) -> None:
        try:
            await self._server.start_tls(self._gate.tls.context, self._gate.host)
        except ssl.SSLError as error:
            self._gate.database_error = str(error)
            raise

    def _visit(self, original: str) -> None:
        """Note that the session uses an original database; refuse that unless reads are allowed.

        The caller must then make the session read-only.
        """
        if not self._gate.allows_reading:
            self._refuse(original)
        self._visited = original

    def _keep_read_only(self, statement: bytes) -> None:
        if self._visited and _ENDS_READ_ONLY.search(statement):
            self._refuse(self._visited)

    def _refuse(self, database: str) -> NoReturn:
        self._gate.refused = database
        raise ConnectionResetError


NewSession = Callable[[Gate, Channel, Channel], Session]


def bounded(size_bytes: int) -> int:
    """Return a message size unchanged, or abort the connection if no server would accept it."""
    if not 0 < size_bytes <= MESSAGE_BYTES_MAX:
        raise ConnectionAbortedError
    return size_bytes
