"""Runs queries: finds the topics that they name, and gives DuckDB a table for each."""

import asyncio
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches
from functools import partial
from typing import NamedTuple, TypeVar

import duckdb
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds

from tidings.data.columns.converter import RAW_COLUMNS
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.sql import duck
from tidings.data.sql.names import fields_of, identifier, is_asked, quoted, with_numbered
from tidings.data.sql.reading import read_catalog
from tidings.data.sql.source import Reader
from tidings.data.sql.table import TopicTable
from tidings.errors import (
    InvalidRequest,
    TidingsError,
    Unavailable,
    UnknownTopicOrPartition,
)

BATCH_ROWS = 10_000
"""Rows of a batch of the answer. DuckDB reads on until one is full."""

STOP_PAUSE_S = 0.1
"""How often a query is told to stop until it does."""

ATTEMPTS_MAX = 1000
"""How often a query begins: again for each topic that it names, and when one needs more columns."""

_SHOW = re.compile(r"\s*show\s+(all\s+)?(tables|topics)\s*;?\s*", re.IGNORECASE)

_CHANGES = (
    duckdb.StatementType.CREATE,
    duckdb.StatementType.INSERT,
    duckdb.StatementType.UPDATE,
    duckdb.StatementType.DELETE,
)

_TRANSACTION = duckdb.StatementType.TRANSACTION

T = TypeVar("T")


class Session:
    """Asks the topics of a source. Use it in one thread, but for `stop`."""

    def __init__(
        self,
        reader: Reader,
        config: Mapping[str, str] | None = None,
        *,
        time_zone: str | None = None,
        is_locked: bool = False,
    ) -> None:
        """Open DuckDB with these settings besides our own.

        The time zone is that of the system if there is none. With `is_locked`, queries can neither
        change settings nor reach anything outside: no files, no network.

        Raises:
            InvalidRequest: There is no such time zone.
        """
        self.tables: dict[str, TopicTable] = {}
        """The tables of the last query, by the names it has for them."""
        self._reader = reader
        settings = dict(config or {})
        self._spill: tempfile.TemporaryDirectory[str] | None = None
        if "temp_directory" not in settings:
            # DuckDB writes there what does not fit into memory. Nobody else may read it.
            self._spill = tempfile.TemporaryDirectory(prefix="tidings-sql-")
            settings["temp_directory"] = self._spill.name
        self._connection = duck.connect(settings)
        if time_zone is not None:
            self._set_time_zone(time_zone)
        if is_locked:
            # As an option of `connect`, this would allow a file named `:memory:`.
            self._connection.execute("SET enable_external_access = false")
            self._connection.execute("SET lock_configuration = true")
        self._schemas = Schemas(partial(read_catalog, reader))
        self._topics: Sequence[str] | None = None

    def _set_time_zone(self, name: str) -> None:
        text = name.replace("'", "''")
        try:
            self._connection.execute(f"SET TimeZone = '{text}'")
        except duckdb.Error as error:
            raise InvalidRequest(f"there is no time zone {name}") from error

    def topics(self) -> Sequence[str]:
        """Return the names of all topics, as they were when the last query began."""
        if self._topics is None:
            self._topics = self._reader.topics()
        return self._topics

    def fields(self, topic: str) -> dict[str, str]:
        """Return the columns of a topic and the fields inside them, as SQL names them, with types.

        Any thread may call this.
        """
        schemas = Schemas(partial(read_catalog, self._reader))
        return fields_of(TopicTable(topic, self._reader, schemas).schema)

    def ask(
        self, query: str, take: Callable[[pa.RecordBatchReader], T], batch_rows: int = BATCH_ROWS
    ) -> T:
        """Return what `take` makes of the rows.

        If a record needs other columns than those before it, `take` is called again, with rows from
        the first on.

        Raises:
            InvalidRequest: The query is wrong; the text says why.
            UnknownTopicOrPartition: There is no such topic.
            Exception: What the source raised.
        """
        for name in self.tables:
            self._unregister(name)
        self.tables.clear()
        self._topics = None
        self._schemas = Schemas(partial(read_catalog, self._reader))
        query = quoted(query, self.topics)
        for _ in range(ATTEMPTS_MAX):
            try:
                found = self._run(with_numbered(query, self._numbered()), take, batch_rows)
            except duckdb.Error as error:
                if self._add_missing(query, error):
                    continue
                if not self._changes_by(error):
                    raise InvalidRequest(self._reason(error)) from error
            else:
                again = [table.was_recreated() for table in self.tables.values()]
                if not any(again) and not self._has_changed():
                    return found
            self._begin_again()
        raise Unavailable("the topics change too often: ask again later")

    def _changes_by(self, error: duckdb.Error) -> bool:
        """Return whether another attempt may end without this error.

        Raises:
            Exception: Why a topic cannot be read.
        """
        tables = self.tables.values()
        if any(table.was_recreated() for table in tables):
            return True
        for table in self.tables.values():
            if table.failure is not None:
                raise table.failure from error
        return self._has_changed() or self._survey(error)

    def _reason(self, error: duckdb.Error) -> str:
        """Return what is wrong with a query."""
        column = duck.missing_column(error)
        if column is not None:
            fields = [field for table in self.tables.values() for field in fields_of(table.schema)]
            meant = [name for name in fields if name.endswith(f".{identifier(column)}")]
            if meant:
                return f"there is no column {column}. Did you mean {' or '.join(meant[:3])}?"
        return duck.plain(error)

    def _numbered(self) -> dict[str, str]:
        """Return the fields that have other names in all tables of the query, with these names."""
        names = [pair for table in self.tables.values() for pair in table.names]
        plain = {name for name, other in names if name == other}
        return {name: other for name, other in names if name != other and name not in plain}

    def _begin_again(self) -> None:
        """Get ready for another attempt, with what is known by now."""
        for name, table in self.tables.items():
            if table.was_recreated():
                self.tables[name] = self._table(table.topic)
            table.restart()
            self._register(name)

    async def ask_soon(
        self, query: str, take: Callable[[pa.RecordBatchReader], T], batch_rows: int = BATCH_ROWS
    ) -> T:
        """Do the same in a thread; the query ends if this is cancelled."""
        loop = asyncio.get_running_loop()
        asking = loop.run_in_executor(None, partial(self.ask, query, take, batch_rows))
        try:
            return await asyncio.shield(asking)
        except asyncio.CancelledError:
            # The connection must not be closed before. A query that DuckDB has not begun yet does
            # not notice that it is stopped.
            while not asking.done():
                self.stop()
                with suppress(Exception):
                    async with asyncio.timeout(STOP_PAUSE_S):
                        await asyncio.shield(asking)
            raise

    def stop(self) -> None:
        """End the running query; any thread may call this."""
        for table in list(self.tables.values()):
            table.is_stopped = True
        self._connection.interrupt()

    def close(self) -> None:
        """Release everything."""
        self._connection.close()
        if self._spill is not None:
            self._spill.cleanup()

    def _run(self, query: str, take: Callable[[pa.RecordBatchReader], T], batch_rows: int) -> T:
        """Run all statements, and return what `take` makes of the rows of the last one."""
        if _SHOW.fullmatch(query):
            return take(pa.table({"topic": list(self.topics())}).to_reader())
        statements = self._connection.extract_statements(query)
        if not statements:
            return take(pa.table({}).to_reader())
        if any(statement.type == _TRANSACTION for statement in statements):
            raise InvalidRequest("leave out BEGIN, COMMIT and ROLLBACK: a query is one transaction")
        if not any(statement.type in _CHANGES for statement in statements):
            return self._rows(query, take, batch_rows)
        # What a query writes into tables of the session is gone if it has to begin again.
        self._connection.begin()
        try:
            found = self._rows(query, take, batch_rows)
        except BaseException:
            self._connection.rollback()
            raise
        if self._has_changed():
            self._connection.rollback()
        else:
            self._connection.commit()
        return found

    def _rows(self, query: str, take: Callable[[pa.RecordBatchReader], T], batch_rows: int) -> T:
        with duck.read(self._connection, query, batch_rows) as rows:
            return take(duck.with_unique_names(rows))

    def _add_missing(self, query: str, error: duckdb.Error) -> bool:
        """Add a table if an error says that there is none; return False if it says something else.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
        """
        name = duck.missing_table(error)
        if name is None or name in self.tables:
            return False
        topics = self.topics()
        alike = [topic for topic in topics if topic.casefold() == name.casefold()]
        if not alike:
            if duck.is_file(error):
                return False
            raise UnknownTopicOrPartition(f"there is no topic {name}{_hint(name, topics)}")
        topic = name if name in alike else alike[0]
        named = [each for each in alike if is_asked(query, each)]
        if len(named) > 1 or (topic != name and len(alike) > 1):
            raise InvalidRequest(
                f"SQL cannot tell {' and '.join(alike)} apart: ask each in a query of its own"
            )
        self.tables[name] = self._table(topic)
        self._register(name)
        return True

    def _table(self, topic: str) -> TopicTable:
        try:
            return TopicTable(topic, self._reader, self._schemas)
        except TidingsError:
            # It may just have been made again. If not, this tells what is wrong.
            return TopicTable(topic, self._reader, self._schemas)

    def _register(self, name: str) -> None:
        """Give DuckDB a table, or give it again after its columns have changed."""
        self._unregister(name)
        self._connection.register(name, _Dataset(self.tables[name]))

    def _unregister(self, name: str) -> None:
        """Drop our views of a topic. A query may have made a table of the same name."""
        view = f"DROP VIEW IF EXISTS temp.main.{identifier(name)}"
        with suppress(duckdb.CatalogException):
            self._connection.execute(view)
        self._connection.unregister(name)

    def _survey(self, error: duckdb.Error) -> bool:
        """Examine all records if the sample's types may have caused an error; True if they did."""
        tables = list(self.tables.values())
        if (column := duck.missing_column(error)) is not None:
            # These are in the schema only once a record needs them, or a query.
            if column not in RAW_COLUMNS.values():
                return False
            lacking = [table for table in tables if column not in table.converter.raw_columns]
            for table in lacking:
                table.converter.raw_columns.add(column)
            return bool(lacking)
        if not isinstance(error, duckdb.BinderException):
            return False
        if duck.missing_field(error) is None:
            tables = [table for table in tables if not table.is_complete]
        return any(table.survey() for table in tables)

    def _has_changed(self) -> bool:
        return any(table.converter.has_changed for table in self.tables.values())

    def warnings(self) -> list[str]:
        """Return a sentence for each column of the last query in which records did not fit."""
        tables = self.tables.items()
        return [warning for name, table in tables for warning in table.converter.warnings(name)]


class _Dataset(ds.Dataset):  # type: ignore[misc] # pyarrow declares no types
    """A topic as DuckDB takes it: it asks for a scanner with the columns and filters of a query.

    DuckDB trusts that the columns keep the types that they had at first.
    """

    def __init__(self, table: TopicTable) -> None:
        self._table = table
        self._schema = table.schema

    @property
    def schema(self) -> pa.Schema:
        return self._schema

    def scanner(
        self,
        columns: Sequence[str] | None = None,
        filter: pc.Expression | None = None,  # noqa: A002 -- pyarrow's own name
        **_others: object,
    ) -> "_Scanner":
        wanted = self._schema.names if columns is None else columns
        schema = pa.schema([self._schema.field(name) for name in wanted])
        return _Scanner(schema, self._table.scan(schema, filter))


class _Scanner(NamedTuple):
    schema: pa.Schema
    batches: Iterator[pa.RecordBatch]

    def to_reader(self) -> pa.RecordBatchReader:
        return pa.RecordBatchReader.from_batches(self.schema, self.batches)


def _hint(name: str, topics: Sequence[str]) -> str:
    near = get_close_matches(name, topics)
    return f". Did you mean {' or '.join(map(identifier, near))}?" if near else ""
