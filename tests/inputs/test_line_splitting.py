"""Both forms of the loops that split lines."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.forms import agreed
from tidings.errors import InvalidRequest
from tidings.inputs import line_splitting

TEXTS = st.lists(st.sampled_from([b"\n", b"a", b":", b"\t", b" ", b"\0", b"\xff"])).map(b"".join)


@given(TEXTS)
def test_lines_are_those_of_split(text):
    assert agreed(line_splitting, lambda form: form.split_at_newlines(text)) == text.split(b"\n")


@given(TEXTS, st.sampled_from([b":", b"\t", b"::", b"a:"]))
def test_lines_are_split_at_their_first_separator(text, separator):
    lines = text.split(b"\n")
    filled = {n: line for n, line in enumerate(lines, 7) if line.replace(separator, b"").strip()}
    lacking = [number for number, line in filled.items() if separator not in line]
    if lacking:
        with pytest.raises(InvalidRequest, match=f"line {lacking[0]} has no "):
            agreed(line_splitting, lambda form: form.split_keys(7, lines, separator))
    else:
        columns = agreed(line_splitting, lambda form: form.split_keys(7, lines, separator))
        expected = [(number, *line.split(separator, 1)) for number, line in filled.items()]
        assert [*zip(*columns, strict=True)] == expected
