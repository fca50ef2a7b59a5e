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
    ],
)
def test_statement_has_the_same_effect_in_both_dialects(dialect, statement, effect) -> None:
    assert list(effects(statement, dialect)) == [effect]
