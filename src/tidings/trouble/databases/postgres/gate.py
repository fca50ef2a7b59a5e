"""Confines the clients of a relay to the copies of their run on PostgreSQL.

The server confines a session to the database of its login, and a service's session on any other
database is read-only. The gate therefore has to check only the few statements that act on the whole
server, and the statements that make the server connect to itself.
"""

import asyncio
import re
import struct
import unicodedata
from collections.abc import Iterable
from typing import NamedTuple

from tidings.client.authentication import log_in_by_scram
from tidings.errors import InvalidRequest, Unavailable
from tidings.protocol.login.scram import Scram
from tidings.system import extras
from tidings.trouble.databases.engine import copies_named_in
from tidings.trouble.databases.postgres.slots import Slots, SlotUse, slot_uses
from tidings.trouble.databases.postgres.statements import (
    Original,
    created_databases,
    reaches,
    server_change,
    text_and_code,
)
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.deadlocks import postgres_message
from tidings.trouble.relays.gate import TLS_HANDSHAKE, Gate, Session, bounded
from tidings.trouble.server_types import POSTGRESQL

NAME_BYTES_MAX = 63
"""The server truncates longer names."""

_CANCEL, _TLS, _GSSAPI = (struct.pack(">HH", 1234, code) for code in (5678, 5679, 5680))
_OK, _PASSWORD, _SASL, _SASL_FINAL = (struct.pack(">I", code) for code in (0, 3, 10, 12))

_ERROR = re.compile(rb"E\0\0..S[^\0]+\0(?:V\w+\0)?C\w{5}\0M([^\0]*)", re.DOTALL)

_KEYWORDS = (b"database", b"owned", b"dblink", b"server", b"subscription")
_SERVER_VERBS = (b"create", b"alter", b"drop", b"comment", b"grant", b"revoke")


class Catalog(NamedTuple):
    """Metadata about the user's server."""

    databases: list[Original]
    roles: set[str]
    slots: Slots


class PostgresSession(Session):
    """A connection to PostgreSQL."""

    protocol = POSTGRESQL

    def __init__(self, catalog: Catalog, gate: Gate, client: Channel, server: Channel) -> None:
        super().__init__(gate, client, server)
        self._catalog = catalog
        # The prepared statements that get the name of a slot as a parameter.
        self._slot_uses: dict[bytes, list[SlotUse]] = {}

    async def log_in(self, *, passes_tls: bool) -> bool:
        """See `Session`."""
        if not await self._negotiate(passes_tls=passes_tls):
            return False
        startup = await self._read_startup()
        strings = startup[8:].split(b"\0")
        parameters = dict(zip(strings[::2], strings[1::2], strict=False))
        database = parameters.get(b"database") or parameters.get(b"user", b"")
        for original in self._gate.originals:
            if database[:NAME_BYTES_MAX] == original.encode()[:NAME_BYTES_MAX]:
                self._visit(original)
        name = database[:NAME_BYTES_MAX].decode(errors="replace")
        if not self._visited and startup[4:8] != _CANCEL and self._gate.forbids(name):
            self._visited = name
        if self._visited:
            # The last setting wins, and RESET returns to it.
            body = startup[4:-1] + b"default_transaction_read_only\0on\0\0"
            startup = postgres_message(b"", body)
        self._server.write(startup)
        if startup[4:8] != _CANCEL:
            await self._authenticate()
        return True

    async def _read_startup(self) -> bytes:
        return await self._client.read_exactly(bounded(int.from_bytes(await self._client.peek(4))))

    async def _negotiate(self, *, passes_tls: bool) -> bool:
        client, server = self._client, self._server
        if (await client.peek(8))[4:] == _GSSAPI:
            await self._read_startup()
            client.write(b"N")
        start = await client.peek(8)
        is_direct, is_asking = start.startswith(TLS_HANDSHAKE), start[4:] == _TLS
        if not (is_direct or is_asking or (self._gate.tls.is_required and not server.is_private)):
            return True
        server.write(struct.pack(">I", 8) + _TLS)
        has_tls = await server.read_exactly(1) == b"S"
        is_offered = has_tls and (passes_tls or extras.DATABASE_TLS.is_installed())
        if is_asking:
            await self._read_startup()
            client.write(b"S" if is_offered else b"N")
        if is_offered and (is_asking or is_direct):
            if passes_tls:
                return False
            await self._end_tls()
        elif has_tls:
            await self._encrypt_server()
        elif is_direct or self._gate.tls.is_required:
            raise ConnectionAbortedError
        return True

    async def _authenticate(self) -> None:
        while (request := await self._read_authentication())[5:9] != _OK:
            if request[5:9] == _SASL and b"-PLUS\0" in request:
                await self._answer_scram()
                continue
            self._client.write(request)
            if request[5:9] != _SASL_FINAL:
                self._server.write(await self._read_checked())
        self._client.write(request)

    async def _read_authentication(self) -> bytes:
        while not (message := await _read_message(self._server)).startswith(b"R"):
            self._client.write(self.note_response(message))
        return message

    async def _answer_scram(self) -> None:
        """Ask the client for its password, and perform the SCRAM exchange with the server.

        The client's own proof cannot be forwarded, because it would be bound to the relay's
        certificate.
        """
        self._client.write(postgres_message(b"R", _PASSWORD))
        password = (await _read_message(self._client))[5:-1].decode(errors="replace")

        async def send(body: bytes) -> bytes:
            if body.startswith(b"n,,"):
                body = b"SCRAM-SHA-256\0" + struct.pack(">I", len(body)) + body
            self._server.write(postgres_message(b"p", body))
            return (await self._read_authentication())[9:]

        try:
            await log_in_by_scram(Scram.SHA_256, "", unicodedata.normalize("NFKC", password), send)
        except Unavailable as error:
            raise ConnectionAbortedError from error

    async def _read_checked(self) -> bytes:
        message = await _read_message(self._client)
        if self._visited and message.startswith(b"F"):  # It calls a function by its number.
            self._refuse(self._visited)
        if message[:1] in b"QP" and self._gate.originals:
            fields = (message[5:] + b"\0").split(b"\0", 2)
            # A Parse message begins with the statement's name.
            statement = fields[1] if message.startswith(b"P") else fields[0]
            self._keep_read_only(statement)
            self._check_statement(statement)
            uses = _slot_uses(statement)
            if message.startswith(b"P"):
                self._slot_uses.pop(fields[0], None)
                if any(use.parameter for use in uses):
                    self._slot_uses[fields[0]], uses = uses, []
            await self._check_slots(uses)
        elif message.startswith(b"B") and self._slot_uses:
            _, name, rest = (message[5:] + b"\0\0").split(b"\0", 2)
            await self._check_slots(
                use.bound(_values(rest)) for use in self._slot_uses.get(name, ())
            )
        return message

    async def _check_slots(self, uses: Iterable[SlotUse]) -> None:
        loop, copies = asyncio.get_running_loop(), list(self._gate.copies.values())
        for use in uses:
            try:
                slot = await loop.run_in_executor(
                    None, self._catalog.slots.foreign_slot, use, copies
                )
            except InvalidRequest as error:
                self._gate.database_error = str(error)
                raise ConnectionAbortedError from error
            if slot:
                self._gate.refused_slot = slot
                raise ConnectionResetError

    def _check_statement(self, statement: bytes) -> None:
        gate, lowered = self._gate, statement.lower()
        if any(keyword in lowered for keyword in _KEYWORDS):
            text = statement.decode(errors="replace")
            for name in filter(gate.forbids, created_databases(text)):
                self._refuse(name)
            copies = [
                Original(name, {"drop": (), "reassign": ()}) for name in copies_named_in(text)
            ]
            for database in (*self._catalog.databases, *copies):
                is_protected = database.name in gate.originals or gate.forbids(database.name)
                if is_protected and reaches(text, database):
                    self._refuse(database.name)
        may_change_server = any(verb in lowered for verb in _SERVER_VERBS)
        if gate.writable is not None and may_change_server:
            change = server_change(statement.decode(errors="replace"), self._catalog.roles)
            if change:
                gate.refused_change = change
                raise ConnectionResetError

    def note_response(self, data: bytes) -> bytes:
        """See `Session`."""
        # After the first error, a transaction only repeats that it is aborted.
        if (error := _ERROR.search(data)) and b"\0C25P02\0" not in error[0]:
            self._gate.database_error = error[1].decode(errors="replace")
            self._gate.is_server_full |= b"\0C53300\0" in error[0]
            if self._visited and b"\0C25006\0" in error[0]:  # It has tried to write.
                self._gate.refused = self._visited
        return data


def _slot_uses(statement: bytes) -> list[SlotUse]:
    if b"slot" not in statement.lower():
        return []
    return list(slot_uses(text_and_code(statement.decode(errors="replace"))[0]))


def _values(fields: bytes) -> list[bytes]:
    """Return the parameters of a Bind message, given the fields after its two names."""
    position = 2 + 2 * int.from_bytes(fields[:2])  # Their formats come first.
    count, position, values = int.from_bytes(fields[position : position + 2]), position + 2, []
    for _ in range(count):
        size_bytes = max(0, int.from_bytes(fields[position : position + 4], signed=True))
        position += 4 + size_bytes
        values.append(fields[position - size_bytes : position])
    return values


async def _read_message(channel: Channel) -> bytes:
    return await channel.read_exactly(1 + bounded(int.from_bytes((await channel.peek(5))[1:])))
