"""Every kind of statement in DuckDB's grammar works or gets a short error."""

import asyncio

import pytest

import tidings
from tidings.data.sql.async_session import open_session
from tidings.data.sql.results import rows_of
from tidings.embedded.opening import open_source
from tidings.errors import InvalidRequest

SETUP = (
    "create table t (n int); create sequence s; attach ':memory:' as other; prepare p as select 1"
)

WORKING = [
    *("select 1", "from orders", "table t", "values (1)", "describe orders", "summarize orders"),
    *("show tables", "show databases", "show t", "pivot orders on offset", "unpivot t on n"),
    *("insert into t values (1) returning n", "update t set n = 2", "delete from t", "truncate t"),
    "merge into t using (select 1 as m) on n = m when not matched then insert values (m)",
    *("create view v as from orders", "create macro m(a) as a", "create type e as enum ('a')"),
    *("create schema x", "create index i on t (n)", "alter table t add m int", "drop table t"),
    *("drop macro header", "drop macro latest", "comment on table t is 'x'", "call range(1)"),
    *("set threads = 1", "reset threads", "set variable v = 1", "set time zone 'UTC'"),
    *("pragma version", "pragma table_info('t')", "pragma disable_profiling", "explain from t"),
    *("explain analyze from orders", "prepare q as select 1", "execute p", "deallocate p"),
    *("attach ':memory:' as third", "detach other", "use other", "checkpoint", "force checkpoint"),
    *("vacuum", "analyze", "load json", "copy t to 't.csv'", "copy from database memory to other"),
    "export database 'exported'; use other; import database 'exported'",
]
REFUSED = [
    *("connect other", "connect local", "connect 'other.db'", "disconnect", "select 1; disconnect"),
    *("update extensions", "begin", "commit", "rollback", "detach missing", "execute missing"),
    *("create external resource 'x' as r", "register external resource 'x' as r from 'y'"),
    *("destroy external resource r", "connect to external resource r"),
    *("attach to external resource r as a", "install './missing.duckdb_extension'"),
    *("import database 'missing'", "drop extension repository missing", "load './missing'"),
]
EITHER = [
    *("show external resources", "drop extension repository if exists missing"),
    "create trigger g after insert on t for each statement delete from t",
    *("explain disconnect", "explain analyze connect other", "explain analyze begin"),
    *("prepare q as disconnect", "prepare q as connect other; execute q"),
    *("prepare q as begin; execute q", "set lock_configuration = true", "use temp"),
    *("set search_path = 'other'", "use system", "pragma enable_verification", "set schema 'main'"),
    *("use other; detach memory", "alter database other set alias to third", "select ?"),
    *("pragma disable_optimizer", "set explain_output = 'all'", "set max_expression_depth = 1"),
]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    async def fill(path):
        async with tidings.open(path) as log:
            await log.create_topic("orders")
            await log.append("orders", b'{"n": 1}')
            await log.create_topic("mixed")
            for value in b'{"n": 1}', b'{"n": 2}', b'{"n": "3"}':
                await log.append("mixed", value)
        return path

    return asyncio.run(fill(tmp_path_factory.mktemp("statements") / "data"))


@pytest.fixture
def errors_of(folder, tmp_path, monkeypatch):
    """Run queries in one session, as the shell does. Return the error of each, or None."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))

    async def run(queries):
        errors = []
        async with open_source(folder) as source:
            session = await open_session(source)
            try:
                for query in SETUP, *queries:
                    try:
                        await session.execute_async(
                            query, lambda rows: [*rows_of(rows)], is_printed=True
                        )
                        errors.append(None)
                    except InvalidRequest as error:
                        errors.append(str(error))
            finally:
                session.close()
        assert errors[0] is None
        return errors[1:]

    return lambda *queries: asyncio.run(run(queries))


@pytest.mark.parametrize("statement", WORKING)
def test_statement_works_and_leaves_topics_readable(errors_of, statement):
    assert errors_of(statement, "select value.n from orders") == [None, None]


@pytest.mark.parametrize("statement", REFUSED)
def test_statement_gets_a_short_error_and_leaves_topics_readable(errors_of, statement):
    error, next_error = errors_of(statement, "select value.n from orders")
    assert (len(error) < 400, "\n" in error, next_error) == (True, False, None)


def test_trial_of_a_hint_leaves_no_table(errors_of):
    refusal, error = errors_of(
        "create table c as select value.n from mixed", "create table c (n int)"
    )
    assert ("types(value.n:decimal(38,0))" in refusal, error) == (True, None)


@pytest.mark.parametrize("statement", EITHER)
def test_statement_that_changes_the_session_causes_only_short_errors(errors_of, statement):
    errors = errors_of(statement, "select offset from orders", "from latest('orders')", "select 1")
    assert all(len(error) < 400 for error in errors if error)
