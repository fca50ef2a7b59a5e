"""Both forms of the loop that joins columns to JSON objects."""

import json

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from tests.support.forms import agreed
from tidings.inputs.rows import objects

VALUES = st.none() | st.integers() | st.text() | st.just("x" * 3000)


@given(st.lists(st.text(), unique=True, max_size=4), st.integers(0, 3), st.data())
def test_each_row_becomes_an_object(names, count, data):
    rows = [{name: data.draw(VALUES) for name in names} for _ in range(count)]
    columns = [msgspec.json.Encoder().encode_lines([row[name] for row in rows]) for name in names]
    starts = objects.member_starts(names)
    documents = agreed(objects, lambda form: form.join_columns(starts, columns, count))
    assert [*map(json.loads, documents)] == rows
