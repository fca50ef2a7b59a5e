"""Keeps the clients of a relay away from an original on MongoDB."""

import re
from contextlib import suppress

from bson.errors import BSONError
from bson.raw_bson import RawBSONDocument

from tidings.trouble.relays.addresses import MONGODB
from tidings.trouble.relays.gate import TLS_HANDSHAKE, Session, bounded
from tidings.trouble.relays.request_shapes import MONGODB_GREETINGS, mongodb_command

_COMPRESSED = (2012).to_bytes(4, "little")
_COMPRESSORS = re.compile(rb"(?<=\0\0\0)(?:zlib|zstd|snappy)(?=\0)")

_NAMESPACE_OFFSET = 20
"""Where the requests of old drivers name their collection."""

_WITH_DOCUMENTS = ("insert", "update", "delete", "find", "findandmodify")
"""These cannot name a second database, and the user's documents in them may have any field."""

_ERROR = re.compile(rb"\x02errmsg\0....([^\0]*)", re.DOTALL)

_STARTS_TRANSACTION = b"\x08startTransaction\0\x01"

_BODY_OFFSET = 20
"""Where the sections of a message begin."""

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
        if _STARTS_TRANSACTION in message and len(self.server_sessions) < SESSIONS_MAX:
            self.server_sessions.update(_own_session(message))
        fields = rb"\$db" if command in _WITH_DOCUMENTS else rb"\$?db|ns|to|renameCollection"
        for original in self._gate.originals:
            name = original.encode()
            is_named = re.search(
                rb"(?s)\x02(?:%s)\0....%s[.\0]" % (fields, re.escape(name)), message
            )
            if is_named or message.startswith(name + b".", _NAMESPACE_OFFSET):
                self._refuse(original)
        return message

    def note_response(self, data: bytes) -> bytes:
        """See `Session`."""
        if not self._is_monitoring and (error := _ERROR.search(data)):
            self._gate.database_error = error[1].decode(errors="replace")
        return data


def _own_session(message: bytes) -> list[bytes]:
    """Return the id of the session in which a command starts a transaction, if it does.

    Only the command's own field counts, since the user's documents may name any session.
    """
    position = _BODY_OFFSET
    while message[position : position + 1] == b"\1":  # a sequence of documents
        position += 1 + bounded(int.from_bytes(message[position + 1 : position + 5], "little"))
    size_bytes = int.from_bytes(message[position + 1 : position + 5], "little")
    with suppress(BSONError, KeyError, TypeError):
        command = RawBSONDocument(message[position + 1 : position + 1 + size_bytes])
        if command["startTransaction"] and isinstance(id_ := command["lsid"]["id"], bytes):
            return [bytes(id_)]
    return []
