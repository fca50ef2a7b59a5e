"""Scratch copies of a MongoDB database.

A special collection marks a snapshot as belonging to Tidings. That mark also covers the runs'
copies. A search is alive while the server has a connection that is named after its snapshot.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import batched
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec
from bson import Binary, CodecOptions, Int64
from bson.binary import UUID_SUBTYPE
from bson.errors import BSONError
from bson.raw_bson import RawBSONDocument
from pymongo import MongoClient
from pymongo.errors import OperationFailure, PyMongoError

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address
from tidings.system.fence import Server
from tidings.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
    COPY_NAME,
    MARK,
    MARK_TABLE,
    Column,
    IsIgnored,
    Location,
    Table,
    Tables,
    new_search_name,
)
from tidings.trouble.databases.mongodb.gate import MongoSession
from tidings.trouble.history.listings import ROWS_MAX
from tidings.trouble.relays.addresses import Dependency, read_dependency
from tidings.trouble.relays.gate import Gate
from tidings.trouble.relays.tls import Tls

BATCH_DOCUMENTS_MAX = 1000

_WHOLE_SERVER = "admin"
"""A placeholder for all databases of a disposable server. They cannot be listed in advance, because
MongoDB creates a database with its first document."""

_SYSTEM_DATABASES = ("admin", "config", "local")

_OWN_COLLECTIONS = {"name": {"$not": re.compile(rf"^system\.|^{MARK_TABLE}$")}}

_Client = MongoClient[dict[str, Any]]


class Mongodb:
    """The `Engine` for MongoDB. The user needs the right to write and drop new databases."""

    def __init__(self, server: Dependency) -> None:
        self._server = server
        self._direct = _direct(server)
        self._name = new_search_name()
        self._tls = Tls(server.value(None, {}))
        self._originals: Collection[str] = ()
        self._members = [(server.host, server.port)]

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return Location(self._server.value(None, {}), self._server.database, self._server)

    def locate(self, name: str) -> Location:
        """See `Engine`."""
        server = self._direct.with_database(name)
        return Location(server.value(None, {}), name, server)

    def gate(self) -> Gate:
        """See `Engine`."""
        return Gate(MongoSession, self._server.host, self._tls, self._originals)

    @contextmanager
    def _connect(self) -> Iterator[_Client]:
        server = self._direct
        login: dict[str, Any] = {"username": server.user, "password": server.password}
        with _translated_errors():
            client: _Client = MongoClient(
                server.value(None, {}),
                **(login if server.user else {}),
                appname=self._name,
                datetime_conversion="DATETIME_AUTO",
                uuidRepresentation="standard",
                serverSelectionTimeoutMS=1000 * CONNECT_TIMEOUT_S,
            )
            with client:
                yield client

    @contextmanager
    def snapshot(self, originals: Collection[str]) -> Iterator[None]:
        """See `Engine`."""
        if self._server.database in _SYSTEM_DATABASES:
            raise InvalidRequest(
                f"{self._server.database} belongs to the server. Name the service's database, as "
                "in mongodb://localhost/shop?authSource=admin"
            )
        self._originals = originals
        with self._connect() as client:
            self._members += map(read_address, client.admin.command("hello").get("hosts", ()))
            with suppress(PyMongoError):  # Only an administrator sees which searches are alive.
                self._drop_abandoned(client)
            try:
                client[self._name][MARK_TABLE].insert_one({"_id": MARK})
                _copy(client, self._server.database, self._name)
                yield
            finally:
                _drop_search(client, self._name)

    def _drop_abandoned(self, client: _Client) -> None:
        names = list(filter(COPY_NAME.fullmatch, client.list_database_names()))
        alive = [connection.get("appName") for connection in _connections(client)]
        for name in names:
            is_used = name in alive or self._server.database.startswith(name)
            if not is_used and client[name][MARK_TABLE].find_one(MARK):
                _drop_search(client, name)

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`."""
        name = f"{self._name}_{number}"
        with self._connect() as client:
            try:
                _copy(client, self._name, name)
                yield self.locate(name)
            finally:
                with suppress(PyMongoError):  # The end of the search tries again.
                    client.drop_database(name)

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`. Collections are read one by one, as a single server has no snapshots."""

        def read(is_ignored: IsIgnored) -> Tables:
            with _translated_errors():
                prefixes = {location.name: ""}
                if location.name == _WHOLE_SERVER:
                    names = client.list_database_names()
                    prefixes = {name: f"{name}." for name in names if name not in _SYSTEM_DATABASES}
                stored = {**_OWN_COLLECTIONS, "type": {"$ne": "view"}}
                return {
                    prefix + name: _table(client[database][name].find(limit=ROWS_MAX + 1))
                    for database, prefix in prefixes.items()
                    for name in sorted(client[database].list_collection_names(filter=stored))
                    if not is_ignored(prefix + name)
                }

        with self._connect() as client:
            yield read

    def checksums(self, is_ignored: IsIgnored) -> object:
        """See `Engine`."""
        with self.reader(self.original) as read:
            return read(is_ignored)

    def advance_sequences(self, location: Location, step: int) -> list[Column]:  # noqa: ARG002
        """Do nothing, because object ids already differ between runs."""
        return []

    def databases(self) -> list[str]:
        """Return a single name, which stands for the whole server."""
        with self._connect() as client:
            client.list_database_names()  # Checks the login.
        return [_WHOLE_SERVER]

    def create(self, name: str) -> None:
        """Do nothing: a database can be read before it exists."""

    def confine(self, location: Location, writable: Collection[str]) -> str:  # noqa: ARG002
        """Do nothing: the server runs no code that could write another database."""
        return ""

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """See `Engine`. The server would keep their locks for at least a minute."""
        uuids = [Binary(id_, UUID_SUBTYPE) for id_ in ids]
        with self._connect() as client:
            client.admin.command("killSessions", [{"id": uuid} for uuid in uuids])
            # In a compose stack, the sessions may belong to another user than ours.
            with suppress(OperationFailure):
                stages: list[dict[str, Any]] = [
                    {"$currentOp": {"allUsers": True}},
                    {"$match": {"lsid.id": {"$in": uuids}}},
                ]
                if left := [{"lsid": entry["lsid"]} for entry in client.admin.aggregate(stages)]:
                    client.admin.command("killAllSessionsByPattern", left)

    def is_at(self, target: Path | Server) -> bool:
        """See `Engine`."""
        if isinstance(target, Path):
            return target.name == f"mongodb-{self._server.port}.sock"
        return any(target.is_at(*member) for member in self._members)

    def sessions(self) -> Collection[int]:
        """Return no sessions, because a MongoDB connection does not belong to a database."""
        return ()


def _direct(server: Dependency) -> Dependency:
    """Return an address that connects directly to one host, without replica set discovery.

    The address also names its `authSource`, so that the login works for a copy of the database.
    """
    start, _, query = server.value(None, {}).partition("?")
    dropped = re.compile("(?i)(?:replicaSet|directConnection)=|$")
    options = [option for option in query.split("&") if not dropped.match(option)]
    if server.user and "authsource=" not in query.lower():
        options.append(f"authSource={quote(server.database)}")
    address = f"{start}?{'&'.join([*options, 'directConnection=true'])}"
    return server._replace(parts=read_dependency(server.variable, address).parts)


def _connections(client: _Client) -> Iterable[dict[str, Any]]:
    return client.admin.aggregate([{"$currentOp": {"allUsers": True, "idleConnections": True}}])


def _copy(client: _Client, source: str, target: str) -> None:
    raw = client.get_database(source, CodecOptions(RawBSONDocument))
    for entry in client[source].list_collections(filter=_OWN_COLLECTIONS):
        name = entry["name"]
        client[target].command({"create": name, **entry["options"]})
        if entry["type"] == "view":
            continue
        indexes = client[source][name].list_indexes()
        if others := [index for index in indexes if dict(index["key"]) != {"_id": 1}]:
            client[target].command("createIndexes", name, indexes=others)
        # Old documents may not satisfy a validator that was added later.
        skips_validator = "validator" in entry["options"]
        for batch in batched(raw[name].find(), BATCH_DOCUMENTS_MAX, strict=False):
            client[target][name].insert_many(batch, bypass_document_validation=skips_validator)


def _drop_search(client: _Client, search: str) -> None:
    """Drop the copies of a search, and then its mark. The next search drops any leftovers."""
    with suppress(PyMongoError):
        for name in sorted(client.list_database_names(), reverse=True):
            if (match := COPY_NAME.fullmatch(name)) and match["search"] == search:
                client.drop_database(name)


def _table(documents: Iterable[dict[str, Any]]) -> Table:
    def plain(value: object) -> object:
        return int(value) if isinstance(value, Int64) else str(value)

    return Table(["_id"], [msgspec.json.encode(row, enc_hook=plain).decode() for row in documents])


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except (PyMongoError, BSONError) as error:
        reason = re.split(r", full error| \(configured timeouts|, Timeout:", str(error))[0]
        raise InvalidRequest(f"MongoDB: {reason}") from error
