"""Escaping of client-supplied text in terminals and logs."""

import json
import sys
import unicodedata

import msgspec
import pytest

from tidings.inputs.escaping import visible, visible_json, visible_json_lines


@pytest.mark.parametrize(
    ("text", "escaped"),
    [
        ("orders-7 für Köln, 北京, 👩‍🚀", "orders-7 für Köln, 北京, 👩‍🚀"),
        ("\x1b]0;title\x07", r"\x1b]0;title\x07"),
        ("\x9b2J\x7f", r"\x9b2J\x7f"),
        ("a\nb\rc\td", r"a\nb\rc\td"),
        ("a\u2028b\x85c", r"a\u2028b\x85c"),
        ("invoice\u202egpj.exe", r"invoice\u202egpj.exe"),
        ("\u2066\u200f\ud800", r"\u2066\u200f\ud800"),
    ],
)
def test_terminal_control_characters_are_escaped(text: str, escaped: str) -> None:
    assert visible(text) == escaped
    assert visible(escaped) == escaped
    assert json.loads(visible_json(json.dumps(text, ensure_ascii=False))) == text


def test_all_control_and_bidi_characters_are_escaped() -> None:
    directions = {"LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI"}
    for number in range(sys.maxunicode):
        character = chr(number)
        if (
            unicodedata.category(character) in ("Cc", "Zl", "Zp", "Cs")
            or unicodedata.bidirectional(character) in directions
        ):
            assert visible(character) == visible_json(character) or number < 256
            assert visible(character) != character != visible_json(character)


def test_keep_argument_exempts_characters_from_escaping() -> None:
    assert visible("a\n\tb\r", keep="\n\t") == "a\n\tb\\r"


def test_lines_of_json_escape_the_same_characters_as_one_document():
    characters = [chr(code) for code in range(0x3000)]
    lines = [msgspec.json.encode(character) for character in characters]
    expected = [visible_json(line.decode()).encode() for line in lines]
    assert visible_json_lines(b"\n".join(lines)).split(b"\n") == expected
