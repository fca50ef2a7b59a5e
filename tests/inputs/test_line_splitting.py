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


@given(TEXTS)
def test_newlines_are_counted(text):
    assert agreed(line_splitting, lambda form: form.count_newlines(text)) == text.count(b"\n")


def split(text, separator, *, only_examples):
    keys, values, numbers, blank_count = agreed(
        line_splitting, lambda form: form.split_records(7, text + b"\n", separator, only_examples)
    )
    keys = keys if separator else [None] * len(values)
    return [*zip(numbers, keys, values, strict=True)], blank_count


@given(TEXTS, st.sampled_from([None, b":", b"\t", b"::", b"a:", b":\n"]))
def test_lines_are_split_at_their_first_separator(text, separator):
    lines = dict(enumerate(text.split(b"\n"), 7))
    if separator is None:
        expected = [(number, None, line) for number, line in lines.items() if line]
    else:
        filled = {n: line for n, line in lines.items() if line.replace(separator, b"").strip()}
        if lacking := [number for number, line in filled.items() if separator not in line]:
            for only_examples in (False, True):
                with pytest.raises(InvalidRequest, match=f"line {lacking[0]} has no "):
                    split(text, separator, only_examples=only_examples)
            return
        expected = [(number, *line.split(separator, 1)) for number, line in filled.items()]
    assert split(text, separator, only_examples=False) == (expected, len(lines) - len(expected))
    examples, blank_count = split(text, separator, only_examples=True)
    first_of_kind = {(not record[1], not record[2]): record for record in reversed(expected)}
    largest = sorted(expected, key=lambda record: -len(lines[record[0]]))[:1]
    assert {*first_of_kind.values(), *largest} <= {*examples} <= {*expected}
    assert blank_count == len(lines) - len(expected)
