"""Prints the result of a query, or writes it to a file."""

import asyncio
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from decimal import Decimal
from functools import partial
from itertools import islice
from pathlib import Path
from typing import IO, NamedTuple

import pyarrow as pa

from tidings.cli.output import is_terminal, say, say_bytes, say_table, show_progress
from tidings.data.sql.results import WRITERS, Write, as_text, rows_of, write_csv
from tidings.data.sql.session import BATCH_ROWS, QuerySession
from tidings.errors import InvalidRequest

TABLE = "table"

ROWS_MAX = 100
"""The maximum number of table rows shown on a terminal. The query stops at this limit."""

CELL_CHARACTERS_MAX = 100
"""The maximum cell length on a terminal."""

PROGRESS_PAUSE_S = 0.5


async def run_query(
    session: QuerySession, query: str, form: str, file: Path | None, *, exact_csv: bool = False
) -> None:
    """Run a query, and write its result in the format `form`: `TABLE` or a key of `WRITERS`.

    Output in a `WRITERS` format is spooled to a temporary file until it is complete, because a
    later record may change the columns.

    Raises:
        TidingsError, BrokerRefused: See `QuerySession.execute`.
    """
    loop = asyncio.get_running_loop()
    begin_s = loop.time()
    rows = ""
    if form == TABLE:
        with _progress(session):
            table = await session.execute_async(query, *_table_reader(), is_printed=True)
        say_table(table.names, table.rows)
        more = ", and more remain: use --format csv to print all rows" if table.is_cut else ""
        rows = f"{_count(len(table.rows), 'row')}{more}. "
    else:
        write = partial(write_csv, is_exact=True) if exact_csv else WRITERS[form]
        with tempfile.TemporaryFile() as spool:
            with _progress(session):
                await session.execute_async(
                    query, partial(_write, write, spool), is_printed=form != "parquet"
                )
            spool.seek(0)
            await loop.run_in_executor(None, _deliver, spool, file)
    _report(session, rows, loop.time() - begin_s)


class _Table(NamedTuple):
    names: list[str]
    rows: list[list[object]]
    is_cut: bool = False


def _table_reader() -> tuple[Callable[[pa.RecordBatchReader], _Table], int]:
    return (_first_rows, ROWS_MAX) if is_terminal() else (_all_rows, BATCH_ROWS)


def _all_rows(rows: pa.RecordBatchReader) -> _Table:
    return _Table(rows.schema.names, [[_cell(value) for value in row] for row in rows_of(rows)])


def _first_rows(rows: pa.RecordBatchReader) -> _Table:
    """Return the rows that a terminal shows."""
    first = list(islice(rows_of(rows), ROWS_MAX + 1))
    cells = [[_short(_cell(value)) for value in row] for row in first[:ROWS_MAX]]
    return _Table(rows.schema.names, cells, len(first) > ROWS_MAX)


def _cell(value: object) -> object:
    """Keep an integer, so that it is right-aligned, and format anything else as a string."""
    if isinstance(value, Decimal) and value.as_tuple().exponent == 0:
        value = int(value)  # such as a sum of integers
    return value if type(value) is int else as_text(value)


def _short(cell: object) -> object:
    if isinstance(cell, str) and len(cell) > CELL_CHARACTERS_MAX:
        return cell[: CELL_CHARACTERS_MAX - 1] + "…"
    return cell


def _write(write: Write, spool: IO[bytes], rows: pa.RecordBatchReader) -> None:
    spool.seek(0)
    spool.truncate()  # discard the output of an earlier attempt
    write(rows, spool)


def _deliver(spool: IO[bytes], file: Path | None) -> None:
    """Copy a complete result to a file or to standard output."""
    if file is None:
        if is_terminal():
            for line in spool:
                say_bytes(line, ends_line=False)
        else:
            shutil.copyfileobj(spool, sys.stdout.buffer)
            sys.stdout.buffer.flush()
        return
    temporary = file.with_name(f".{file.name}.{os.getpid()}")
    try:
        with temporary.open("wb") as writing:
            shutil.copyfileobj(spool, writing)
        temporary.replace(file)
    except OSError as error:
        raise InvalidRequest(f"Cannot write {file}: {error}") from error
    finally:
        temporary.unlink(missing_ok=True)


@contextmanager
def _progress(session: QuerySession) -> Iterator[None]:
    """Show read progress on a terminal while the block runs."""
    loop = asyncio.get_running_loop()
    next_time: asyncio.TimerHandle

    def show() -> None:
        nonlocal next_time
        counts = [
            f"{name}: {table.records_read:,} of {table.offset_count:,} records"
            for name, table in list(session.tables.items())
        ]
        show_progress(", ".join(counts))
        next_time = loop.call_later(PROGRESS_PAUSE_S, show)

    next_time = loop.call_later(PROGRESS_PAUSE_S, show)
    try:
        yield
    finally:
        next_time.cancel()
        show_progress("")


def _count(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def _report(session: QuerySession, rows: str, took_s: float) -> None:
    """Print how many records the query read, and which did not fit their columns."""
    read = [
        f"{_count(table.records_read, 'record')} of {name}"
        for name, table in session.tables.items()
    ]
    if is_terminal():
        say(f"{rows}Read {' and '.join(read) or 'no topic'} in {took_s:.1f} s.", err=True)
    for warning in session.warnings():
        say(warning, err=True)
