"""Confines the clients of a relay to the copies of their run on MySQL.

A client logs in with its own user. Before the client learns that the login has succeeded, the relay
changes the session's user to the search's own login. This works wherever the client gets its user
and password from. The server then refuses any write that the client may not make. The gate inspects
statements only where the grants of that login cannot protect a database. A service without that
login may send only the statements that `server_changes` lists.
"""

import asyncio
import re
from typing import NoReturn

from tidings.trouble.databases.engine import copies_named_in
from tidings.trouble.databases.mysql.catalog import Catalog
from tidings.trouble.databases.mysql.login import CACHING_SHA2, NATIVE, Login, Logins
from tidings.trouble.databases.mysql.server_changes import server_change
from tidings.trouble.databases.mysql.statements import created_databases, only_reads, reaches
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.deadlocks import mysql_packet
from tidings.trouble.relays.gate import Gate, Session, bounded
from tidings.trouble.relays.request_shapes import MYSQL_PREPARE, MYSQL_QUERY
from tidings.trouble.server_types import MYSQL

ERROR_BYTES_MAX = 1024

_WITH_DATABASE, _COMPRESS, _TLS, _PLUGINS, _ATTRIBUTES, _ZSTD = (
    1 << bit for bit in (3, 5, 11, 19, 20, 26)
)
_QUERY_ATTRIBUTES, _IN_TRANSACTION = 1 << 27, 1
_USE, _CHANGE_USER, _RESET = 0x02, 0x11, 0x1F
_OK, _SWITCH, _FAILED = b"\0", b"\xfe", b"\xff"
_IS_CACHED, _IS_UNCACHED, _ASK_FOR_KEY, _TWO_BYTES = b"\1\3", b"\1\4", b"\2", b"\xfc"
_CHARSET_OFFSET, _USER_OFFSET, _NONCE_BYTES = 12, 36, 20
_FULL_PACKET = b"\xff\xff\xff"

_SESSION_COMMANDS = (0x01, 0x04, 0x09, 0x0E, *range(0x17, 0x1D), _RESET, 0xFA)
"""QUIT, FIELD_LIST, STATISTICS, PING, SET_OPTION, and the commands for prepared statements."""

_USE_QUERY = re.compile(rb"(?i)\x03(?:\0\x01)?use `?([\w$]+)`?")

_ERROR = re.compile(rb"(..)\0.\xff(..)#[0-9A-Z]{5}", re.DOTALL)

_IS_WRITE = (1142, 1792)
"""The errors for a write under the restricted login, and in a read-only session."""

_TOO_MANY_CONNECTIONS = (1040, 1203, 1226)
"""The errors for the server's connection limit, and for per-user limits."""

_NEEDS_SERVER_RIGHT = (1044, 1045, 1095, 1227, 1410, 1419)
"""The errors of CREATE DATABASE, GRANT, KILL, SET GLOBAL and the like. None is about a table."""


class MysqlSession(Session):
    """A connection to MySQL."""

    protocol = MYSQL

    def __init__(
        self, logins: Logins | None, catalog: Catalog, gate: Gate, client: Channel, server: Channel
    ) -> None:
        super().__init__(gate, client, server)
        self._login = logins.of(gate) if logins and gate.restricts_login else None
        self._catalog = catalog
        self._database = self._statement = ""
        self._is_restricted = False
        self._flags = self._server_flags = self._charset = 0
        self._nonce = b""
        # While a user changes, responses belong to that exchange rather than to the client.
        self._diverted: asyncio.StreamReader | None = None

    async def log_in(self, *, passes_tls: bool) -> bool:
        """See `Session`."""
        greeting = await _read_packet(self._server)
        self._note_limit(greeting)
        self._client.write(self._without_compression(greeting))
        login = await _read_packet(self._client)
        if int.from_bytes(login[4:8], "little") & _TLS and len(login) <= _USER_OFFSET:
            self._server.write(login)
            if passes_tls:
                return False
            await self._end_tls()
            login = await _read_packet(self._client)
        self._flags = int.from_bytes(login[4:8], "little") & ~(_COMPRESS | _ZSTD)
        self._charset = int.from_bytes(login[_CHARSET_OFFSET : _CHARSET_OFFSET + 1])
        user, database = _user_and_database(login[_USER_OFFSET:])
        login = login[:4] + self._flags.to_bytes(4, "little") + login[8:]
        await self._authenticate(login, user, database if self._flags & _WITH_DATABASE else b"")
        return True

    def _without_compression(self, greeting: bytes) -> bytes:
        """Return the server's greeting with compression disabled, and remember its nonce.

        The gate could not check compressed statements.
        """
        start = greeting.find(b"\0", 5) + 5
        if greeting[4:5] == _FAILED or len(greeting) < start + 39:
            return greeting
        self._nonce = greeting[start : start + 8] + greeting[start + 27 : start + 39]
        self._server_flags = greeting[start + 15] << 24  # Only the highest are needed.
        changed = bytearray(greeting)
        changed[start + 9] &= ~_COMPRESS
        changed[start + 15] &= ~(_ZSTD >> 24)
        return bytes(changed)

    async def _read_response(self) -> bytes:
        if self._diverted is None:
            return await _read_packet(self._server)
        header = await self._diverted.readexactly(4)
        return header + await self._diverted.readexactly(int.from_bytes(header[:3], "little"))

    async def _authenticate(self, request: bytes, user: bytes, database: bytes) -> None:
        self._check_name(database)
        self._is_restricted = False
        self._server.write(request)
        while (response := await self._read_response())[4:5] not in (_OK, _FAILED):
            self._client.write(response)
            self._note_switch(response[4:])
            if response[4:] != _IS_CACHED:
                self._server.write(await _read_packet(self._client))
        self._note_limit(response)
        self._note_error(response)
        login = self._login
        if response[4:5] == _OK and login and user == login.replaced_user.encode():
            await self._change_user(login, database)
        elif response[4:5] == _OK and self._gate.writable is not None:
            self._gate.gap = (
                "the application has no restricted login, so only reading its statements keeps it "
                "from writing other databases"
            )
        if response[4:5] == _OK and self._visited:
            await self._make_read_only()
        self._client.write(response)

    def _note_limit(self, packet: bytes) -> None:
        code = int.from_bytes(packet[5:7], "little")
        self._gate.is_server_full |= packet[4:5] == _FAILED and code in _TOO_MANY_CONNECTIONS

    def _note_switch(self, payload: bytes) -> bytes:
        """Return the authentication plug-in that the server switches to; empty if there is none."""
        if not payload.startswith(_SWITCH):
            return b""
        plugin, _, nonce = payload[1:].partition(b"\0")
        self._nonce = nonce[:_NONCE_BYTES]
        return plugin

    async def _change_user(self, login: Login, database: bytes) -> None:
        proof = login.proof(NATIVE, self._nonce)
        request = b"%c%s\0%c%s%s\0%c\0" % (
            _CHANGE_USER,
            login.name.encode(),
            len(proof),
            proof,
            database,
            self._charset,
        )
        if self._flags & _PLUGINS:
            request += NATIVE + b"\0"
        if self._flags & _ATTRIBUTES:
            request += b"\0"
        self._server.write(mysql_packet(0, request))
        while (response := await self._read_response())[4:5] != _OK:
            payload = response[4:]
            if (plugin := self._note_switch(payload)) in (NATIVE, CACHING_SHA2):
                answer = login.proof(plugin, self._nonce)
            elif payload == _IS_CACHED:
                continue
            elif payload == _IS_UNCACHED:
                answer = f"{login.password}\0".encode() if self._server.is_private else _ASK_FOR_KEY
            elif payload.startswith(b"\1-----BEGIN"):
                answer = login.encrypted_password(payload[1:], self._nonce)
            else:
                self._gate.missing_right = "the server has not let a session change its user"
                raise ConnectionAbortedError
            self._server.write(mysql_packet(response[3] + 1, answer))
        self._is_restricted = True

    def _check_name(self, database: bytes) -> None:
        self._database, self._statement = database.decode(errors="replace"), ""
        for original in self._gate.originals:
            if self._database.lower() == original.lower():
                self._visit(original)

    async def _make_read_only(self) -> None:
        attributes = b"\0\1" if self._flags & self._server_flags & _QUERY_ATTRIBUTES else b""
        query = b"%c%sset session transaction read only" % (MYSQL_QUERY, attributes)
        self._server.write(mysql_packet(0, query))
        response = await self._read_response()
        # A transaction that is open could still write.
        if response[4:5] != _OK or response[7] & _IN_TRANSACTION:
            self._refuse(self._visited)

    async def _read_checked(self) -> bytes:
        packets = [await _read_packet(self._client)]
        while packets[-1].startswith(_FULL_PACKET):
            bounded(len(packets) * len(packets[0]))
            packets.append(await _read_packet(self._client))
        payload = b"".join(packet[4:] for packet in packets)
        command = payload[0] if payload and not packets[0][3] else None
        use = _USE_QUERY.fullmatch(payload) if command == MYSQL_QUERY else None
        if use or command == _USE:
            was_read_only = bool(self._visited)
            self._check_name(use[1] if use else payload[1:])
            if self._visited and not was_read_only:
                self._diverted = asyncio.StreamReader()
                await self._make_read_only()
                self._diverted = None
        elif command == _RESET and self._visited:
            self._refuse(self._visited)
        elif command == _CHANGE_USER:
            self._diverted = asyncio.StreamReader()
            await self._authenticate(packets[0], *_user_and_database(payload[1:]))
            self._diverted = None
            return b""
        elif command in (MYSQL_QUERY, MYSQL_PREPARE):
            self._keep_read_only(payload)
            self._statement = payload[1:].decode(errors="replace")
            self._check_statement()
        elif command is not None and command not in _SESSION_COMMANDS and self._is_unconfined:
            self._refuse_change(f"the protocol command {command}")
        return b"".join(packets)

    @property
    def _is_unconfined(self) -> bool:
        """Whether this is a service's session under a login that may change the whole server."""
        return self._gate.writable is not None and not self._is_restricted

    def _refuse_change(self, words: str) -> NoReturn:
        self._gate.refused_change = words
        raise ConnectionResetError

    def _check_statement(self) -> None:
        """Refuse a statement that could write to a protected database which grants do not cover."""
        gate, statement = self._gate, self._statement
        if self._is_restricted:
            names = self._catalog.exposed
        else:
            copies = copies_named_in(f"{self._database} {statement}")
            names = [*gate.originals, *self._catalog.databases, *copies]
            for name in filter(gate.forbids, created_databases(statement)):
                self._refuse(name)
        for name in filter(self._is_protected, names):
            is_default = name == self._database and not self._visited
            if reaches(statement, name) or (is_default and not only_reads(statement)):
                self._refuse(name)
        if self._is_unconfined and (change := server_change(statement)):
            self._refuse_change(change)

    def _is_protected(self, database: str) -> bool:
        return database in self._gate.originals or self._gate.forbids(database)

    def note_response(self, data: bytes) -> bytes:
        """See `Session`."""
        if self._diverted is not None:
            self._diverted.feed_data(data)
            return b""
        self._note_error(data)
        return data

    def _note_error(self, data: bytes) -> None:
        error = _ERROR.search(data, max(0, len(data) - ERROR_BYTES_MAX))
        # An error is the last packet of its response.
        if not error or error.start() + 4 + int.from_bytes(error[1], "little") != len(data):
            return
        gate, code = self._gate, int.from_bytes(error[2], "little")
        message = gate.database_error = data[error.end() :].decode(errors="replace")
        denied = self._catalog.denied_database(
            code, message, self._statement, self._database, gate.originals
        )
        # Without a statement, the error is about a login or about USE.
        if self._statement and denied and self._is_protected(denied):
            gate.refused = denied
        elif self._visited and code in _IS_WRITE:
            gate.refused = self._visited
        elif self._is_restricted and code in _NEEDS_SERVER_RIGHT:
            gate.missing_right = message


def _user_and_database(fields: bytes) -> tuple[bytes, bytes]:
    """Parse a user's name, the length of a proof, that proof, and the name of a database."""
    user, _, rest = fields.partition(b"\0")
    is_long = rest.startswith(_TWO_BYTES)
    start = 3 + int.from_bytes(rest[1:3], "little") if is_long else 1 + int.from_bytes(rest[:1])
    return user, rest[start:].partition(b"\0")[0]


async def _read_packet(channel: Channel) -> bytes:
    return await channel.read_exactly(4 + int.from_bytes(await channel.peek(3), "little"))
