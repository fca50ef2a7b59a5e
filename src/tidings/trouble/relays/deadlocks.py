"""Fails a statement as PostgreSQL or MySQL fails the victim of a deadlock.

A forged error alone would leave the transaction intact on the server, so an application that goes
on after the error would seem correct. The server's own transaction must therefore fail too.
"""

import re
import struct
from collections.abc import Awaitable, Callable

from tidings.trouble.relays.request_shapes import (
    MYSQL_EXECUTE,
    MYSQL_PREPARE,
    MYSQL_QUERY,
    STATEMENTS_MAX,
    postgres_messages,
)
from tidings.trouble.server_types import MYSQL, POSTGRESQL
from tidings.trouble.sql.effects import Effect, effects, outline
from tidings.trouble.sql.tokens import tokenize

_ISOLATION = re.compile(r"isolation level (serializable|repeatable|read)")

_MISSING_NAME = b"tidings_deadlock"
"""No statement or portal has this name, so executing it fails, and the error quotes it."""

_ERROR_RESPONSE = re.compile(rb"E(?=\0\0..S)", re.DOTALL)

_MYSQL_PING, _MYSQL_CLOSE = 0x0E, 0x19
_MYSQL_OK, _MYSQL_ERROR = b"\0", b"\xff"
_MYSQL_IN_TRANSACTION = 0x0001
_MYSQL_NO_ATTRIBUTES = b"\0\1"
"""Precedes a query if client and server have agreed on query attributes."""

_MYSQL_DEADLOCK = (
    _MYSQL_ERROR
    + struct.pack("<H", 1213)
    + b"#40001Deadlock found when trying to get lock; try restarting transaction"
)

RoundTrip = Callable[[bytes], Awaitable[bytes]]
"""Sends a request to the server and returns the response, which the client does not get."""


class PostgresDeadlocks:
    """Replaces a write with a request that the server rejects, and its error with a deadlock."""

    def __init__(self) -> None:
        self._locking_statements: set[bytes] = set()
        self._is_isolated = False
        self._victim: tuple[int, int, bytes] | None = None
        self._is_failing = False

    @property
    def error_name(self) -> str:
        """How the latest request can fail; empty if it takes no locks."""
        if self._victim is None:
            return ""
        return "a serialization failure" if self._is_isolated else "a deadlock"

    def note_request(self, data: bytes) -> None:
        """Find the first write in the client's next chunk."""
        self._victim, is_bound, start = None, False, 0
        for kind, body in postgres_messages(data):
            end = start + 5 + len(body)
            first, second, *_ = *body.split(b"\0", 2), b""
            if kind in b"QP" and (level := _isolation_level(first if kind == b"Q" else second)):
                self._is_isolated = level != "read"
            if kind == b"P":
                self._locking_statements.discard(first)
                if _takes_locks(second) and len(self._locking_statements) < STATEMENTS_MAX:
                    self._locking_statements.add(first)
            elif kind == b"B":
                is_bound = second in self._locking_statements
            elif self._victim is None and end == start + 1 + int.from_bytes(
                data[start + 1 : start + 5]
            ):
                if kind == b"Q" and _takes_locks(first):
                    self._victim = (
                        start,
                        end,
                        postgres_message(b"Q", b"EXECUTE %s\0" % _MISSING_NAME),
                    )
                elif kind == b"E" and is_bound:
                    self._victim = start, end, postgres_message(b"E", _MISSING_NAME + bytes(5))
            start = end

    def failing_request(self, data: bytes) -> bytes:
        """Return the latest request, changed so that its write fails."""
        assert self._victim is not None
        start, end, replacement = self._victim
        self._is_failing = True
        return data[:start] + replacement + data[end:]

    def response(self, data: bytes) -> bytes:
        """Return the part of a chunk from the server that the client gets."""
        position = data.find(_MISSING_NAME) if self._is_failing else -1
        starts = [match.start() for match in _ERROR_RESPONSE.finditer(data, 0, max(0, position))]
        if not starts:
            return data
        self._is_failing = False
        start = starts[-1]
        end = start + 1 + int.from_bytes(data[start + 1 : start + 5])
        code, text = b"40P01", b"deadlock detected"
        if self._is_isolated:
            code, text = b"40001", b"could not serialize access due to concurrent update"
        error = postgres_message(b"E", b"SERROR\0VERROR\0C%s\0M%s\0\0" % (code, text))
        return data[:start] + error + data[end:]


def _isolation_level(request: bytes) -> str:
    """Return the first word of the isolation level that a request sets; empty if it sets none."""
    text = request.decode(errors="replace").lower()
    level = "isolation" in text and _ISOLATION.search(outline(tokenize(text, POSTGRESQL)))
    return level[1] if level else ""


def _takes_locks(request: bytes) -> bool:
    """Whether a request locks rows, and can fail as a whole. A leading BEGIN must not be lost."""
    remaining = effects(request.decode(errors="replace"), POSTGRESQL)
    first = next(remaining, None)
    if first in (Effect.READ, Effect.CALL):
        return Effect.LOCK in remaining
    return first in (Effect.WRITE, Effect.LOCK)


def postgres_message(kind: bytes, body: bytes) -> bytes:
    """Frame a PostgreSQL message."""
    return kind + struct.pack(">I", 4 + len(body)) + body


class MySqlDeadlocks:
    """Rolls back the transaction of a write, and returns error 1213 in place of its result."""

    def __init__(self) -> None:
        self._writes: set[bytes] = set()
        """The ids of the prepared statements that write."""
        self._is_preparing_write = False
        self._is_write = False

    @property
    def error_name(self) -> str:
        """The possible error of the latest request, if it is a write without result rows."""
        return "a deadlock" if self._is_write else ""

    def note_request(self, data: bytes) -> None:
        """Note the client's next chunk."""
        self._is_write = False
        # A statement is closed without a response, so the next command may share its chunk.
        is_alone = data[4:5] != bytes([_MYSQL_CLOSE])
        while data[:5] == b"\5\0\0\0" + bytes([_MYSQL_CLOSE]):
            self._writes.discard(data[5:9])
            data = data[9:]
        if (
            data[3:4] != b"\0"
            or int.from_bytes(data[:3], "little") != len(data) - 4
            or not data[4:]
        ):
            return
        command, body = data[4], data[5:].removeprefix(_MYSQL_NO_ATTRIBUTES)
        is_write = command in (MYSQL_QUERY, MYSQL_PREPARE) and _writes_without_result(body)
        self._is_preparing_write = command == MYSQL_PREPARE and is_write
        if command == MYSQL_EXECUTE:
            self._is_write = is_alone and data[5:9] in self._writes
        else:
            self._is_write = is_alone and command == MYSQL_QUERY and is_write

    def response(self, data: bytes) -> bytes:
        """Note the id of a prepared write; return the chunk unchanged."""
        if (
            self._is_preparing_write
            and data[4:5] == _MYSQL_OK
            and len(self._writes) < STATEMENTS_MAX
        ):
            self._writes.add(data[5:9])
        self._is_preparing_write = False
        return data

    async def fail(self, data: bytes, round_trip: RoundTrip) -> bytes:
        """Undo the transaction of the latest request, and return the client's response."""
        if data[4] == MYSQL_EXECUTE:
            # The server must see it, since clients may send the types of parameters only once.
            status = await round_trip(mysql_packet(0, bytes([_MYSQL_PING])))
            if not int.from_bytes(status[7:9], "little") & _MYSQL_IN_TRANSACTION:
                await _query(b"BEGIN", round_trip)
            await round_trip(data)
        await _query(b"ROLLBACK", round_trip)
        return mysql_packet(1, _MYSQL_DEADLOCK)


def _writes_without_result(request: bytes) -> bool:
    text = request.decode(errors="replace").lower()
    return next(effects(text, MYSQL), None) is Effect.WRITE and not (
        "returning" in text and any(token.word == "returning" for token in tokenize(text, MYSQL))
    )


async def _query(statement: bytes, round_trip: RoundTrip) -> None:
    for prefix in (b"", _MYSQL_NO_ATTRIBUTES):
        response = await round_trip(mysql_packet(0, bytes([MYSQL_QUERY]) + prefix + statement))
        if response[4:5] == _MYSQL_OK:
            return
    raise ConnectionResetError  # That ends the transaction too.


def mysql_packet(sequence: int, payload: bytes) -> bytes:
    """Frame a MySQL packet."""
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload
