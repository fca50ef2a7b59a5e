"""Confines the clients of a relay to the copies of their run on MongoDB."""

import re

from bson.errors import BSONError

from tidings.trouble.databases.mongodb.commands import Command
from tidings.trouble.relays.gate import TLS_HANDSHAKE, Session, bounded
from tidings.trouble.relays.request_shapes import MONGODB_GREETINGS, mongodb_command
from tidings.trouble.server_types import MONGODB

_KILL_CURSORS, _COMPRESSED, _MESSAGE = (code.to_bytes(4, "little") for code in (2007, 2012, 2013))
_COMPRESSORS = re.compile(rb"(?<=\0\0\0)(?:zlib|zstd|snappy)(?=\0)")

_NAMESPACE_OFFSET = 20
"""Where the requests of old drivers name their collection."""

_NAMES_OUTPUT = re.compile(rb"(?s)\x03(?:\$out|\$merge|out)\0.*?\x02db\0....([^\0]*)")

_ERROR = re.compile(rb"\x02errmsg\0....([^\0]*)", re.DOTALL)

SESSIONS_MAX = 10_000
"""The most session ids that are kept for one connection. Drivers reuse their sessions."""


class MongoSession(Session):
    """A connection to MongoDB."""

    protocol = MONGODB

    _is_monitoring = False

    async def log_in(self, *, passes_tls: bool) -> bool:
        """See `Session`. The login itself consists of ordinary commands."""
        start = await self._client.peek(3)
        if start.startswith(TLS_HANDSHAKE) and start[2:] != b"\0":  # or else it is a length
            if passes_tls:
                return False
            await self._end_tls()
        return True

    async def _read_checked(self) -> bytes:
        size_bytes = bounded(int.from_bytes(await self._client.peek(4), "little"))
        message = await self._client.read_exactly(size_bytes)
        if message[12:16] == _COMPRESSED:
            raise ConnectionAbortedError
        command = mongodb_command(message)[0].lower()
        self._is_monitoring = command in ("hello", "ismaster")
        if command in MONGODB_GREETINGS:  # A user may be defined in the original.
            # The server ignores compressors that it does not know.
            return _COMPRESSORS.sub(lambda name: b"x" * len(name[0]), message)
        if message[12:16] != _MESSAGE:
            self._check_legacy(message)
            return message
        try:
            parsed = Command(message, self._gate.copies)
        except (BSONError, LookupError, TypeError, ValueError, AttributeError) as error:
            self._gate.database_error = f"the relay cannot read a command ({command})"
            raise ConnectionAbortedError from error
        self._check_writes(parsed.written)
        self._gate.used |= parsed.used
        if len(self.server_sessions) < SESSIONS_MAX:
            self.server_sessions.update(parsed.session_ids)
        return parsed.message

    def _check_legacy(self, message: bytes) -> None:
        """Treat every request of a driver older than MongoDB 3.6 as a write, and check it."""
        if message[12:16] != _KILL_CURSORS:
            namespace = message[_NAMESPACE_OFFSET : message.find(b"\0", _NAMESPACE_OFFSET)]
            names = [namespace.partition(b".")[0], *_NAMES_OUTPUT.findall(message)]
            if b"\x02renameCollection\0" in message:
                names += re.findall(rb"(?s)\x02(?:renameCollection|to)\0....([^.\0]*)", message)
            self._check_writes([name.decode(errors="replace") for name in names])

    def _check_writes(self, databases: list[str]) -> None:
        for database in databases:
            if database in self._gate.originals or self._gate.forbids(database):
                self._refuse(database)

    def note_response(self, data: bytes) -> bytes:
        """See `Session`."""
        if not self._is_monitoring and (error := _ERROR.search(data)):
            self._gate.database_error = error[1].decode(errors="replace")
        return data
