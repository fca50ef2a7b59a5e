"""The tokenizer ends strings, names and comments where the real servers do."""

import asyncio
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import asyncpg
import pytest

from tests.support.servers import databases
from tests.support.servers.mysql import mysql
from tests.support.servers.skipping import start_or_skip
from tidings.trouble.server_types import MYSQL, POSTGRESQL
from tidings.trouble.sql.tokens import Kind, spans, tokenize

COLUMNS = (
    *("'{}'", "E'{}'", "E''\n'{}'", "name'{}'", '"{}"', "$${}$$", "$a1${}$a1$", "1 a$$"),
    *('1 "a{}"', "1 `a{}`", "1 /*{}*/", "2*/*{}*/3", "1 /*/*{}*/,1*/", "1 /*! ,'{}' */"),
    *("1 -- {}\n", "1 --1{}\n", "1 #1{}\n"),
)
NOISE = ("'", "''", '"', "`", "\\", "$$", "$a1$", "/*", "*/", "--", "#", "\n", "\r", " ", "é")

ColumnCount = Callable[[str], int | None]
"""Returns the number of columns in a query's result; None if the server rejects the query."""


def random_queries(count: int) -> Iterator[str]:
    rng = random.Random(1)
    for _ in range(count):
        yield "select " + ", ".join(
            column.format("".join(rng.choices((*NOISE, *[",1 "] * 5), k=rng.randrange(4))))
            for column in rng.choices(COLUMNS, k=3)
        )


@contextmanager
def postgres_columns() -> Iterator[ColumnCount]:
    with databases.postgres("fsync=off") as server, asyncio.Runner() as runner:
        connection = runner.run(asyncpg.connect(databases.postgres_url(server.address), ssl=False))

        def count(query: str) -> int | None:
            with suppress(asyncpg.PostgresError):
                return len(runner.run(connection.fetchrow(query)))
            return None

        try:
            yield count
        finally:
            runner.run(connection.close())


@contextmanager
def mysql_columns() -> Iterator[ColumnCount]:
    pymysql = pytest.importorskip("pymysql")
    with mysql() as server:
        port = int(server.address.rpartition(":")[2])
        login = {"host": "127.0.0.1", "port": port, "user": "root", "ssl_disabled": True}
        with pymysql.connect(**login) as connection, connection.cursor() as cursor:

            def count(query: str) -> int | None:
                with suppress(pymysql.DatabaseError):
                    cursor.execute(query)
                    return len(cursor.fetchone())
                return None

            yield count


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("dialect", "start"), [(POSTGRESQL, postgres_columns), (MYSQL, mysql_columns)]
)
def test_commas_outside_quotes_and_comments_match_the_servers_columns(dialect, start) -> None:
    with start_or_skip(start) as column_count:
        counts = {
            query: count for query in random_queries(10_000) if (count := column_count(query))
        }
    assert len(counts) > 1000
    for query, count in counts.items():
        tokens = list(tokenize(query, dialect))
        assert 1 + sum(token.word == "," for token in tokens) == count, query
        assert all(token.kind is not Kind.UNCLOSED for token in tokens), query


@pytest.mark.parametrize("dialect", [POSTGRESQL, MYSQL])
def test_spans_cover_valid_and_invalid_sql_without_gaps(dialect) -> None:
    for query in random_queries(500):
        assert "".join(query[span.start : span.end] for span in spans(query, dialect)) == query


@pytest.mark.parametrize(
    ("dialect", "text", "contents"),
    [
        (POSTGRESQL, '$a$ $$ $a$ "b""c" /* /* */ d */ $1', [" $$ ", 'b"c', "$1"]),
        (MYSQL, "`a``b` /*!50001 c */ 'd\\'' # e", ["a`b", "c", "d\\'"]),
    ],
)
def test_token_content_omits_the_delimiters(dialect, text, contents) -> None:
    assert [token.content for token in tokenize(text, dialect)] == contents
