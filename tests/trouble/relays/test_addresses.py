"""A dependency's address is rewritten in the syntax of each driver."""

import re

import pytest

from tests import ROOT
from tidings.errors import InvalidRequest
from tidings.trouble.relays.addresses import read_dependency


@pytest.fixture(autouse=True)
def no_libpq_port(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PGPORT", raising=False)


@pytest.mark.parametrize(
    ("target", "address", "value"),
    [
        ("5432", ("127.0.0.1", 5432), "7"),
        ("db1:5432", ("db1", 5432), "127.0.0.1:7"),
        ("[::1]:6379", ("::1", 6379), "127.0.0.1:7"),
        ("db:80/a=b", ("db", 80), "127.0.0.1:7/a=b"),
        (
            "postgres://a:p@$RUN:1@db:5432/run$RUN?x=$y",
            ("db", 5432),
            "postgres://a:p@$RUN:1@127.0.0.1:7/run3?x=$y",
        ),
        ("http://[::1]/v1/$RUN", ("::1", 80), "http://127.0.0.1:7/v1/3"),
        ("jdbc:sqlserver://db:1433;a=b", ("db", 1433), "jdbc:sqlserver://127.0.0.1:7;a=b"),
        ("jdbc:mysql://db/a?host=x", ("db", 3306), "jdbc:mysql://127.0.0.1:7/a?host=x"),
        ("u:p@/:)@tcp(db:3307)/s$RUN?a=b", ("db", 3307), "u:p@/:)@tcp(127.0.0.1:7)/s3?a=b"),
        ("tcp(db)/", ("db", 3306), "tcp(127.0.0.1:7)/"),
        ("host=db dbname=s$RUN", ("db", 5432), "host=127.0.0.1 port=7 dbname=s3"),
        ("host=::1", ("::1", 5432), "host=127.0.0.1 port=7"),
        (
            r"password='a \' host=x;' port = 6 host='db'",
            ("db", 6),
            r"password='a \' host=x;' port = 7 host=127.0.0.1",
        ),
        (
            "host=db hostaddr=10.0.0.1 port=6",
            ("10.0.0.1", 6),
            "host=127.0.0.1 hostaddr=127.0.0.1 port=7",
        ),
        ("Host=db;Database=s$RUN", ("db", 5432), "Host=127.0.0.1;port=7;Database=s3"),
        ("host=db; port=6; pwd={a}", ("db", 6), "host=127.0.0.1; port=7; pwd={a}"),
        ("Host=db:6;Username=u", ("db", 6), "Host=127.0.0.1:7;Username=u"),
        (
            'Pwd="a;Port=1";Server=db;Uid=u;',
            ("db", 3306),
            'Pwd="a;Port=1";Server=127.0.0.1;port=7;Uid=u;',
        ),
        (
            "Data Source=tcp:db,1433;User Id=u",
            ("db", 1433),
            "Data Source=tcp:127.0.0.1,7;User Id=u",
        ),
        ("mysql:host=db;dbname=s", ("db", 3306), "mysql:host=127.0.0.1;port=7;dbname=s"),
    ],
)
def test_address_is_rewritten_to_the_relay(target, address, value) -> None:
    dependency = read_dependency("DATABASE", target)
    assert (dependency.host, dependency.port) == address
    assert dependency.value(7, {"RUN": "3"}) == value
    assert dependency.value(None, {}) == target


@pytest.mark.parametrize(
    ("target", "protocol"),
    [
        ("postgresql+asyncpg://ann:p%40ss@db/{}?ssl=false", "postgresql"),
        ("jdbc:postgresql://db/{}?user=ann&password=p%40ss", "postgresql"),
        ("r2dbc:pool:mariadb://ann:p%40ss@db/{}", "mysql"),
        ("ann:p@ss@tcp(db)/{}?parseTime=true", "mysql"),
        ("host=db dbname={0} user=ann password='p@ss' dbname={0}", "postgresql"),
        ("Host=db;Username=ann;Password='p@ss';Database={}", "postgresql"),
        ("Server=db;Port=3306;User ID=ann;Password=p@ss;Initial Catalog={}", "mysql"),
    ],
)
def test_login_is_read_and_database_is_replaced(target: str, protocol: str) -> None:
    dependency = read_dependency("DATABASE", target.format("shop"))
    assert (dependency.protocol, dependency.database) == (protocol, "shop")
    assert (dependency.user, dependency.password) == ("ann", "p@ss")
    assert dependency.with_database("copy").value(None, {}) == target.format("copy")
    assert "p@ss" not in repr(dependency)


@pytest.mark.parametrize(
    "target",
    ["postgres://db", "postgres://db/a?dbname=b", "mysql://db/a?unix_socket=b", "host=db", "5432"],
)
def test_database_is_not_replaced_if_the_driver_could_reach_another(target: str) -> None:
    with pytest.raises(InvalidRequest, match="the address in DATABASE"):
        read_dependency("DATABASE", target).with_database("copy")


def test_missing_port_comes_from_pgport_except_for_jdbc(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PGPORT", "6")
    targets = "postgres://db/a", "host=db", "jdbc:postgresql://db/a", "Host=db;Database=a"
    assert [read_dependency("DATABASE", target).port for target in targets] == [6, 6, 5432, 5432]


@pytest.mark.parametrize(
    "target",
    [
        "",
        "db",
        "db1",
        "70000",
        "nats://a:secret@db/shop1",
        "mongodb+srv://a:secret@db/shop",
        "postgres://a:secret@/shop",
        "postgres://a:secret@db1:1,db2:2/shop",
        "a:secret@unix(/run/mysql.sock)/shop",
        "host=/run/postgresql password=secret",
        "host=db1,db2 password=secret",
        "Server=db;Password=secret",
    ],
)
def test_address_without_one_tcp_server_is_rejected_without_leaking_it(target: str) -> None:
    with pytest.raises(InvalidRequest, match="with its port") as raised:
        read_dependency("DATABASE", target)
    assert "secret" not in str(raised.value)


def test_documented_addresses_are_accepted() -> None:
    page = (ROOT / "docs" / "reference" / "trouble-kinds.md").read_text()
    targets = re.findall(r"^\| .* \| `(.*localhost.*)` \|$", page, re.MULTILINE)
    assert [read_dependency("DATABASE", target).host for target in targets] == ["localhost"] * 6
