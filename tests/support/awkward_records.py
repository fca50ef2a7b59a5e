"""Records whose bytes are easily changed on their way through text."""

from tidings.embedded import NewRecord
from tidings.protocol.batches.headers import name_bytes, name_of

CONTENTS = [
    None,
    b"",
    b" ",
    b"null",
    b'"quoted"',
    b" padded ",
    b"a: b",
    b'["a", "b"]',
    b'{"base64": "AAAA"}',
    b'{"city": "K\\u00f6ln", "total": 1.10}',
    b"Failure: no stock\n\tat shop.Stock.take(Stock.java:12)\n",
    b"one\r\ntwo\r",
    b"\x00\x00\x00\x02",
    b"\x00\x00\x00\x00\x01\x0e",  # This looks like a schema id.
    b"\xff\xfe",
    b"\xed\xa0\x80",  # a surrogate
    "\ufeff\u2028\u202e\ufffd\x85".encode(),
]

_NAMED = [(name_of(data), data) for data in CONTENTS if data is not None]

AWKWARD = [
    *(NewRecord(data, data, [("same", data), ("same", b"again")]) for data in CONTENTS),
    NewRecord(b"names", b"names", _NAMED),
    # Both names read as U+FFFD.
    NewRecord(b"alike", None, [(name_of(b"\xfe"), b"a"), (name_of(b"\xff"), b"a")]),
]


def bytes_of(records):
    """Return the key, value and headers of each record as bytes."""
    return [
        (each.key, each.value, [(name_bytes(name), data) for name, data in each.headers])
        for each in records
    ]
