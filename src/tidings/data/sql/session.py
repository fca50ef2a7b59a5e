"""Runs SQL queries, registering each topic that a query refers to as a DuckDB table."""

import asyncio
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

import duckdb
import pyarrow as pa

from tidings.data.columns.registered.schemas import Schemas
from tidings.data.sql import duckdb_compat, latest, remedies, syntax
from tidings.data.sql.floats import DoublePrecision
from tidings.data.sql.names import fields_of, literal, numbered
from tidings.data.sql.parameters import Parameters, bind_parameters
from tidings.data.sql.query_tables import QueryTables
from tidings.data.sql.reader import ScanOvertaken, read_catalog
from tidings.data.sql.source import BlockingSource
from tidings.data.sql.steps import QueryStep, steps_of
from tidings.data.sql.table import TopicTable
from tidings.errors import InvalidRequest, Unavailable, UnknownTopicOrPartition
from tidings.inputs.query_hints import QueryHints, read_hints
from tidings.system.shielding import shielded

BATCH_ROWS = 10_000
"""The number of rows per result batch. DuckDB keeps reading until a batch is full."""

STOP_PAUSE_S = 0.1
"""The interval between repeated interrupts of a query that has not stopped yet."""

ATTEMPTS_MAX = 1000
"""The maximum number of attempts per step. A step restarts each time it discovers a topic, and
whenever columns change."""

_SHOW = ("show tables", "show topics", "show all tables", "show all topics")


class _Stale(Exception):
    """The current attempt must be rolled back; see `QueryTables.are_stale`."""


class _TrialPassed(Exception):
    """A trial has found no error, and must be rolled back."""


class QuerySession:
    """Queries the topics of a source. Only `stop` and `fields` are thread-safe."""

    def __init__(
        self,
        reader: BlockingSource,
        config: Mapping[str, str] | None = None,
        *,
        time_zone: str | None = None,
        is_locked: bool = False,
    ) -> None:
        """Open DuckDB with additional settings.

        The default time zone is the system's. With `is_locked`, queries cannot change settings or
        access files or the network.

        Raises:
            InvalidRequest: There is no such time zone.
        """
        self._is_locked = is_locked
        self._has_started_effects = False
        self._is_trial = False
        self._reader = reader
        settings = dict(config or {})
        self._spill: tempfile.TemporaryDirectory[str] | None = None
        if "temp_directory" not in settings:
            # DuckDB spills to this directory, which only its owner may read.
            self._spill = tempfile.TemporaryDirectory(prefix="tidings-sql-")
            settings["temp_directory"] = self._spill.name
        self._connection = duckdb_compat.connect(settings)
        if time_zone is not None:
            self._set_time_zone(time_zone)
        if is_locked:
            # Passing this as an option of `connect` would allow access to a file named `:memory:`.
            self._connection.execute("SET enable_external_access = false")
            self._connection.execute("SET lock_configuration = true")
        latest.define_macro(self._connection)
        self._precision = DoublePrecision(self._connection)
        self._tables = QueryTables(self._connection, reader, QueryHints())

    @property
    def tables(self) -> Mapping[str, TopicTable]:
        """The tables of the last query, keyed by the names used in the query."""
        return self._tables.tables

    def _set_time_zone(self, name: str) -> None:
        try:
            self._connection.execute(f"SET TimeZone = {literal(name)}")
        except duckdb.Error as error:
            raise InvalidRequest(f"unknown time zone {name}") from error

    def topics(self) -> Sequence[str]:
        """Return the names of all topics as of the start of the last query."""
        return self._tables.topics

    def fields(self, topic: str) -> dict[str, str]:
        """Return the SQL name and type of each column and nested field of a topic."""
        schemas = Schemas(partial(read_catalog, self._reader))
        return fields_of(TopicTable(topic, self._reader, schemas).schema)

    def execute[T](
        self,
        query: str,
        take: Callable[[pa.RecordBatchReader], T],
        batch_rows: int = BATCH_ROWS,
        *,
        is_printed: bool = False,
        parameters: Parameters | None = None,
    ) -> T:
        """Run a query, and return the result of calling `take` with its last statement's rows.

        If a record changes the columns, the query restarts and `take` is called again. With
        `is_printed`, `take` must read the rows with `results.rows_of`.

        Raises:
            InvalidRequest: The query is invalid, or uses a value that does not fit its type.
            UnknownTopicOrPartition: There is no such topic.
            TidingsError: The source failed.
        """
        try:
            return self._execute(query, take, batch_rows, parameters, is_printed=is_printed)
        except duckdb.Error as error:
            # After some statements, such as SET, the session's own statements can fail too.
            raise InvalidRequest(duckdb_compat.plain(error)) from error

    def _execute[T](
        self,
        query: str,
        take: Callable[[pa.RecordBatchReader], T],
        batch_rows: int,
        parameters: Parameters | None,
        *,
        is_printed: bool,
    ) -> T:
        self._tables.unregister()
        hints, start = read_hints(query)
        hint_text, query = query[:start], query[start:]
        self._tables = QueryTables(self._connection, self._reader, hints)
        for topic in hints.topics:
            if topic not in self.topics():
                raise UnknownTopicOrPartition(f"topic {topic} of a hint does not exist")
        if parameters is not None:
            query = bind_parameters(self._connection, query, parameters)
        query = syntax.Parser(self._connection).quoted(query, self.topics)
        words = [token.text.lower() for token in syntax.tokens(query) if token.text != ";"]
        if " ".join(words) in _SHOW:
            return take(pa.table({"topic": list(self.topics())}).to_reader())
        steps = steps_of(self._connection, query, is_locked=self._is_locked)
        if not steps:
            return take(pa.table({}).to_reader())
        for step in steps[:-1]:
            self._run_or_explain(step, self._discard, hint_text)
            self._tables.unregister()

        def read(statement: str) -> T:
            connection = self._connection
            with duckdb_compat.read(
                connection, statement, batch_rows, is_printed=is_printed
            ) as rows:
                return take(duckdb_compat.with_unique_names(rows))

        return self._run_or_explain(steps[-1], read, hint_text)

    def _discard(self, statement: str) -> None:
        self._connection.execute(statement).fetchall()

    def _run_or_explain[T](self, step: QueryStep, run_last: Callable[[str], T], hints: str) -> T:
        try:
            return self._run(step, run_last)
        except remedies.NullsUsed as error:
            message = remedies.explain(error, lambda more: self._try(step, run_last, more + hints))
            raise InvalidRequest(message) from None

    def _try(self, step: QueryStep, run_last: Callable[[str], object], hints: str) -> None:
        """Run a step with other hints. It leaves no changes, and stops before any side effect."""
        self._tables.unregister()
        self._tables = QueryTables(self._connection, self._reader, read_hints(hints)[0])
        self._is_trial = True
        try:
            with suppress(_TrialPassed):
                self._run(step, run_last)
        finally:
            self._is_trial = False

    def _check_values(self, step: QueryStep) -> None:
        self._tables.check_values(step.statements)
        if self._is_trial and self._tables.active:
            raise _TrialPassed

    def _run[T](self, step: QueryStep, run_last: Callable[[str], T]) -> T:
        """Repeat a step until it has seen all its topics with their final columns."""
        query = ";".join(step.statements)
        for _ in range(ATTEMPTS_MAX):
            names = numbered(table.names for table in self._tables.active.values())
            statements = [syntax.with_fields_renamed(text, names) for text in step.statements]
            try:
                result = self._attempt(step._replace(statements=statements), run_last)
            except _Stale:
                pass
            # DuckDB reports an error in a stream of rows as OSError.
            except (duckdb.Error, OSError, ScanOvertaken) as error:
                is_bound = not isinstance(error, duckdb.BinderException | duckdb.CatalogException)
                can_repeat = not (self._has_started_effects and is_bound)
                if not (can_repeat and self._tables.can_avoid(error, query)):
                    if isinstance(error, duckdb.Error):
                        raise InvalidRequest(self._tables.explain(error)) from error
                    if isinstance(error, OSError) and error.errno is None:
                        raise InvalidRequest(str(error).partition("\n")[0]) from error
                    raise
            else:
                self._tables.finish(";".join(statements))
                return result
            self._tables.restart()
        raise Unavailable("the topics keep changing: run the query again later")

    def _attempt[T](self, step: QueryStep, run_last: Callable[[str], T]) -> T:
        """Run a step in a transaction, which also keeps `now()` constant."""
        self._has_started_effects = False
        if not self._tables.active and not step.writes_tables:
            return self._statements(step, run_last)
        self._connection.begin()
        try:
            result = self._statements(step, run_last)
        except BaseException:
            self._connection.rollback()
            raise
        self._connection.commit()
        return result

    def _statements[T](self, step: QueryStep, run_last: Callable[[str], T]) -> T:
        tables = self._tables
        self._precision.reset()
        tables.prepare(step.statements, binds=step.has_side_effects and bool(tables.active))
        *earlier, last = step.statements
        for statement in earlier:
            self._discard(tables.plan(statement, self._precision))
            self._precision.reset()
        planned = tables.plan(last, self._precision)
        if not step.has_side_effects:
            result = run_last(planned)
            if tables.are_stale:
                raise _Stale
            self._check_values(step)
            return result
        if tables.are_stale:
            raise _Stale
        with tables.staged():
            self._check_values(step)
            self._has_started_effects = bool(tables.active)
            # Staging may have changed the types.
            self._precision.reset()
            result = run_last(tables.plan(last, self._precision))
        has_changed = any(table.converter.has_changed for table in tables.active.values())
        assert not has_changed, "staged records do not change the columns"
        return result

    async def execute_async[T](
        self,
        query: str,
        take: Callable[[pa.RecordBatchReader], T],
        batch_rows: int = BATCH_ROWS,
        *,
        is_printed: bool = False,
        parameters: Parameters | None = None,
    ) -> T:
        """Call `execute` in a thread. Cancellation stops the query."""
        execute = partial(
            self.execute, query, take, batch_rows, is_printed=is_printed, parameters=parameters
        )
        running = asyncio.get_running_loop().run_in_executor(None, execute)
        try:
            return await shielded(running)
        except asyncio.CancelledError:
            # Wait for the thread before the connection is closed. Repeat the interrupt, because a
            # query that has not started yet would miss it.
            while not running.done():
                self.stop()
                # A second Ctrl-C must not let the next query share the connection with this one.
                with suppress(Exception, asyncio.CancelledError):
                    async with asyncio.timeout(STOP_PAUSE_S):
                        await shielded(running)
            running.exception()  # The interrupt's error is expected, so asyncio must not log it.
            raise

    def stop(self) -> None:
        """Stop the running query."""
        for table in list(self.tables.values()):
            table.is_stopped = True
        self._connection.interrupt()

    def close(self) -> None:
        """Close DuckDB and delete its temporary files."""
        self._connection.close()
        if self._spill is not None:
            self._spill.cleanup()

    def warnings(self) -> list[str]:
        """Return the warnings of the last query, such as type mismatches."""
        return list(self._tables.warnings)
