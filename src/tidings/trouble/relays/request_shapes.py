"""Reduces a relayed request to its shape: what it does, without its values.

Requests with one shape are one step of the application's work, and need each fault only once. The
shape also tells the user where a fault happened. Reports are published by CI systems, so a shape's
text contains no literals and no credentials. If the protocol is unknown, a login cannot be
recognized. The text is then at most the request's first word, and is empty for the first request of
a connection.

The readers see single TCP chunks, and do not reassemble them. A chunk that they cannot parse gets
the shape of an unknown protocol.
"""

import re
import struct
from collections.abc import Iterator
from typing import NamedTuple

from tidings.trouble.cluster.moments import RequestShape
from tidings.trouble.history.outputs import SHORT_LIFE_MS
from tidings.trouble.server_types import MONGODB, MYSQL, POSTGRESQL
from tidings.trouble.sql.effects import Effect, effects
from tidings.trouble.sql.tokens import Kind, spans

SCANNED_BYTES_MAX = 16 * 1024

TEXT_CHARS_MAX = 120

STATEMENTS_MAX = 1000
"""The most prepared statements that are remembered for a connection."""

_POSTGRES_CODES = (196608, 196610, 80877103, 80877104)
"""The first request's code: protocol 3.0 or 3.2, or a request for TLS or GSSAPI."""

MYSQL_QUERY, MYSQL_PREPARE, MYSQL_EXECUTE = 0x03, 0x16, 0x17

MONGODB_GREETINGS = (
    *("hello", "ismaster", "ping", "buildinfo", "endsessions"),
    *("saslstart", "saslcontinue", "authenticate", "getnonce"),
)
"""The commands with which drivers log in, and monitor a server."""

_MONGODB = re.compile(
    rb"(?s).{12}(?:\xdd\x07\0\0.{4}\0|\xd4\x07\0\0.{4}[^\0]+\.\$cmd\0.{8}).{4}"
    rb"(?:\x02(\w+)\0.{4}([^\0]*)|.(\w+)\0)"
)
"""The first field of an OP_MSG or OP_QUERY is its command, and may name a collection."""

_SQL_READS = (Effect.SESSION, Effect.READ, Effect.LOCK)
_MONGODB_READS = (
    "find",
    "getmore",
    "count",
    "distinct",
    "listcollections",
    "listindexes",
    "killcursors",
)
_REDIS_READ = re.compile(
    rb"(?i)[HM]{0,2}GET(?:ALL)?|H?EXISTS|P?TTL|TYPE|[HSZ]?SCAN|H?KEYS|[LXZ](?:REV)?RANGE(?:BY\w+)?|[HLX]LEN"
    rb"|[SZ]CARD|SMEMBERS|SISMEMBER|ZSCORE|PING|INFO|AUTH|HELLO|CLIENT|SELECT|QUIT|MULTI|EXEC"
)
_REDIS_EXPIRY = re.compile(
    rb"(?i)\r\n(?:\$2\r\n([EP])X|(P?)SETEX\r\n\$\d+\r\n[^\r]*)\r\n\$\d+\r\n(\d{1,18})\r\n"
)
"""Finds the lifetime of a key that a command sets. A P stands for milliseconds."""

_TLS_RECORD = re.compile(rb"[\x14-\x17]\x03[\x00-\x04]")
_TLS_DATA = 0x17
_TLS_SIZE_STEP_BYTES = 32

_HTTP = re.compile(rb"([A-Z]{3,7}) (?:\w+://[^/ ]*)?(/[^ ?#]*)\S* HTTP/1")
_REDIS = re.compile(rb"\*\d+\r\n\$\d+\r\n([A-Za-z.]+)\r\n(?:\$\d+\r\n([A-Za-z]*))?")
_LOGIN = re.compile(
    r"auth|login|logon|sasl|hello|passw|^pass$|^user$|^connect$|token", re.IGNORECASE
)
_VERB = re.compile(rb"([A-Za-z]{2,16}) ")
_WORD = re.compile(rb"(?<![\w-])[A-Za-z_]{3,}(?![\w-])")
_PATH_VALUE = re.compile(r"(?<=/)(?![A-Za-z][a-z_.-]{0,19}(?:/|$)|v\d(?:/|$))[^/]+")
_SQL_NUMBER = re.compile(r"(?<!\w)\$?\d[\w.]*")
_SQL_LIST = re.compile(r"\?(?: ?, ?\?)+")
_SQL_ROWS = re.compile(r"\(\?\)(?: ?, ?\(\?\))+")


_NO_EFFECT = RequestShape("")
"""A login, or the preparation of a statement."""


class _Statement(NamedTuple):
    text: str
    """The SQL without its values. Seeds name their faults by a hash of it, so it must be stable."""
    may_write: bool


_UNKNOWN_STATEMENT = _Statement("a prepared statement", may_write=True)


class ShapeReader:
    """Finds the shapes of the requests on one connection."""

    def __init__(self, protocol: str = "") -> None:
        """`protocol` is given for a connection whose login a gate has already read."""
        self.protocol = protocol
        """The database's protocol, once the connection has revealed it."""
        readers = {POSTGRESQL: self._read_postgres, MYSQL: self._read_mysql, MONGODB: _read_other}
        self._read = readers.get(protocol, self._read_first)
        self._statements: dict[bytes, _Statement] = {}
        self._may_sql_write = False

    def read(self, chunk: bytes) -> RequestShape:
        """Return the shape of the client's next request."""
        self._may_sql_write = True  # unless the request turns out to be readable
        if _TLS_RECORD.match(chunk):
            # Only its size tells one encrypted request from another.
            size = len(chunk) // _TLS_SIZE_STEP_BYTES
            return RequestShape(f"TLS {size}") if chunk[0] == _TLS_DATA else _NO_EFFECT
        return self._read(chunk)

    def may_write(self, chunk: bytes, shape: RequestShape) -> bool:
        """Whether the latest request may store data. This is assumed for unknown protocols."""
        if commands := list(_REDIS.finditer(chunk, 0, SCANNED_BYTES_MAX)):
            write_count = sum(not _REDIS_READ.fullmatch(command[1]) for command in commands)
            lives_ms = (
                int(amount) * (1 if (option or prefix).upper() == b"P" else 1000)
                for option, prefix, amount in _REDIS_EXPIRY.findall(chunk)
            )
            return write_count > sum(life_ms <= SHORT_LIFE_MS for life_ms in lives_ms)
        if self.protocol in (POSTGRESQL, MYSQL):
            return bool(shape.key) and self._may_sql_write
        return bool(shape.key) and mongodb_command(chunk)[0].lower() not in _MONGODB_READS

    def _read_first(self, chunk: bytes) -> RequestShape:
        if int.from_bytes(chunk[4:8]) in _POSTGRES_CODES:
            self.protocol, self._read = POSTGRESQL, self._read_postgres
            return _NO_EFFECT
        if chunk[3:4] == b"\1" and int.from_bytes(chunk[:3], "little") <= len(chunk) - 4:
            self.protocol, self._read = MYSQL, self._read_mysql
            return _NO_EFFECT
        self._read = _read_other
        return _read_other(chunk, may_be_login=True)

    def _read_postgres(self, chunk: bytes) -> RequestShape:
        statements = []
        for kind, body in postgres_messages(chunk[:SCANNED_BYTES_MAX]):
            first, second, *_ = *body.split(b"\0", 2), b""
            if kind == b"Q":
                statements.append(_read_sql(first, POSTGRESQL))
            elif kind == b"P":
                self._prepare(first, _read_sql(second, POSTGRESQL))
            elif kind == b"B":
                statements.append(self._statements.get(second, _UNKNOWN_STATEMENT))
        return self._sql_shape(*statements)

    def _read_mysql(self, chunk: bytes) -> RequestShape:
        if chunk[3:4] != b"\0" or len(chunk) < 5:  # Commands have the sequence number 0.
            return _NO_EFFECT
        command, body = chunk[4], chunk[5:SCANNED_BYTES_MAX].removeprefix(b"\0\1")
        if command == MYSQL_EXECUTE:
            return self._sql_shape(self._statements.get(chunk[5:9], _UNKNOWN_STATEMENT))
        if command not in (MYSQL_QUERY, MYSQL_PREPARE):
            return _NO_EFFECT
        statement = _read_sql(body, MYSQL)
        if command == MYSQL_PREPARE:  # MySQL numbers a connection's statements from 1.
            self._prepare(struct.pack("<I", len(self._statements) + 1), statement)
            return _NO_EFFECT
        return self._sql_shape(statement)

    def _sql_shape(self, *statements: _Statement) -> RequestShape:
        self._may_sql_write = any(statement.may_write for statement in statements)
        key = "; ".join(dict.fromkeys(statement.text for statement in statements if statement.text))
        return RequestShape(key, key if len(key) <= TEXT_CHARS_MAX else f"{key[:TEXT_CHARS_MAX]}…")

    def _prepare(self, name: bytes, statement: _Statement) -> None:
        if name in self._statements or len(self._statements) < STATEMENTS_MAX:
            self._statements[name] = statement


def mongodb_command(chunk: bytes) -> tuple[str, str]:
    """Return the command that a chunk begins with, and its collection; empty if it has none."""
    if not (match := _MONGODB.match(chunk)):
        return "", ""
    return (match[1] or match[3]).decode(), (match[2] or b"").decode(errors="replace")


def postgres_messages(chunk: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the type and the body of each message. A startup message has the type 0."""
    position = 0
    while chunk[position : position + 1].isalpha():
        length = int.from_bytes(chunk[position + 1 : position + 5])
        # The rest of a large request may begin with any bytes, but hardly with a plausible length.
        if not 4 <= length < 2**24:
            return
        yield chunk[position : position + 1], chunk[position + 5 : position + 1 + length]
        position += 1 + length


def _read_sql(request: bytes, dialect: str) -> _Statement:
    sql, parts, is_conditional = request.decode(errors="replace"), [], False
    for span in spans(sql, dialect):
        if not is_conditional:
            parts.append(span.text if span.kind in (Kind.CODE, Kind.NAME) else "?")
        is_conditional ^= span.kind is Kind.CONDITIONAL
        if span.kind is Kind.UNCLOSED:  # The chunk ends within a value.
            sql = f"{sql[: span.start]}''"
            break
    text = " ".join(_SQL_NUMBER.sub("?", "".join(parts)).split())
    text = _SQL_ROWS.sub("(?)", _SQL_LIST.sub("?", text))
    may_write = any(effect not in _SQL_READS for effect in effects(sql, dialect))
    return _Statement("".join(filter(str.isprintable, text)).strip("; "), may_write)


def http_shape(method: str, path: str) -> RequestShape:
    """Return the shape of an HTTP request."""
    text = f"{method} {_PATH_VALUE.sub('?', path)}"
    return RequestShape(text, text[:TEXT_CHARS_MAX])


def _read_other(chunk: bytes, *, may_be_login: bool = False) -> RequestShape:
    chunk = chunk[:SCANNED_BYTES_MAX]
    if match := _HTTP.match(chunk):
        return http_shape(match[1].decode(), match[2].decode(errors="replace"))
    if match := _REDIS.match(chunk):
        command = match[1].decode().upper()
        key = f"{command} {(match[2] or b'').decode()}"
        return _NO_EFFECT if _LOGIN.search(command) else RequestShape(key, command)
    command, collection = mongodb_command(chunk)
    if command:
        text = f"{command} {collection}".strip()[:TEXT_CHARS_MAX]
        return _NO_EFFECT if command.lower() in MONGODB_GREETINGS else RequestShape(text, text)
    words = [word.decode() for word in _WORD.findall(chunk[: 2 * TEXT_CHARS_MAX])[:3]]
    if words and _LOGIN.search(words[0]):
        return _NO_EFFECT
    verb = None if may_be_login else _VERB.match(chunk)
    return RequestShape(" ".join(words) or "unknown", f"{verb[1].decode()} …" if verb else "")
