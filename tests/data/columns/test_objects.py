"""JSON objects that are read together become what each would become alone."""

import json

import pyarrow as pa
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from tidings.data.columns.kinds import NOTHING, grown, settled
from tidings.data.columns.objects import fit_objects, shape_of

NUMBERS = st.integers(-(2**65), 2**65) | st.floats(allow_nan=False, allow_infinity=False)
NAMES = st.sampled_from(["a", "b", "ö"])
TEXTS = st.sampled_from(["", "x", "2026-01-31", "2026-01-31T12:00:00Z", "ö\n{}", "1"])
VALUES = st.recursive(
    st.none() | st.booleans() | NUMBERS | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=4,
)


def column(*values: object) -> pa.BinaryArray:
    return pa.array(
        [each if isinstance(each, bytes) else json.dumps(each).encode() for each in values]
    )


@given(st.lists(st.dictionaries(NAMES, VALUES, max_size=3), min_size=1, max_size=4))
@example([{"a": 1}, {"a": 1.5}])
@example([{"a": 2**53 + 1}, {"a": 1.5}])
@example([{"a": {}}, {"a": None}])
@example([{"a": "2026-01-31"}, {"a": "x"}])
def test_objects_become_what_each_is_alone(objects: list[dict]) -> None:
    shape = shape_of(objects)
    data = column(*objects)
    kind = fit_objects(data, NOTHING).seen
    assert settled(kind) == shape.type()
    found = fit_objects(data, kind)
    assert found.fits.to_pylist() == [True] * len(objects)
    assert found.values.to_pylist() == shape.array(objects).to_pylist()
    assert found.seen == kind


KIND = pa.struct([("id", pa.int64()), ("name", pa.string())])


ODD = [
    *(b"text", b"", b"[1]", b"{", b'{"id": 1,}', b'{"id": "one"}', b'{"name": "\xff"}'),
    *(b'{"id": 1}{"id": 2}', b'{"id": 1}\n{"id": 2}'),
]


@pytest.mark.parametrize("odd", ODD, ids=str)
def test_odd_value_costs_the_others_nothing(odd: bytes) -> None:
    number = 200
    data = column(*({"id": at} for at in range(number)), odd, {"id": 7, "name": "x"})
    found = fit_objects(data, KIND)
    assert found.fits.to_pylist() == [True] * number + [False, True]
    assert found.values.to_pylist()[-2:] == [None, {"id": 7, "name": "x"}]
    assert settled(grown(KIND, found.seen)) == KIND


def test_new_fields_and_fractions_let_a_kind_grow() -> None:
    found = fit_objects(column({"id": 1, "new": {"a": [1]}}, {"id": 0.5}, None), KIND)
    assert str(found.seen) == (
        "struct<id: double, name: string, new: struct<a: list<item: int64>>>"
    )
    assert found.values.to_pylist() == [{"id": 1, "name": None}, None, None]
