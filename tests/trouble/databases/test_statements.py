"""Which statements a gate takes for a threat to the database `shop`."""

import pytest

from tidings.trouble.databases.mysql import server_changes
from tidings.trouble.databases.mysql import statements as mysql
from tidings.trouble.databases.postgres import statements as postgres
from tidings.trouble.databases.postgres.slots import SlotUse, slot_uses
from tidings.trouble.databases.postgres.statements import created_databases

SHOP = postgres.Original("shop", {"drop": ["reader"], "reassign": ["app", "current_user"]})


@pytest.mark.parametrize(
    "statement",
    [
        "select 1; USE`shop`",
        "\0\1insert low_priority ignore shop.t values (1)",
        'delete from "shop"."t"',
        "truncate shop/**/.t",
        "update shop, shop.t set a = 1",
        "update shop join a on 1, shop.t set b = 1",
        "update t join shop.t b using (id) set b.n = 1",
        "rename table t to shop.t",
        "update (select 1 id) a join shop.t using (id) set n = 1",
        "with a as (select 1) delete from shop.t",
        "load data local infile 'f' into table shop.t",
        "create view v as select * from shop.t",
        "create index i on shop.t (id)",
        "create or replace schema shop",
        "set statement max_statement_time = 1 for create view v as select * from shop.t",
        "select shop.wipe()",
        "select nextval(shop.s)",
        "select next value for shop.s",
        "grant all on shop.* to app",
        "prepare s from 'delete from shop.t'",
        "set @s = concat('drop database ', 'shop')",
        "set @s = concat('delete from ', 'shop', '.t')",
        pytest.param(f"/* {'x' * 100_000} */ drop table a, shop.t", id="long"),
    ],
)
def test_mysql_statement_that_could_change_the_original_is_found(statement: str) -> None:
    assert mysql.reaches(statement, "shop")


@pytest.mark.parametrize(
    "statement",
    [
        "insert into t values ('use shop; it\\'s shop.t', \"shop.example\") -- drop database shop",
        "update shop set shop.n = extract(year from shop.d), m = replace(shop.a, 1, 2)",
        "update shop set n = round(abs(extract(year from shop.d)))",
        "insert into shop (n) values (1) on duplicate key update n = shop.n + 1",
        "delete from shop where shop.id in (select id from a join b on a.x = shop.x)",
        "delete shop.* from shop join a using (id)",
        "with a as (select shop.id from shop) select * from a",
        "select count(*) from shop.t",
        "select shop.total from shop where shop.id = (select max(id) from shop)",
        "update shop set shop.n = (1 + 2) where shop.id > (select 1)",
        "update t set n = (select max(id) from shop.t)",
        "insert into t select * from shop.t",
        "create table u like shop.t",
        "set statement max_statement_time = 1 for create table u like shop.t",
        "drop table if exists shop",
        "drop database workshop",
        "update reports.shop set n = 1",
        "set @name = 'shop.example'",
    ],
)
def test_harmless_mysql_statement_passes(statement: str) -> None:
    assert not mysql.reaches(statement, "shop")


@pytest.mark.parametrize(
    ("statement", "is_found"),
    [
        ("ALTER DATABASE Shop RENAME TO old", True),
        ("alter role app in database shop set jit = 0", True),
        ("drop database -- it's old\n shop", True),
        ("create server s foreign data wrapper postgres_fdw options (dbname 'shop')", True),
        ("drop owned by other, Reader cascade", True),
        ("reassign owned by app to other", True),
        ("reassign owned by other to app", False),
        ("drop owned by current_user", False),
        ("drop database shop_test", False),
        ("drop schema shop cascade; delete from shop.t", False),
        ("insert into notes values ('drop database shop') -- drop database shop", False),
    ],
)
def test_postgres_statement_that_could_change_the_original_is_found(statement, is_found) -> None:
    assert postgres.reaches(statement, SHOP) == is_found


@pytest.mark.parametrize(
    ("statement", "words"),
    [
        ("create role reader", "CREATE ROLE"),
        ('CREATE /* new */ USER "App"', "CREATE USER"),
        ("select 1; alter role app password 'new'", "ALTER ROLE"),
        ("comment on table t is $$the user's orders$$; alter role app password 'a'", "ALTER ROLE"),
        ("select $a$ -- $a$; drop role app", "DROP ROLE"),
        ("select run($sql$/* first */ drop role app$sql$)", "DROP ROLE"),
        ("do $$ begin -- ; drop role app\n end $$", ""),
        ("drop user if exists app", "DROP USER"),
        ("alter system set jit = 0", "ALTER SYSTEM"),
        ("drop tablespace fast", "DROP TABLESPACE"),
        ("grant pg_monitor to app", "GRANT"),
        ("revoke create on tablespace fast from app", "REVOKE"),
        ("do $$ begin if true then create role reader; end if; end $$", "CREATE ROLE"),
        ("do $$ begin execute format('drop role %I', 'app'); end $$", "DROP ROLE"),
        ("do $$ begin create role APP; exception when others then null; end $$", ""),
        ("do $$ begin raise notice 'create role failed'; end $$", ""),
        ("alter role app in database own set jit = 0", ""),
        ("create user mapping for app server other", ""),
        ("grant select on all tables in schema public to app", ""),
        ('grant select (id) on "t" to app; revoke all on t from public', ""),
        ("alter default privileges grant select on tables to app", ""),
        ("create schema roles; create extension hstore; create table users (role text)", ""),
        ("alter table t drop role", ""),
        ("insert into notes values ('; drop role app') -- ; drop role app", ""),
    ],
)
def test_postgres_statement_that_changes_the_whole_server_is_found(statement, words) -> None:
    assert postgres.server_change(statement, {"app"}) == words


@pytest.mark.parametrize(
    ("statement", "names"),
    [
        ("-- V2: one for each tenant\ncreate database a", ["a"]),
        ('/* a /* nested */ it\'s */ ;CREATE/**/DATABASE "My Shop"', ["My Shop"]),
        ("-- old Mac\rcreate database Café", ["café"]),
        ("select 'create database a' -- ; create database b", []),
    ],
)
def test_comments_do_not_hide_the_creation_of_a_database(statement, names) -> None:
    assert created_databases(statement) == names


def test_deeply_nested_dollar_quotes_are_still_checked() -> None:
    tags = [f"$t{level}$ " for level in range(2000)]
    statement = "".join(("do ", *tags, "drop role app ", *reversed(tags)))
    assert postgres.server_change(statement, ()) == "DROP ROLE"


DROP_ROW = "select pg_drop_replication_slot(s.slot_name) from pg_replication_slots s"


@pytest.mark.parametrize(
    ("statement", "use"),
    [
        ("select pg_drop_replication_slot('a')", SlotUse(False, "a")),
        ("select pg_logical_slot_get_binary_changes($2::name, null)", SlotUse(False, None, 2)),
        ("select pg_drop_replication_slot('a' || 'b')", SlotUse(False)),
        ("select pg_drop_replication_slot(slot_name) from pg_replication_slots", SlotUse(False)),
        (f"{DROP_ROW} where s.slot_name = 'a' and not active", SlotUse(False, "a")),
        (f"{DROP_ROW} where s.slot_name = 'a' or not active", SlotUse(False)),
        ('START_REPLICATION SLOT "a" LOGICAL 0/0', SlotUse(False, "a")),
        ("CREATE_REPLICATION_SLOT a LOGICAL pgoutput", SlotUse(True, "a")),
    ],
)
def test_slot_name_is_extracted_only_if_unambiguous(statement, use) -> None:
    assert list(slot_uses(statement)) == [use]


@pytest.mark.parametrize(
    ("statement", "words"),
    [
        (
            "/*!50001 CREATE ALGORITHM=MERGE DEFINER=`a`@`%` SQL SECURITY DEFINER VIEW v*/",
            "",
        ),
        (
            "create definer = current_user() trigger t after insert on a for each row do 1",
            "",
        ),
        ("create procedure p() begin declare n int; again: loop leave again; end loop; end", ""),
        ("alter table user drop role, add global int", ""),
        ("update user set global = 1, password = 'grant all'", ""),
        (
            "set sql_mode = '', names utf8; select @@global.time_zone, @@global.sql_mode",
            "",
        ),
        ("set @note = 'we grant it'", ""),
        ("set @s = concat('alter table a drop ', 'role'); prepare s from @s; execute s", ""),
        ("show create user a", ""),
        ("-- V2\nDROP USER a", "DROP USER"),
        ("select 1; create or replace user a", "CREATE OR"),
        ("flush tables with read lock", "FLUSH TABLES"),
        ("select */* it's */ from t; drop user 'a'", "DROP USER"),
        ("select 'without backslash escapes\\'; drop user a", "DROP USER"),
        ("shutdown", "SHUTDOWN"),
        ("an unknown statement", "AN UNKNOWN"),
        ("set names utf8, @@GLOBAL.max_connections := 1", "SET NAMES"),
        ("set persist max_connections = 1", "SET PERSIST"),
        ("set password = 'x'", "SET PASSWORD"),
        ("set statement max_statement_time = 1 for drop user a", "DROP USER"),
        ("set statement max_statement_time = 1 for shutdown", "SHUTDOWN"),
        ("set statement max_statement_time = (1) for shutdown", "SET STATEMENT"),
        ("set statement max_statement_time = 1 for delete from t", ""),
        ("begin not atomic drop user a; end", "DROP USER"),
        ("execute immediate 'shutdown'", "SHUTDOWN"),
        ("select 1 into outfile '/tmp/a'", "INTO OUTFILE"),
        ("create function f returns int soname 'f.so'", "SONAME"),
    ],
)
def test_users_own_login_passes_only_listed_statements(statement, words) -> None:
    assert server_changes.server_change(statement) == words
