"""The topics of one query, and the views and tables under which DuckDB knows them."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from difflib import get_close_matches
from functools import cache, cached_property, partial
from itertools import takewhile
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb

from tidings.data.columns.converter import RAW_COLUMNS, LostValue
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.record_types import SCHEMA_ID, TYPE
from tidings.data.sql import duckdb_compat, floats, latest, syntax, views
from tidings.data.sql.names import fields_of, identifier
from tidings.data.sql.reader import ScanOvertaken, read_catalog
from tidings.data.sql.remedies import NullsUsed, TopicField
from tidings.data.sql.source import BlockingSource
from tidings.data.sql.table import TopicTable
from tidings.data.sql.used_fields import UsedFields
from tidings.errors import InvalidRequest, TidingsError, UnknownTopicOrPartition
from tidings.inputs.query_hints import QueryHints, names_in
from tidings.inputs.type_hints import ItemStep

DELETIONS_MAX = 3
"""How often a query restarts because records were deleted before it reached them."""


class QueryTables:
    """Registers topics as DuckDB reports them missing, and says when a step must restart."""

    def __init__(
        self, connection: duckdb.DuckDBPyConnection, reader: BlockingSource, hints: QueryHints
    ) -> None:
        self.tables: dict[str, TopicTable] = {}
        """The tables of all steps, keyed by the names used in the query."""
        self.warnings: dict[str, None] = {}
        """The warnings of the finished steps."""
        self._connection = connection
        self._reader = reader
        self._hints = hints
        self._schemas = Schemas(partial(read_catalog, reader))
        # The names that the current step uses as tables, and as arguments of `latest`.
        self._viewed: dict[str, TopicTable] = {}
        self._latest: dict[str, latest.LatestRecords | None] = {}
        self._other_tables: list[str] = []
        self._deletions = 0
        self._is_rounded = False

    @cached_property
    def topics(self) -> Sequence[str]:
        """The names of all topics."""
        return self._reader.topics()

    @property
    def active(self) -> dict[str, TopicTable]:
        """The tables of the current step."""
        return {name: self.tables[name] for name in [*self._viewed, *self._latest]}

    def unregister(self) -> None:
        """Remove the topics from DuckDB. A later step gets the same snapshots of them."""
        for name in self._viewed:
            views.drop(self._connection, name)
        for name in self._latest:
            latest.drop(self._connection, name)
        if self._other_tables:
            latest.define_macro(self._connection)
        self._viewed, self._latest, self._other_tables = {}, {}, []

    # Running a step -----------------------------------------------------------------------------

    def prepare(self, statements: Sequence[str], *, binds: bool) -> None:
        """Create the tables of `latest`. With `binds`, look for all topics before that."""
        self._is_rounded = False
        prepared = {
            name: latest.LatestRecords(self._connection, name, self.tables[name])
            for name in self._latest
        }
        self._latest |= prepared
        if binds or (prepared and len(statements) == 1):
            duckdb_compat.bind(self._connection, statements[0])
        for records in prepared.values():
            records.fill()

    def plan(self, statement: str, precision: floats.DoublePrecision) -> str:
        """Set the topics' bounds for a statement, and return the statement to run."""
        precision.is_needed |= any(table.has_floats for table in self.active.values())
        with views.stand_ins(self._connection, self._viewed, statement) as tables:
            views.set_bounds(self._connection, tables, statement)
            statement, is_rounded = precision.prepare(statement)
        self._is_rounded |= is_rounded
        return statement

    @contextmanager
    def staged(self) -> Iterator[None]:
        """Read the topics completely, so that the scans in the block cannot cause a restart."""
        with TemporaryDirectory(prefix="tidings-sql-") as folder:
            try:
                for number, (name, table) in enumerate(self._viewed.items()):
                    table.stage(Path(folder, str(number)))
                    views.create(self._connection, name, table)
                yield
            finally:
                for table in self._viewed.values():
                    table.spool = None

    @property
    def are_stale(self) -> bool:
        """Whether the scans so far may have missed rows, or mixed those of two topics."""
        tables = self.active.values()
        return any(table.converter.has_changed or table.was_recreated() for table in tables)

    def check_values(self, statements: Sequence[str]) -> None:
        """Check the values that some statements have used.

        Raises:
            NullsUsed: A value has become null.
            InvalidRequest: Change events do not determine a value.
        """

        @cache
        def used() -> list[UsedFields]:
            return [UsedFields(self._connection, text) for text in statements]

        lost: dict[TopicField, LostValue] = {}
        for table in self.active.values():
            names = table.names if table.converter.lost else {}
            for path, value in table.converter.lost.items():
                # The entries of a map have no names, so the map stands for them.
                steps = takewhile(lambda step: step is not ItemStep.MAP, path)
                field = tuple(step for step in steps if isinstance(step, str))
                in_sql = [names.get(field[:n], field[n - 1]) for n in range(1, len(field) + 1)]
                has_raw = field[0] not in table.lacked_raw
                if not self._hints.allows_null(table.topic, field) and any(
                    fields.has_null(names_in(in_sql), has_raw=has_raw) for fields in used()
                ):
                    lost.setdefault(TopicField(table.topic, path), value)
        if lost:
            raise NullsUsed(lost, names_topics=len(self.tables) > 1)
        for name, table in self.active.items():
            records = self._latest.get(name)
            if records is None or self._hints.allows_incomplete(table.topic):
                continue
            for text, field in records.doubts:
                if not field or any(fields.has(names_in(field)) for fields in used()):
                    hint = f"/*+ allow_incomplete('{table.topic}') */"
                    raise InvalidRequest(f"{text} To accept that, begin with {hint}.")

    def finish(self, query: str) -> None:
        """Collect the warnings of a step that has succeeded."""
        tables = self.active.items()
        spelled = list(syntax.field_paths(query))
        warnings = [text for name, table in tables for text in table.converter.warnings(name)]
        for records in filter(None, self._latest.values()):
            warnings += [*records.warnings, *(doubt.text for doubt in records.doubts)]
        warnings += [
            f"{topic} has fields that differ only in case, which SQL cannot distinguish. "
            f"The field {identifier(path[-1])} is called {identifier(name)}."
            for topic, table in tables
            for path, name in table.names.items()
            if name != path[-1]
            and any(used in ((), path) and token.name == path[-1] for used, token in spelled)
        ]
        warnings += [floats.WARNING] if self._is_rounded else []
        self.warnings |= dict.fromkeys(warnings)

    def restart(self) -> None:
        """Register the tables again, with their current columns."""
        for name, table in self.active.items():
            if table.was_recreated() or isinstance(table.failure, ScanOvertaken):
                self.tables[name] = self._table(table.topic)
            table.restart()
            if name in self._viewed:
                self._view(name)

    # Errors -------------------------------------------------------------------------------------

    def can_avoid(self, error: Exception, query: str) -> bool:
        """Adjust the tables to an error, and return whether another attempt may avoid it.

        Raises:
            Exception: A scan failed, or there is no such topic.
        """
        if isinstance(error, duckdb.Error) and self._add_missing(query, error):
            return True
        for table in self.active.values():
            if table.was_recreated():
                return True
            if isinstance(table.failure, ScanOvertaken) and self._deletions < DELETIONS_MAX:
                self._deletions += 1
                warning = (
                    f"Records of {table.topic} were deleted while the query ran, probably by "
                    "retention. It was restarted on the remaining records."
                )
                self.warnings[warning] = None
                return True
            if table.failure is not None:
                raise table.failure from error
        return self.are_stale or (
            isinstance(error, duckdb.BinderException) and self._find_fields(error, query)
        )

    def explain(self, error: duckdb.Error) -> str:
        """Return the error message for an invalid query."""
        column = duckdb_compat.missing_column(error)
        if column is not None:
            fields = [field for table in self.active.values() for field in fields_of(table.schema)]
            suggestions = [name for name in fields if name.endswith(f".{identifier(column)}")]
            if suggestions:
                return f"there is no column {column}. Did you mean {' or '.join(suggestions[:3])}?"
        return duckdb_compat.plain(error)

    def _find_fields(self, error: duckdb.Error, query: str) -> bool:
        """Add optional columns, or scan all records if the error may be due to sampling."""
        tables = list(self.active.values())
        # Optional columns enter the schema only when a record or a query needs them.
        named = [name for name in RAW_COLUMNS.values() if duckdb_compat.mentions(error, name)]
        if [table for table in tables for name in named if table.converter.add_raw_column(name)]:
            return True
        for label in TYPE, SCHEMA_ID:
            if duckdb_compat.mentions(error, label) and _add_label(tables, label, query):
                return True
        # After `unnest`, a field that the sample lacks is reported as a missing column or table.
        flattens = syntax.flattens(query) or duckdb_compat.has_views(self._connection)
        if not flattens and duckdb_compat.missing_field(error) is None:
            if duckdb_compat.missing_column(error) is not None:
                return False
            tables = [table for table in tables if not table.is_complete]
        return any(table.survey() for table in tables)

    def _add_missing(self, query: str, error: duckdb.Error) -> bool:
        """Register the topic named in a missing-table error; return False for other errors."""
        missing = duckdb_compat.missing_table(error)
        if missing is None:
            return False
        name = missing.removesuffix(latest.SUFFIX)
        if name in (self._viewed if name == missing else [*self._latest, *self._other_tables]):
            return False
        topic = self._topic_named(name, query)
        is_table = name not in self._viewed and duckdb_compat.has_table(self._connection, name)
        if name != missing and (topic is None or is_table or syntax.defines(query, name)):
            self._other_tables.append(name)
            latest.define_macro(self._connection, self._other_tables)
            return True
        if topic is None:
            if not duckdb_compat.expects_table(error):
                return False
            raise UnknownTopicOrPartition(f"topic {name} does not exist{_hint(name, self.topics)}")
        if name not in self.tables:
            self.tables[name] = self._table(topic)
        if name == missing:
            self._viewed[name] = self.tables[name]
        else:
            self._latest[name] = None
            self.tables[name].converter.add_raw_column("raw_key")
        return True

    def _topic_named(self, name: str, query: str) -> str | None:
        same_names = [topic for topic in self.topics if topic.casefold() == name.casefold()]
        if not same_names:
            return None
        topic = name if name in same_names else same_names[0]
        parser = syntax.Parser(self._connection)
        exact_names = [other for other in same_names if parser.names_topic(query, other)]
        if len(exact_names) > 1 or (topic != name and len(same_names) > 1):
            raise InvalidRequest(
                f"SQL cannot distinguish the topic names {' and '.join(same_names)}: query them "
                "separately"
            )
        return topic

    def _view(self, name: str) -> None:
        self._viewed[name] = self.tables[name]
        views.create(self._connection, name, self.tables[name])

    def _table(self, topic: str) -> TopicTable:
        try:
            table = TopicTable(topic, self._reader, self._schemas, self._hints.types(topic))
        except TidingsError:
            # The topic may have just been recreated. If not, this raises the same error again.
            table = TopicTable(topic, self._reader, self._schemas, self._hints.types(topic))
        if any(self.tables[name].topic == topic for name in self._latest):
            table.converter.add_raw_column("raw_key")
            table.restart()
        return table


def _add_label(tables: Sequence[TopicTable], label: str, query: str) -> bool:
    """Add the field `TYPE` or `SCHEMA_ID` where a query names it. Return whether that is new."""
    paths = [path for path, token in syntax.field_paths(query) if token.name == label and path]
    added = [
        column.add_label(label, is_nested=label == TYPE and len(path) != 2)
        for path in paths or [("value",)]
        for table in tables
        for column in table.converter.columns
        if column.name == path[0]
    ]
    return any(added)


def _hint(name: str, topics: Sequence[str]) -> str:
    near = get_close_matches(name, topics)
    return f". Did you mean {' or '.join(map(identifier, near))}?" if near else ""
