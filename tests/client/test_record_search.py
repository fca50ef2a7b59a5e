"""Record search matches the displayed text, regardless of JSON escaping."""

import json

import pytest

from tidings.client.search import Search, unescape

CITY = {
    "city": "Köln",
    "path": "a/b",
    "note": 'say "hi"\n',
    "face": "😀",
    "count": 77,
}


def matches(query: str, text: str) -> bool:
    search = Search(query)
    is_match = search.matches(unescape(text))
    # The prefilter must not skip a matching record.
    assert all(part in text.encode().lower() for part in search.literal_parts) or not is_match
    return is_match


@pytest.mark.parametrize("is_escaped", [True, False])
@pytest.mark.parametrize("separators", [(", ", ": "), (",", ":")])
@pytest.mark.parametrize(
    ("query", "is_found"),
    [
        ("Köln", True),
        ("KÖLN", True),
        ("Ko\u0308ln", True),
        ("köln city", True),
        ("a/b 😀", True),
        ('"city": "köln"', True),
        ('{"city":"Köln", "path"', True),
        ('"a/b"', True),
        ('"COUNT": 77', True),
        ("city Bonn", False),
        ('"köln city"', False),
        ('köln "count": 77', True),
        ('köln "count": 78', False),
        ('face "Köln"', True),
        ('"a/b', True),
        ("u00f6", False),
    ],
)
def test_search_is_independent_of_json_escaping(
    query: str, is_found: bool, separators: tuple[str, str], is_escaped: bool
) -> None:
    text = json.dumps(CITY, ensure_ascii=is_escaped, separators=separators)
    assert matches(query, text) == is_found
    assert matches(query, text.replace("/", r"\/")) == is_found


def test_unescaped_text_is_equivalent_json() -> None:
    for value in (CITY, "\x00\u2028\u202e\\u00f6", ["\ud800", "\\", '"ö"']):
        text = json.dumps(value)
        assert json.loads(unescape(text)) == value
    assert "Köln" in unescape(json.dumps(CITY))
    assert "\u202e" not in unescape(json.dumps("\u202e"))


def test_quoted_phrase_is_matched_as_a_whole() -> None:
    assert matches('tea "out of: stock"', "Out of: stock is the green tea")
    assert not matches('tea "of out"', "Out of stock is the green tea")


def test_greek_words_are_found_in_any_case() -> None:
    assert matches("ΟΔΟΣ", "οδος")
    assert matches("οδος", "ΟΔΟΣ ΑΘΗΝΑ")
