"""Statements are classified by their words, never by their strings or comments."""

import pytest

from tidings.trouble.server_types import MYSQL, POSTGRESQL
from tidings.trouble.sql.effects import Effect, effects


@pytest.mark.parametrize("dialect", [POSTGRESQL, MYSQL])
@pytest.mark.parametrize(
    ("statement", "effect"),
    [
        ("; SAVEPOINT a;", Effect.SESSION),
        ("select count(1) from orders", Effect.READ),
        ("select pg_catalog.set_config('a', 'b', false)", Effect.READ),
        ("with a as (select ' delete ') select * from a -- for update", Effect.READ),
        ("select * from outbox limit 9 for update skip locked", Effect.LOCK),
        ("with a as (select * from t for no key update) select * from a", Effect.LOCK),
        ("(select * from shop.store($1))", Effect.CALL),
        ("with a as (select 1) select store('a')", Effect.CALL),
        ("select store(1) from t for update", Effect.WRITE),
        ("/* first */ Insert into t values (1)", Effect.WRITE),
        ("with a as (select id from t for update) update t set n = 1", Effect.WRITE),
        ("truncate t", Effect.OTHER),
        ("begin", Effect.SESSION),
        ("start transaction read only", Effect.SESSION),
        ("set statement_timeout = 5", Effect.SESSION),
        ("select * into archive from orders", Effect.OTHER),
        ("with a as (select 1) select * into archive from a", Effect.OTHER),
        ("select 'into' from orders -- into a", Effect.READ),
    ],
)
def test_statement_has_the_same_effect_in_both_dialects(dialect, statement, effect) -> None:
    assert list(effects(statement, dialect)) == [effect]


@pytest.mark.parametrize(
    ("statement", "effect"),
    [
        ("SET STATEMENT max_statement_time=30.0 FOR insert into t values (1)", Effect.WRITE),
        ("set statement a = 'for', b = 1 for set statement c = 2 for delete from t", Effect.WRITE),
        ("/*M!100102 set statement a = 1 for */ update t set n = 1", Effect.WRITE),
        ("set statement a = 1 for select * from t", Effect.READ),
        ("set statement a = 1 for select * from t for update", Effect.LOCK),
        ("set statement a = 1 for commit", Effect.SESSION),
        ("set statement a = 1 for drop table t", Effect.OTHER),
        ("set statement a = store(1) for select 1", Effect.OTHER),
        ("set statement a = next value for s for select 1", Effect.OTHER),
        ("set statement a = 1 for", Effect.OTHER),
        ("set statement a = 1", Effect.OTHER),
        ("select n into @n from t", Effect.READ),
        ("select * from t into outfile '/tmp/t'", Effect.OTHER),
        ("select next value for s", Effect.OTHER),
        ("select nextval(s)", Effect.OTHER),
        ("set names utf8, sql_mode = concat(@@global.sql_mode, ',ANSI'), @n = 1", Effect.SESSION),
        ("set @a = 1, @b := (select store(1))", Effect.CALL),
        ("set @id = nextval(s)", Effect.OTHER),
        ("set names utf8, global max_connections = 1", Effect.OTHER),
        ("describe t", Effect.SESSION),
        ("describe analyze delete t from t, u", Effect.OTHER),
        ("start replica", Effect.OTHER),
        ("reset master", Effect.OTHER),
    ],
)
def test_mysql_form_is_a_write_unless_it_is_known_to_read(statement, effect) -> None:
    assert list(effects(statement, MYSQL)) == [effect]


def test_compound_statement_is_not_the_start_of_a_transaction() -> None:
    assert next(effects("begin not atomic delete from t; end", MYSQL)) is Effect.OTHER
