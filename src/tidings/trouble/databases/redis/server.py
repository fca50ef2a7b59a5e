"""Scratch copies of a Redis server.

Each copy is a private server with all databases of the original. A spare database number on the
user's server would not do, because FLUSHALL and SELECT reach other numbers. The name of a location
is the server's port.
"""

import shutil
import socket
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tidings.errors import InvalidRequest
from tidings.system.fence import Server
from tidings.system.process import Process
from tidings.trouble.databases.engine import (
    CONNECT_TIMEOUT_S,
    PREFIX,
    READ_TIMEOUT_S,
    Column,
    IsIgnored,
    Location,
    Table,
    Tables,
)
from tidings.trouble.databases.redis.keys import keys_of, pipelined, read_tables
from tidings.trouble.history.outputs import EXPIRING_SUFFIX
from tidings.trouble.relays.addresses import HOST, Dependency, read_dependency
from tidings.trouble.server_types import COPYABLE, REDIS

START_TIMEOUT_S = 60

_POLL_S = 0.01

_PROGRAMS = COPYABLE[REDIS].programs


class Redis:
    """The `Engine` for Redis."""

    def __init__(self, server: Dependency) -> None:
        if server.value(None, {}).startswith("rediss:") or not (server.database or "0").isdecimal():
            raise InvalidRequest(
                f"{server.variable} needs a Redis without TLS, as in redis://localhost:6379/0"
            )
        self._server = server
        self._socket: Path | None = None
        self._program = next(filter(None, map(shutil.which, _PROGRAMS)), "")
        self._functions = b""
        # The commands that fill each database of a copy.
        self._snapshot: dict[int, list[tuple[object, ...]]] = {}

    @property
    def original(self) -> Location:
        """See `Engine`."""
        return Location(self._server.value(None, {}), str(self._server.port), self._server)

    def locate(self, name: str) -> Location:
        """See `Engine`."""
        address = self._server.value(int(name), {})
        parts = read_dependency(self._server.variable, address).parts
        server = self._server._replace(host=HOST, port=int(name), parts=parts, is_copy=True)
        return Location(address, name, server)

    def gate(self) -> None:
        """Return no gate, because a copy has a server of its own."""

    @contextmanager
    def snapshot(self, originals: Collection[str]) -> Iterator[None]:  # noqa: ARG002
        """See `Engine`."""
        if not self._program:
            raise InvalidRequest(
                "each run needs a private Redis, but neither redis-server nor valkey-server is in "
                "PATH. Install one of them."
            )
        with _clients(self.original) as client_of, _translated_errors():
            with suppress(redis.ResponseError):  # Hosted servers do not show their settings.
                if path := client_of(0).config_get("unixsocket").get("unixsocket"):
                    self._socket = Path(path).resolve()
            with suppress(redis.ResponseError):  # Functions exist since Redis 7.
                if client_of(0).function_list():
                    self._functions = client_of(0).function_dump()
            for number in _numbers(client_of(0)):
                keys = keys_of(client_of(number))
                commands = ((verb, key) for key in keys for verb in ("PTTL", "DUMP"))
                results = pipelined(client_of(number), commands)
                self._snapshot[number] = [
                    ("RESTORE", key, max(ttl_ms, 0), dump)
                    for key, ttl_ms, dump in zip(keys, results[::2], results[1::2], strict=True)
                    if dump and ttl_ms
                ]
        yield

    @contextmanager
    def copy(self, number: int, folder: Path) -> Iterator[Location]:  # noqa: ARG002
        """See `Engine`."""
        with ExitStack() as stack:
            location = self._start(Path(stack.enter_context(tempfile.TemporaryDirectory())), stack)
            with _clients(location) as client_of, _translated_errors():
                try:
                    if self._functions:
                        pipelined(client_of(0), [("FUNCTION", "RESTORE", self._functions)])
                    for database, commands in self._snapshot.items():
                        pipelined(client_of(database), commands)
                except redis.ResponseError as error:  # Its text has the user's data.
                    raise InvalidRequest(
                        f"{self._program} cannot load its keys or functions. Put a server first in "
                        "PATH that is as new as yours, and has the same modules."
                    ) from error
            yield location

    def _start(self, folder: Path, stack: ExitStack) -> Location:
        with socket.create_server((HOST, 0)) as probe:
            port = probe.getsockname()[1]
        user, password = self._server.user, self._server.password
        lines = [f"bind {HOST}", f"port {port}", 'save ""', f"dir {_quoted(str(folder))}"]
        lines += [f"requirepass {_quoted(password)}"]
        if user not in ("", "default"):
            lines += [f"user {_quoted(user)} on {_quoted(f'>{password}')} ~* &* +@all"]
        settings, log = folder / "redis.conf", folder / "log"
        settings.write_text("\n".join(lines), "utf-8")
        with log.open("wb") as output:
            process = Process([self._program, str(settings)], {}, output)
        stack.callback(process.stop, 0)
        deadline_s = time.perf_counter() + START_TIMEOUT_S
        # Only the log shows that it is our server which has got the port.
        while "Ready to accept" not in (text := log.read_text("utf-8", "replace")):
            if process.wait(_POLL_S) is not None or time.perf_counter() > deadline_s:
                last_line = text.strip().rpartition("\n")[2]
                raise InvalidRequest(
                    f"{self._program} did not start: {last_line}. "
                    "Put a working server into PATH, at least as new as yours."
                )
        return self.locate(str(port))

    @contextmanager
    def reader(self, location: Location) -> Iterator[Callable[[IsIgnored], Tables]]:
        """See `Engine`."""
        lasting: dict[int, set[bytes]] = defaultdict(set)

        def read(is_ignored: IsIgnored) -> Tables:
            tables: dict[str, Table] = {}
            with _translated_errors():
                for number in _numbers(client_of(0)):
                    prefix = "" if number == int(self._server.database or 0) else f"{number}/"
                    tables |= read_tables(client_of(number), prefix, is_ignored, lasting[number])
            return tables

        with _clients(location) as client_of:
            yield read

    def checksums(self, is_ignored: IsIgnored) -> object:
        """See `Engine`. Keys with an expiry are left out, because they vanish by themselves."""
        with self.reader(self.original) as read:
            return read(lambda name: name.endswith(EXPIRING_SUFFIX) or is_ignored(name))

    def advance_sequences(self, location: Location, step: int) -> list[Column]:  # noqa: ARG002
        """Do nothing, because a counter for ids looks like any other number."""
        return []

    def databases(self) -> list[str]:
        """Return a single name, which stands for the whole server."""
        with _clients(self.original) as client_of, _translated_errors():
            if client_of(0).info("cluster").get("cluster_enabled"):
                raise InvalidRequest(
                    "Redis Cluster is not supported. Use a standalone server for the test."
                )
        return ["0"]

    def create(self, name: str) -> None:
        """Do nothing: all databases exist."""

    def confine(self, location: Location, writable: Collection[str]) -> str:  # noqa: ARG002
        """Do nothing: a copy has a server of its own."""
        return ""

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """Do nothing: a transaction ends with its connection."""

    def is_at(self, target: Path | Server) -> bool:
        """See `Engine`."""
        if isinstance(target, Path):
            return target == self._socket
        return target.is_at(self._server.host, self._server.port)

    def sessions(self) -> Collection[int]:
        """See `Engine`."""
        with _clients(self.original) as client_of, _translated_errors():
            clients = client_of(0).client_list()
        return [int(client["id"]) for client in clients if client["name"] != PREFIX]


@contextmanager
def _clients(location: Location) -> Iterator[Callable[[int], redis.Redis]]:
    """Provide the client for each database number."""
    server = location.dependency
    assert server is not None

    @cache
    def client_of(number: int) -> redis.Redis:
        client = redis.Redis(
            server.host,
            server.port,
            number,
            username=server.user or None,
            password=server.password or None,
            client_name=PREFIX,
            protocol=2,
            socket_connect_timeout=CONNECT_TIMEOUT_S,
            socket_timeout=READ_TIMEOUT_S,
            retry=Retry(NoBackoff(), 1),
        )
        stack.callback(client.close)
        return client

    with ExitStack() as stack:
        yield client_of


def _numbers(client: redis.Redis) -> list[int]:
    return [int(name.removeprefix("db")) for name in client.info("keyspace")]


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except redis.RedisError as error:
        raise InvalidRequest(f"Redis: {error}") from error


def _quoted(text: str) -> str:
    return '"' + "".join(f"\\x{byte:02x}" for byte in text.encode()) + '"'
