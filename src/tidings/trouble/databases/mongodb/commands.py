"""Finds the databases to which a MongoDB command writes, and redirects the command to copies."""

from collections.abc import Mapping
from typing import Any

from bson import CodecOptions, DatetimeConversion, decode_all, encode
from bson.raw_bson import RawBSONDocument

from tidings.trouble.relays.gate import bounded

_RAW = CodecOptions(RawBSONDocument, datetime_conversion=DatetimeConversion.DATETIME_MS)

_FLAGS_OFFSET, _SECTIONS_OFFSET, _HAS_CHECKSUM = 16, 20, 1

_LEAVING_UNCHANGED = frozenset(
    {
        *("find", "getmore", "killcursors", "count", "distinct", "explain", "filemd5"),
        *("listcollections", "listindexes", "listsearchindexes", "listdatabases", "listcommands"),
        *("collstats", "dbstats", "datasize", "dbhash", "serverstatus", "hostinfo", "currentop"),
        *("connectionstatus", "usersinfo", "rolesinfo", "whatsmyuri", "logout", "getlasterror"),
        *("getparameter", "getcmdlineopts", "getlog", "getdefaultrwconcern", "atlasversion"),
        *("replsetgetstatus", "replsetgetconfig", "listshards", "isdbgrid", "top"),
        *("startsession", "refreshsessions", "killsessions"),
        *("committransaction", "aborttransaction"),
        # These write only the databases that their arguments name.
        *("aggregate", "mapreduce", "renamecollection", "bulkwrite"),
    }
)
"""The commands that do not write the database to which they are sent. All others may."""

_WRITING_ADMIN = ("applyops", "createuser", "createrole")
"""The commands that write outside the database to which they are sent."""


class Command:
    """An OP_MSG. The user's documents in it are neither decoded nor changed."""

    def __init__(self, message: bytes, copies: Mapping[str, str]) -> None:
        """`copies` has the name of the copy for each original.

        Raises:
            BSONError, LookupError, TypeError, ValueError: The message is malformed.
        """
        self._copies = copies
        self.used: set[str] = set()
        """The copies to which the command has been redirected."""
        self.written: list[str] = []
        """The databases that `message` may write."""
        self.session_ids: list[bytes] = []
        """The id of the session in which the command starts a transaction, if it starts one."""
        flags = message[_FLAGS_OFFSET]
        position, end = _SECTIONS_OFFSET, len(message) - (4 if flags & _HAS_CHECKSUM else 0)
        sections = []
        while position < end:
            size_bytes = bounded(int.from_bytes(message[position + 1 : position + 5], "little"))
            kind, section = message[position], message[position + 1 : position + 1 + size_bytes]
            sections.append(
                b"\1" + self._sequence(section) if kind else b"\0" + self._body(section)
            )
            position += 1 + size_bytes
        self.message = message
        """The message that the server gets."""
        if self.used:
            header = message[4:_FLAGS_OFFSET] + bytes([flags & ~_HAS_CHECKSUM])
            header += message[_FLAGS_OFFSET + 1 : _SECTIONS_OFFSET]
            self.message = _with_size(header + b"".join(sections))

    def _sequence(self, section: bytes) -> bytes:
        name, _, documents = section[4:].partition(b"\0")
        if name != b"nsInfo":
            return section
        entries = map(self._namespace_entry, decode_all(documents, _RAW))
        return _with_size(name + b"\0" + b"".join(map(encode, entries)))

    def _body(self, section: bytes) -> bytes:
        body: dict[str, Any] = dict(RawBSONDocument(section, _RAW))
        first = [*body][0]  # noqa: RUF015 -- an empty command raises LookupError
        name, database = first.lower(), self._redirected(body["$db"])
        body["$db"] = database
        if name in _WRITING_ADMIN:
            self.written.append("admin")
        elif name not in _LEAVING_UNCHANGED:
            self.written.append(database)
        elif name == "aggregate":
            body["pipeline"] = [self._stage(stage, database) for stage in body["pipeline"]]
        elif name == "mapreduce" and (isinstance(body["out"], str) or "inline" not in body["out"]):
            body["out"] = self._output(body["out"], database)
        elif name == "renamecollection":
            body |= {field: self._namespace(body[field]) for field in (first, "to")}
        elif name == "bulkwrite" and "nsInfo" in body:
            body["nsInfo"] = list(map(self._namespace_entry, body["nsInfo"]))
        if body.get("startTransaction") and isinstance(id_ := body["lsid"]["id"], bytes):
            self.session_ids.append(bytes(id_))
        return encode(body, codec_options=_RAW) if self.used else section

    def _stage(self, stage: Mapping[str, Any], database: str) -> Mapping[str, Any]:
        """Rewrite the output of an `$out` or `$merge` stage; return any other stage unchanged.

        Nested pipelines are not searched, because the server rejects these stages in them.
        """
        for operator in ("$out", "$merge"):
            if (output := stage.get(operator)) is None:
                continue
            if isinstance(output, Mapping) and "into" in output:
                return {operator: {**output, "into": self._output(output["into"], database)}}
            return {operator: self._output(output, database)}
        return stage

    def _output(self, output: object, database: str) -> object:
        if isinstance(output, Mapping) and output.get("db"):
            database = self._redirected(output["db"])
            output = {**output, "db": database}
        self.written.append(database)
        return output

    def _namespace_entry(self, entry: Mapping[str, Any]) -> Mapping[str, Any]:
        return {**entry, "ns": self._namespace(entry["ns"])}

    def _namespace(self, namespace: str) -> str:
        database, dot, collection = str.partition(namespace, ".")
        self.written.append(self._redirected(database))
        return self.written[-1] + dot + collection

    def _redirected(self, database: str) -> str:
        if database not in self._copies:
            return database
        self.used.add(self._copies[database])
        return self._copies[database]


def _with_size(data: bytes) -> bytes:
    return (4 + len(data)).to_bytes(4, "little") + data
