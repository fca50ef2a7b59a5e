"""The EDN parser reads Jepsen's output, and rejects invalid input with its position."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.challenge.checker.edn import NESTING_MAX, read_edn
from tidings.errors import InvalidRequest
from tidings.types import Json


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("nil", None),
        ("true", True),
        ("false", False),
        ("0", 0),
        ("-3", -3),
        ("+4", 4),
        ("12N", 12),
        ("2.5M", 2.5),
        ("1e3", 1000.0),
        ('"a \\"b\\" \\\\ \\n \\u00e9 ü"', 'a "b" \\ \n é ü'),
        ('"\\ud83d\\ude00"', "😀"),
        ('"two\nlines"', "two\nlines"),
        (":ok", "ok"),
        (":seek-to-beginning?", "seek-to-beginning?"),
        (":a/b", "a/b"),
        ("java.io.IOException", "java.io.IOException"),
        ("-", "-"),
        ("\\a", "a"),
        ("\\newline", "\n"),
        ("\\(", "("),
        ("[]", []),
        ("[1 2]", [1, 2]),
        ("[1, 2 3]", [1, 2, 3]),
        # Clojure's output for values that are not plain data.
        ("9223372036854775807", 2**63 - 1),
        ("123456789012345678901234N", "123456789012345678901234"),
        ("0x6d2a", 0x6D2A),
        ("1/3", "1/3"),
        ("##-Inf", "##-Inf"),
        ("[##NaN ##Inf]", ["##NaN", "##Inf"]),
        ("1.2345678901234567E-5", 1.2345678901234567e-5),
        ("1E+999M", "1E+999M"),
        ("\\u0041", "A"),
        ('#"a\\d+"', '#"a\\d+"'),
        ('#object[clojure.lang.Atom 0x1b "a"]', ["clojure.lang.Atom", 27, "a"]),
        ("#:jepsen{:a 1, :_/b {:c 2}, :d/e 3}", {"jepsen/a": 1, "b": {"c": 2}, "d/e": 3}),
        ("{[0 1] 2, nil 3, true 4}", {"[0,1]": 2, "null": 3, "true": 4}),
        ("[[0 1] [2 3]]", [[0, 1], [2, 3]]),
        ("(1 :a)", [1, "a"]),
        ("#{3 1}", [3, 1]),
        ('{:a {"b" [0 1]}, 7 nil}', {"a": {"b": [0, 1]}, 7: None}),
        ('#inst "2024-01-01"', "2024-01-01"),
        ("#a #b.C{:x 1}", {"x": 1}),
        ("[1 #_2 #_ #_ [0 1] {:a 1} 5]", [1, 5]),
        ("[#_ #tag 1 2]", [2]),
        ("[1 ; a comment ]\n 2]", [1, 2]),
        (" , 1 ,; end", 1),
    ],
)
def test_edn_is_converted_to_json_values(text: str, value: Json) -> None:
    parsed = read_edn(text)
    assert parsed == value
    assert type(parsed) is type(value)


@pytest.mark.parametrize(
    ("text", "error_pattern"),
    [
        ("", "line 1, column 1: expected one value, found 0"),
        ("#_1", "expected one value, found 0"),
        ("1 2", "expected one value, found 2"),
        ("[1", "column 1: the form that starts here is never closed"),
        ("[1 #tag", "column 4: the form that starts here is never closed"),
        ("#_", "column 1: the form that starts here is never closed"),
        ("]", "column 1: unmatched ']'"),
        ("[1}", "column 3: unmatched '}'"),
        ("[1 #_]", "column 6: unmatched ']'"),
        ("{:a}", "a map has a key without a value"),
        ("{:a 1 :a 2}", "a map has a duplicate key"),
        ("01", "'01' is not a number"),
        ("[0 01]", "'01' is not a number"),
        ("1٣", "is not a number"),
        ("1.", "'1.' is not a number"),
        ("[1\n  @]", "line 2, column 3: invalid EDN"),
        ('"abc', "column 1: invalid EDN"),
        ('"a\\q"', r"unknown escape \\q"),
        ('"\\ud83d"', "unpaired surrogate"),
        (":", "invalid EDN"),
        ("\x00", "invalid EDN"),
    ],
)
def test_invalid_edn_is_rejected_with_its_position(text: str, error_pattern: str) -> None:
    with pytest.raises(InvalidRequest, match=error_pattern):
        read_edn(text)


def test_nesting_depth_is_limited() -> None:
    deepest: Json = read_edn("[" * NESTING_MAX + "]" * NESTING_MAX)
    assert isinstance(deepest, list)
    with pytest.raises(InvalidRequest, match="levels deep"):
        read_edn("[" * (NESTING_MAX + 1))


@given(st.text(alphabet='[]{}()#_"\\:;a1 -.N\n,', max_size=30))
def test_arbitrary_text_is_parsed_or_rejected(text: str) -> None:
    with contextlib.suppress(InvalidRequest):
        read_edn(text)
