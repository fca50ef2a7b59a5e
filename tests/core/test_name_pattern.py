"""RE2-style name patterns, checked against Python's `re` where the syntax is the same."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.core.name_pattern import (
    PATTERN_CHARACTERS_MAX,
    InvalidPattern,
    compile_pattern,
)

ATOMS = st.sampled_from(
    [
        "a",
        "b",
        ".",
        "-",
        "[ab]",
        "[^a]",
        "[a-c]",
        r"\.",
        r"\d",
        r"\w",
        r"[\d_-]",
        "^",
        "$",
        "[]a]",
        r"\b",
        r"\B",
    ]
)


def compound_patterns(inner: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    groups = inner.map(lambda part: f"({part})")
    return st.one_of(
        st.lists(inner, min_size=2, max_size=3).map("".join),
        st.lists(inner, min_size=2, max_size=3).map("|".join).map(lambda part: f"(?:{part})"),
        st.builds(
            str.__add__, groups, st.sampled_from(["*", "+", "?", "{2}", "{1,3}", "{2,}", "*?"])
        ),
    )


@given(
    st.recursive(ATOMS, compound_patterns, max_leaves=8), st.lists(st.text("abc.-_1A", min_size=1))
)
def test_pattern_agrees_with_re_fullmatch(pattern: str, names: list[str]) -> None:
    compiled = compile_pattern(pattern)
    for name in names:
        # Names contain no newline, so $ means the same in Python and RE2.
        assert compiled.matches(name) == (re.fullmatch(pattern, name) is not None), (pattern, name)


@pytest.mark.parametrize(
    ("pattern", "matching", "other"),
    [
        ("topic.*", "topic-1", "my-topic-1"),
        ("^topic", "topic", "topic-1"),
        ("(?i)TOPIC", "Topic", "topic-"),
        ("(?i:t)OPIC", "TOPIC", "topic"),
        ("a(?i)b|c", "aB", "Ab"),
        ("(?i)[^a]", "b", "A"),
        (r"\Qa.b\E+", "a.bb", "axb"),
        (r"[[:alpha:]]+[[:^alpha:]]", "ab1", "abc"),
        (r"\x61\x{62}\056", "ab.", "abc"),
        (r"\Aab\z", "ab", "abc"),
        ("(?P<who>a)|(?<what>b)", "b", "ab"),
        ("a{,2}|b", "b", "aa"),
        ("(a|b|ab)*c", "ababc", "ababd"),
        ("(^orders-.*)|(^bills$)", "orders-1", "bills-1"),
        # Transactional ids may contain any character.
        (r"my app\s[[:punct:]]\d", "my app /1", "my app a1"),
        ("[^a]pp.*", "äpp 😀", "app"),
        (r"[[:ascii:]]+", "a b/c", "ä"),
        (r".*\beu\b.*", "orders-eu.1", "orders-eur"),
        (r".*\Beu", "neu", "orders-eu"),
        (r"\pL+\p{Nd}", "ab1", "a-1"),
        (r"\p{Lu}\P{Lu}+", "Ab.1", "AB"),
        (r"[\p{^L}_]+", "1-_", "1a"),
    ],
)
def test_pattern_supports_re2_syntax(pattern: str, matching: str, other: str) -> None:
    compiled = compile_pattern(pattern)
    assert compiled.matches(matching)
    assert not compiled.matches(other)


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        ("(a", "missing closing parenthesis"),
        ("a)", r"unexpected \)"),
        ("*a", "nothing to repeat before"),
        ("a**", "nested repetition"),
        ("a{3,2}", "not a valid repetition count"),
        ("a{1001}", "not a valid repetition count"),
        ("[a", "unexpected end"),
        ("[b-a]", "ascending order"),
        ("[[:letter:]]", "unknown character class letter"),
        (r"(a)\1", r"does not support \\1"),
        (r"\pX", "unknown Unicode class X"),
        (r"\p{Klingon}", "unknown Unicode class Klingon"),
        (r"\p", "unknown Unicode class"),
        (r"[\b]", r"does not support \\b"),
        ("(?=a)", "ahead"),
        ("(?<!a)b", "ahead"),
        ("\\", "unexpected end"),
        (".*a.{30}", "too complex"),
        ("((a{100}){100}){100}", "too complex"),
        ("(" * 60 + ")" * 60, "nested more than"),
        ("a" * (PATTERN_CHARACTERS_MAX + 1), "more than"),
    ],
)
def test_invalid_or_too_complex_pattern_raises_with_a_reason(pattern: str, reason: str) -> None:
    with pytest.raises(InvalidPattern, match=reason):
        compile_pattern(pattern)
