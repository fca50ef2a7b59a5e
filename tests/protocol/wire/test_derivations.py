"""`derive` builds a message version from another one and a list of changes."""

import uuid
from datetime import UTC, datetime, timedelta
from typing import get_args

import msgspec
import pytest

from tidings.protocol.wire.decoding import Cursor, reader_of
from tidings.protocol.wire.derived_versions import Add, Kind, Remove, derive
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import fields_of, request_class, response_class

TOPIC_ID = uuid.UUID(int=7)

PRIMITIVES = {
    "bool": (True, True),
    "bytes": (b"ab", b"ab"),
    "datetime_i64": (1000, datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)),
    "error_code": (3, 3),
    "float64": (0.5, 0.5),
    "int8": (-(2**7), -(2**7)),
    "int16": (-(2**15), -(2**15)),
    "int32": (-(2**31), -(2**31)),
    "int64": (-(2**63), -(2**63)),
    "records": (b"ab", b"ab"),
    "string": ("ab", "ab"),
    "timedelta_i32": (5, timedelta(milliseconds=5)),
    "timedelta_i64": (2**40, timedelta(milliseconds=2**40)),
    "uint16": (2**16 - 1, 2**16 - 1),
    "uuid": (TOPIC_ID, TOPIC_ID),
}
"""A value of each kind, and what it is decoded as."""


def heartbeat(*changes, version=4):
    """Derive a Heartbeat request. It is flexible from v4 on."""
    return derive(request_class("heartbeat", version), 99, changes)


def round_trip(entity, **values):
    cursor = Cursor(encode(entity, values))
    decoded = reader_of(entity)(cursor)
    assert cursor.position == len(cursor.data)
    return decoded


def names(entity):
    return [field.name for field in fields_of(entity)]


@pytest.mark.parametrize("kind", [kind for kind in get_args(Kind.__value__) if kind != "entity"])
@pytest.mark.parametrize(("version", "tag"), [(0, None), (4, None), (4, 0)])
def test_added_primitive_and_array_survive_round_trip(kind, version, tag):
    sent, received = PRIMITIVES[kind]
    entity = heartbeat(
        Add("one", kind, after="group_id", tag=tag),
        Add("many", kind, after="one", is_array=True),
        version=version,
    )
    decoded = round_trip(entity, one=sent, many=[sent, sent], member_id="m")
    assert (decoded.one, decoded.many, decoded.member_id) == (received, (received, received), "m")


@pytest.mark.parametrize("is_array", [False, True])
@pytest.mark.parametrize("kind", ["string", "bytes", "entity"])
def test_added_nullable_field_takes_none(kind, is_array):
    entity = heartbeat(Add("extra", kind, after=None, is_array=is_array, is_nullable=True))
    assert round_trip(entity, extra=None).extra is None


def test_added_field_is_not_nullable_by_default():
    with pytest.raises(ValueError, match="extra cannot be None"):
        encode(heartbeat(Add("extra", "string", after=None)), {"extra": None})


def test_added_structure_gets_its_fields_from_further_additions():
    entity = heartbeat(
        Add("topics", "entity", after="member_id", is_array=True),
        Add("topics.name", "string", after=None),
        Add("topics.leader", "entity", after="name"),
        Add("topics.leader.node_id", "int32", after=None, default=-1),
    )
    decoded = round_trip(entity, topics=[{"name": "a", "leader": {"node_id": 2}}, {"name": "b"}])
    assert msgspec.to_builtins(decoded.topics) == (
        {"name": "a", "leader": {"node_id": 2}},
        {"name": "b", "leader": {"node_id": -1}},
    )


def test_changes_inside_nullable_array_and_structure_keep_them_nullable():
    metadata = derive(request_class("metadata", 9), 99, [Add("topics.rank", "int8", after="name")])
    assert round_trip(metadata, topics=[{"name": "a", "rank": 3}]).topics[0].rank == 3
    assert round_trip(metadata, topics=None).topics is None
    base = response_class("describe_topic_partitions", 0)
    page = derive(base, 99, [Remove("next_cursor.partition_index")])
    cursor = round_trip(page, next_cursor={"topic_name": "a"}).next_cursor
    assert msgspec.to_builtins(cursor) == {"topic_name": "a"}
    assert round_trip(page, next_cursor=None).next_cursor is None


def test_addition_can_come_first_or_replace_a_field():
    entity = heartbeat(
        Remove("generation_id"),
        Add("first", "bool", after=None),
        Add("epoch", "int64", after="generation_id"),
        version=0,
    )
    assert names(entity) == ["first", "group_id", "epoch", "member_id"]


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (Add("extra", "bool", after="topic"), "MetadataRequest has no field 'topic'.* topics"),
        (Add("topics.extra", "bool", after="nmae"), "Topic has no field 'nmae'"),
        (Add("topic.extra", "bool", after=None), "has no field 'topic'"),
        (Remove("topic"), "has no field 'topic'"),
        (Remove("topics.nmae"), "has no field 'nmae'"),
        (Remove("topics.name.length"), "name is not a structure"),
        (Add("topics", "bool", after=None), "topics exists already"),
        (Add("extra", "bool", after=None, tag=0), "not flexible"),
    ],
)
def test_invalid_change_is_refused(change, error):
    with pytest.raises(ValueError, match=error):
        derive(request_class("metadata", 1), 99, [change])
