"""Records are immutable values, whichever topic id they have."""

import pickle

import pytest

import tidings
from tidings.embedded import NewRecord, Record
from tidings.testing.loop import run

RECORD = Record("orders", 1, 2, 3, None, b"v", (("h", None),), b"one id")


def test_topic_id_is_not_compared_or_shown():
    other = Record("orders", 1, 2, 3, None, b"v", (("h", None),), b"another id")
    assert len({RECORD, other, pickle.loads(pickle.dumps(RECORD))}) == 1
    assert not other != RECORD  # noqa: SIM202 -- this is another method
    assert Record("orders", 1, 2, 3, None, b"w", (("h", None),)) != RECORD
    assert repr(RECORD) == (
        "Record(topic='orders', partition=1, offset=2, timestamp_ms=3, key=None, value=b'v', "
        "headers=(('h', None),))"
    )


def test_record_cannot_be_changed():
    with pytest.raises(AttributeError):
        RECORD.offset = 5


def test_subclass_of_bytes_is_stored_as_its_bytes():
    class Secret(bytes):
        pass

    async def main():
        async with tidings.open("memory:") as log:
            await log.create_topic("orders")
            data = Secret(b"x")
            await log.append_many("orders", [data, NewRecord(data, data, {"h": data})])
            return [(each.key, each.value, each.headers) async for each in log.read("orders")]

    assert run(main()) == [(None, b"x", ()), (b"x", b"x", (("h", b"x"),))]
