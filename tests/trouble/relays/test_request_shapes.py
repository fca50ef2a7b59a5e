"""The shapes of relayed requests tell steps apart, and show neither values nor logins."""

import random
import struct

import pytest

from tidings.trouble.cluster.moments import RequestShape
from tidings.trouble.relays.request_shapes import ShapeReader

POSTGRES_START = struct.pack(">II", 40, 196608) + b"user\0secret\0\0"


def postgres(*messages: tuple[bytes, bytes]) -> bytes:
    return b"".join(kind + struct.pack(">I", len(body) + 4) + body for kind, body in messages)


def mysql(body: bytes, sequence: int = 0) -> bytes:
    return len(body).to_bytes(3, "little") + bytes([sequence]) + body


def redis(*words: bytes) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)


def shapes(*chunks: bytes) -> list[RequestShape]:
    return list(map(ShapeReader().read, chunks))


@pytest.mark.parametrize(
    ("chunks", "text"),
    [
        (
            [POSTGRES_START, postgres((b"p", b"secret\0")), postgres((b"Q", b"COMMIT\0"))],
            "COMMIT",
        ),
        (
            [
                POSTGRES_START,
                postgres((b"Q", b"insert into t1 values (7, 'se''cret'), (8, 'b')\0")),
            ],
            "insert into t1 values (?)",
        ),
        (
            [POSTGRES_START, postgres((b"Q", b"alter role a password $x$secret$x$ -- secret\0"))],
            "alter role a password ? ?",
        ),
        (
            [
                POSTGRES_START,
                postgres((b"P", b"S_1\0select * from t where id = $1\0\0\0"), (b"S", b"")),
                postgres((b"B", b"\0S_1\0secret"), (b"E", b"\0"), (b"S", b"")),
            ],
            "select * from t where id = ?",
        ),
        (
            [mysql(b"root\0secret", 1), mysql(b'\x03update t set a = "secret"')],
            "update t set a = ?",
        ),
        (
            [mysql(b"secret", 1), mysql(b"\x16delete from t"), mysql(b"\x17\1\0\0\0secret")],
            "delete from t",
        ),
        ([POSTGRES_START, postgres((b"Q", b"select 'c:\\' a, 'secret'\0"))], "select ? a, ?"),
        ([POSTGRES_START, postgres((b"Q", b"select E'\\'' a, 'cut secret"))], "select E? a, ?"),
        ([mysql(b"root", 1), mysql(b"\3select /*!5 a */ `t-1` # secret")], "select ? `t-?` ?"),
        ([redis(b"AUTH", b"secret"), redis(b"set", b"seen:7", b"secret")], "SET"),
        (
            [b"POST /v1/orders/7/S3cret?key=secret HTTP/1.1\r\nAuthorization: secret\r\n\r\n"],
            "POST /v1/orders/?/?",
        ),
        ([b"secret key\n", b"PASS secret\n", b"secret\n", b"store secret\n"], "store …"),
        ([b"\x16\x03\x01secret", b"\x17\x03\x03secret"], ""),
    ],
)
def test_text_has_the_statement_but_no_value_or_login(chunks: list[bytes], text: str) -> None:
    *earlier, last = shapes(*chunks)
    assert last.text == text
    assert not any("cret" in shape.text for shape in earlier)
    assert last.key


def test_requests_that_differ_only_in_values_have_one_key() -> None:
    keys = [shape.key for shape in shapes(b"load row 1", b"load row 22", b"mark row 1")]
    assert keys[0] == keys[1] != keys[2]


@pytest.mark.parametrize("start", [POSTGRES_START, mysql(b"login", 1), b"hello"])
def test_any_bytes_have_a_shape(start: bytes) -> None:
    rng = random.Random(1)
    chunks = [
        bytes(rng.choices(b"\0\1\3\x17\xffQPB'$a ", k=rng.randint(1, 12))) for _ in range(3000)
    ]
    assert all(shape.text.isprintable() for shape in shapes(start, *chunks))


@pytest.mark.parametrize(
    ("protocol", "chunk", "may_write"),
    [
        ("", b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n", False),
        ("", b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n", True),
        ("", b"*5\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n$2\r\nEX\r\n$1\r\n9\r\n", False),
        ("", b"*5\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n$2\r\nEX\r\n$2\r\n60\r\n", True),
        ("", b"*5\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n$2\r\npx\r\n$2\r\n60\r\n", False),
        ("", b"*4\r\n$5\r\nSETEX\r\n$1\r\na\r\n$2\r\n60\r\n$1\r\n1\r\n", True),
        ("", b"*4\r\n$6\r\nPSETEX\r\n$1\r\na\r\n$2\r\n60\r\n$1\r\n1\r\n", False),
        ("mysql", b"\x10\0\0\0\3begin; select 1", False),
        ("mysql", mysql(b"\3select count(1) from orders where note = 'cut; off"), False),
        ("mysql", mysql(b"\3/*! delete from t */"), True),
        ("postgresql", b"\x17\x03\x03encrypted", True),
        ("mysql", b"\x15\0\0\0\3begin; delete from t", True),
        ("mysql", b"\x10\0\0\0\3select store(1)", True),
        ("mysql", mysql(b"\3set statement max_statement_time=3 for delete from t"), True),
        ("mysql", mysql(b"\3set statement max_statement_time=3 for select 1"), False),
        ("postgresql", b"Q\0\0\0\x1bselect * into u from t\0", True),
        ("", bytes(12) + b"\xdd\x07" + bytes(11) + b"\2find\0\2\0\0\0t\0", False),
        ("", bytes(12) + b"\xdd\x07" + bytes(11) + b"\2insert\0\2\0\0\0t\0", True),
        ("", b"\4\0\0\7\7", True),
    ],
)
def test_request_may_write_unless_it_is_known_to_read(protocol, chunk, may_write) -> None:
    reader = ShapeReader(protocol)
    assert reader.may_write(chunk, reader.read(chunk)) == may_write
