"""The interface of a database engine, which copies the original and reads its rows."""

import re
import secrets
import shlex
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import NamedTuple, Protocol

from tidings.errors import InvalidRequest
from tidings.system.fence import Server
from tidings.trouble.history.listings import ROWS_MAX
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.gate import Gate

PREFIX = "tidings_trouble_"

COPY_NAME = re.compile(rf"(?P<search>{PREFIX}[0-9a-f]{{12}})(_[0-9]+(_log)?)?")
"""Matches the name of a search's snapshot, and the names of its runs' copies."""

MARK = "A scratch copy of tidings trouble. It may be dropped once that command has ended."

MARK_TABLE = "tidings_scratch_copy"
"""The table that marks a scratch copy on servers without database comments."""

CONNECT_TIMEOUT_S = 10

READ_TIMEOUT_S = 30

SMALL_TABLE_ROWS_MAX = 5000
"""A table with more rows is not read in full after each commit."""

SEQUENCE_GAP = 1000
"""The distance between the amounts by which two sequences are shifted."""

Column = tuple[str, str]
"""The names of a table and of one of its columns."""


class ForeignWrite(InvalidRequest):
    """Code in a copy could write a database of which the search has no copy."""

    def __init__(self, message: str, database: str) -> None:
        super().__init__(message)
        self.database = database


class Table(NamedTuple):
    """The contents of a table."""

    primary_key: Sequence[str]
    rows: Sequence[str]
    """The rows, each as a JSON object."""
    replaced: Sequence[str] = ()
    """If `rows` has only the changes since an earlier state: the old versions of the updated and
    deleted rows. Both lists may also contain unchanged rows."""


Tables = Mapping[str, Table]

IsIgnored = Callable[[str], bool]
"""Returns whether a table is excluded from the comparison."""


class Location(NamedTuple):
    """Where a database is."""

    address: str
    """The address, in the syntax that the user chose."""
    name: str
    """The database's name on the server, or its file."""
    dependency: Dependency | None = None
    """The server, for a relay; None if the database has no server."""
    variables: Mapping[str, str] = {}
    """The variables that lead the engine's own command-line client to the database."""


class Engine(Protocol):
    """The server or file of the user's database. Methods raise `InvalidRequest` if they fail."""

    @property
    def original(self) -> Location:
        """The user's database."""

    def locate(self, name: str) -> Location:
        """Return the location of the copy `name`.

        Its address has the same syntax as the address of the original.
        """

    def gate(self) -> Gate | None:
        """Return a new gate for a relay to a copy; None if no session can leave the copy."""

    def checksums(self, is_ignored: IsIgnored) -> object:
        """Return a value that changes with the rows of the original."""

    def snapshot(self, originals: Collection[str]) -> AbstractContextManager[None]:
        """Take a snapshot of the original database, and remove the leftovers of earlier searches.

        `originals` are all databases on this server that the gates have to protect.
        """

    def copy(self, number: int, folder: Path) -> AbstractContextManager[Location]:
        """Copy the snapshot for a run, whose files belong in `folder`."""

    def reader(self, location: Location) -> AbstractContextManager[Callable[[IsIgnored], Tables]]:
        """Provide a function that reads all tables at one point in time, in any one thread."""

    def advance_sequences(self, location: Location, step: int) -> list[Column]:
        """Make each sequence of a copy skip ids, by the amount from `shift_of`.

        Return the generated columns that cannot skip ids. A column whose default is the connection
        id is one of them.
        """

    def confine(self, location: Location, writable: Collection[str]) -> str:
        """Allow the routines and triggers in a copy to write only to the `writable` databases.

        Return a description of the writes that cannot be prevented. Call this method after the
        set-up command, which may add routines, and before the service starts.
        """

    def end_sessions(self, ids: Collection[bytes]) -> None:
        """Abort the transactions of a process that has ended; see `Session.server_sessions`."""

    def is_at(self, target: Path | Server) -> bool:
        """Whether a target is the original's file, or one of its server's sockets."""

    def sessions(self) -> Collection[int]:
        """Return the ids of the other clients' sessions on the original, as far as visible."""


class ServerEngine(Engine, Protocol):
    """An engine whose server has several databases."""

    def databases(self) -> list[str]:
        """Return the databases that services may use."""

    def create(self, name: str) -> None:
        """Create a database unless it exists, so that it can be read."""


def new_search_name() -> str:
    """Return the name of a search's snapshot, which no other search has."""
    return PREFIX + secrets.token_hex(6)


def copies_named_in(text: str) -> set[str]:
    """Return the names of snapshots and copies that occur in a text."""
    return {match[0] for match in COPY_NAME.finditer(text)}


def shift_of(step: int, rank: int, count: int, room: int) -> int:
    """Return how many ids one of `count` sequences skips; 0 if too few ids are left.

    `room` is the number of ids that the sequence has left. The shift differs for every rank and
    step. It is small, because an application may format ids to a fixed width.
    """
    shift = step and step * count + rank * SEQUENCE_GAP
    return next((amount for amount in (shift, shift // 10) if 2 * amount < room), 0)


def check_size(tables: Tables) -> None:
    """Raise InvalidRequest if more than `ROWS_MAX` rows of a table would have to be read."""
    for name, table in tables.items():
        if max(len(table.rows), len(table.replaced)) > ROWS_MAX:
            raise InvalidRequest(
                f"too many rows of {name} would have to be read after each commit (limit: "
                f"{ROWS_MAX:,}). Migrate and fill the table before the search, in a database that "
                f"you own. If it holds no results, add --ignore {shlex.quote(name)}."
            )
