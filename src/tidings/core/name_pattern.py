"""Regular expressions in RE2's syntax, for topic names and transactional ids.

A pattern is compiled to a deterministic automaton, so matching takes one step per character for any
pattern. A pattern whose automaton would be large is rejected. Unlike in RE2, patterns and Unicode
classes contain only ASCII characters. Names may contain others, which `.` and negated classes
match.
"""

import re
import string
import unicodedata
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from functools import cache, lru_cache
from operator import or_

import msgspec

PATTERN_CHARACTERS_MAX = 4_000
"""The maximum length of a pattern."""

WORK_MAX = 50_000
"""The maximum number of steps for compiling a pattern. That many take less than 0.1 s."""

DEPTH_MAX = 50
"""The maximum nesting depth of groups."""

PATTERNS_KEPT_MAX = 100
"""The number of cached automata. The members of a group usually share a pattern."""

REPEAT_MAX = 1_000
"""The highest repetition count, as in RE2."""


class InvalidPattern(ValueError):
    """A pattern was rejected; the message has the reason."""


type CharacterSet = int
"""A set of characters, one bit for each."""

_OTHER = "\x80"
"""Represents every non-ASCII character."""

_ALPHABET = "".join(map(chr, range(0x80))) + _OTHER
_LETTER = {character: 1 << number for number, character in enumerate(_ALPHABET)}
_EVERY: CharacterSet = (1 << len(_ALPHABET)) - 1


def _letters(characters: Iterable[str]) -> CharacterSet:
    """Return the set of these characters, ignoring strings that are not in the alphabet."""
    letters = 0
    for character in characters:
        letters |= _LETTER.get(character, 0)
    return letters


_DIGITS = _letters(string.digits)
_WORD = _letters(string.ascii_letters + string.digits + "_")
_SPACE = _letters("\t\n\f\r ")
_PERL = {"d": _DIGITS, "w": _WORD, "s": _SPACE}
_PERL |= {name.upper(): _EVERY & ~letters for name, letters in _PERL.items()}
_POSIX = {
    "alnum": _letters(string.ascii_letters + string.digits),
    "alpha": _letters(string.ascii_letters),
    "ascii": _EVERY & ~_letters(_OTHER),
    "blank": _letters("\t "),
    "cntrl": _letters([*map(chr, range(0x20)), "\x7f"]),
    "digit": _DIGITS,
    "graph": _letters(map(chr, range(0x21, 0x7F))),
    "lower": _letters(string.ascii_lowercase),
    "print": _letters(map(chr, range(0x20, 0x7F))),
    "punct": _letters(string.punctuation),
    "space": _letters("\t\n\v\f\r "),
    "upper": _letters(string.ascii_uppercase),
    "word": _WORD,
    "xdigit": _letters(string.hexdigits),
}
_CATEGORIES = {
    "C": "cfos",
    "L": "lmotu",
    "M": "cen",
    "N": "dlo",
    "P": "cdefios",
    "S": "ckmo",
    "Z": "lps",
}
_CONTROL = {"a": "\a", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


@cache
def _unicode_classes() -> dict[str, CharacterSet]:
    """Return the Unicode classes by name. Computing them at import would slow every start."""
    classes = {
        name: _letters(
            character
            for character in map(chr, range(0x80))
            if unicodedata.category(character).startswith(name)
        )
        for first, seconds in _CATEGORIES.items()
        for name in (first, *(first + second for second in seconds))
    }
    every, latin = _POSIX["ascii"], classes["L"]
    return classes | {"Any": every, "Latin": latin, "Common": every & ~latin}


# Parsing --------------------------------------------------------------------------------------


class _One(msgspec.Struct, frozen=True):
    """Matches one character from a set."""

    letters: CharacterSet


class _At(Enum):
    """The kinds of zero-width assertion."""

    START = auto()
    END = auto()
    WORD_EDGE = auto()
    NO_WORD_EDGE = auto()


class _Edge(msgspec.Struct, frozen=True):
    """A zero-width assertion."""

    at: _At


class _Sequence(msgspec.Struct, frozen=True):
    parts: tuple[_Node, ...]


class _Choice(msgspec.Struct, frozen=True):
    parts: tuple[_Node, ...]


class _Repeat(msgspec.Struct, frozen=True):
    part: _Node
    least: int
    most: int | None


_Node = _One | _Edge | _Sequence | _Choice | _Repeat

_COUNTS = re.compile(r"\{([0-9]{1,4})(,([0-9]{1,4})?)?\}")
_FLAGS = re.compile(r"\?([imsU]*)(?:-([imsU]+))?([:)])")
_GROUP_NAME = re.compile(r"\?P?<[A-Za-z0-9_]+>")
_HEXADECIMAL = re.compile(r"x(?:([0-9A-Fa-f]{2})|\{([0-9A-Fa-f]{1,6})\})")
_OCTAL = re.compile(r"0[0-7]{0,2}|[1-7][0-7]{1,2}")
_UNICODE_CLASS = re.compile(r"([A-Z])|\{(\^?)([A-Za-z_]+)\}")
_EDGES = {"A": _At.START, "z": _At.END, "b": _At.WORD_EDGE, "B": _At.NO_WORD_EDGE}
_POSIX_CLASS = re.compile(r"\[:(\^?)([a-z]+):\]")


class _Parser:
    """A recursive-descent parser."""

    def __init__(self, pattern: str) -> None:
        self._pattern = pattern
        self._at = 0
        self._depth = 0
        self._ignores_case = False

    def parse(self) -> _Node:
        node = self._choice()
        if self._at < len(self._pattern):
            raise self._error("unexpected )")
        return node

    def _error(self, text: str) -> InvalidPattern:
        return InvalidPattern(f"{text}, at character {self._at + 1}")

    def _take(self, text: str) -> bool:
        """Consume `text` if it comes next."""
        is_next = self._pattern.startswith(text, self._at)
        if is_next:
            self._at += len(text)
        return is_next

    def _match(self, regex: re.Pattern[str]) -> re.Match[str] | None:
        """Consume and return a match at the current position, if there is one."""
        match = regex.match(self._pattern, self._at)
        if match is not None:
            self._at = match.end()
        return match

    def _next(self) -> str:
        if self._at == len(self._pattern):
            raise self._error("unexpected end of pattern")
        self._at += 1
        return self._pattern[self._at - 1]

    def _choice(self) -> _Node:
        """Parse alternatives up to the end of the group."""
        parts = [self._sequence()]
        while self._take("|"):
            parts.append(self._sequence())
        return parts[0] if len(parts) == 1 else _Choice(tuple(parts))

    def _sequence(self) -> _Node:
        parts: list[_Node] = []
        while self._at < len(self._pattern) and self._pattern[self._at] not in "|)":
            parts += self._repeated(self._atoms())
        return _Sequence(tuple(parts))

    def _repeated(self, atoms: list[_Node]) -> list[_Node]:
        """Parse an optional repetition, which applies to the last atom."""
        counts = self._repetition()
        if counts is None or not atoms:
            return atoms
        self._take("?")  # non-greedy: does not affect whether a name matches
        if self._repetition() is not None:
            raise self._error("nested repetition operator: wrap the inner one in a group")
        return [*atoms[:-1], _Repeat(atoms[-1], *counts)]

    def _repetition(self) -> tuple[int, int | None] | None:
        for sign, counts in (("*", (0, None)), ("+", (1, None)), ("?", (0, 1))):
            if self._take(sign):
                return counts
        match = self._match(_COUNTS)
        if match is None:
            return None
        least = int(match[1])
        most = least if match[2] is None else None if match[3] is None else int(match[3])
        if max(least, most or 0) > REPEAT_MAX or (most is not None and most < least):
            raise self._error(f"{match[0]} is not a valid repetition count")
        return least, most

    def _atoms(self) -> list[_Node]:
        """Parse an atom. Quoted text yields one atom per character."""
        character = self._next()
        match character:
            case "(":
                return self._group()
            case "[":
                return [_One(self._class())]
            case ".":
                return [_One(_EVERY)]
            case "^" | "$":
                return [_Edge(_At.START if character == "^" else _At.END)]
            case "*" | "+" | "?":
                raise self._error(f"nothing to repeat before {character}")
            case "\\":
                return self._escaped()
            case _:
                return [self._one(character)]

    def _one(self, character: str) -> _Node:
        return _One(self._folded(_letters(character)))

    def _folded(self, letters: CharacterSet) -> CharacterSet:
        """Add the other case of each letter, if case is ignored."""
        if not self._ignores_case:
            return letters
        characters = [character for character in _ALPHABET if letters & _LETTER[character]]
        return _letters(
            other for character in characters for other in (character.lower(), character.upper())
        )

    def _group(self) -> list[_Node]:
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise self._error(f"groups are nested more than {DEPTH_MAX} deep")
        ignored_case = self._ignores_case
        flags = self._match(_FLAGS)
        if flags is not None:
            self._ignores_case = ("i" in flags[1] or ignored_case) and "i" not in (flags[2] or "")
            if flags[3] == ")":
                self._depth -= 1
                return []  # applies until the end of the enclosing group
        elif self._match(_GROUP_NAME) is None and self._take("?"):
            raise self._error("unsupported group: RE2 has no lookahead or lookbehind")
        node = self._choice()
        if not self._take(")"):
            raise self._error("missing closing parenthesis")
        self._ignores_case = ignored_case
        self._depth -= 1
        return [node]

    def _escaped(self) -> list[_Node]:
        if self._take("Q"):
            quoted, end, _ = self._pattern[self._at :].partition("\\E")
            self._at += len(quoted) + len(end)
            return [self._one(character) for character in quoted]
        for letter, at in _EDGES.items():
            if self._take(letter):
                return [_Edge(at)]
        return [_One(self._folded(self._escaped_letters()))]

    def _escaped_letters(self) -> CharacterSet:
        """Parse an escape sequence, which may be inside a class."""
        character = self._escaped_character()
        if character is not None:
            return _letters(character)
        following = self._next()
        if following in _PERL:
            return _PERL[following]
        if following in "pP":
            return self._unicode(is_negated=following == "P")
        raise self._error(f"RE2 does not support \\{following}")

    def _unicode(self, *, is_negated: bool) -> CharacterSet:
        """Parse the name of a Unicode class."""
        match = self._match(_UNICODE_CLASS)
        name = (match[1] or match[3]) if match else ""
        classes = _unicode_classes()
        if match is None or name not in classes:
            raise self._error(f"unknown Unicode class {name or 'without a name'}")
        is_negated ^= bool(match[2])
        return classes["Any"] & ~classes[name] if is_negated else classes[name]

    def _escaped_character(self) -> str | None:
        """Parse an escape for a single character; None if it is something else."""
        if (match := self._match(_HEXADECIMAL)) is not None:
            return _character(int(match[1] or match[2], 16))
        if (match := self._match(_OCTAL)) is not None:
            return _character(int(match[0], 8))
        following = self._pattern[self._at : self._at + 1]
        if following in _CONTROL or (following in string.punctuation and following):
            self._at += 1
            return _CONTROL.get(following, following)
        return None

    def _class(self) -> CharacterSet:
        """Parse a character class up to its closing bracket."""
        is_negated = self._take("^")
        letters, is_first = 0, True
        while is_first or not self._take("]"):
            is_first = False
            letters |= self._class_item()
        letters = self._folded(letters)
        return _EVERY & ~letters if is_negated else letters

    def _class_item(self) -> CharacterSet:
        posix_class = self._match(_POSIX_CLASS)
        if posix_class is not None:
            if posix_class[2] not in _POSIX:
                raise self._error(f"unknown character class {posix_class[2]}")
            return _EVERY & ~_POSIX[posix_class[2]] if posix_class[1] else _POSIX[posix_class[2]]
        first = self._class_character()
        if isinstance(first, int):
            return first
        if self._pattern.startswith("-]", self._at) or not self._take("-"):
            return _letters(first)
        last = self._class_character()
        if isinstance(last, int) or last < first:
            raise self._error("a character range must be in ascending order")
        return _letters(character for character in _ALPHABET if first <= character <= last)

    def _class_character(self) -> str | CharacterSet:
        """Parse one character or a named class."""
        if not self._take("\\"):
            return self._next()
        character = self._escaped_character()
        return self._escaped_letters() if character is None else character


def _character(code: int) -> str:
    return chr(code) if code < 0x80 else "\x81"  # not a member of any set


# Automata -------------------------------------------------------------------------------------

type States = int
"""A set of positions in a pattern, one bit for each."""


class _Places:
    """The nondeterministic automaton: the positions in a pattern, and their transitions."""

    def __init__(self, node: _Node) -> None:
        self._work_left = WORK_MAX
        # For each position: the characters that lead to the next one or, if there are none, the
        # positions reached without input, and under which assertion.
        self._letters: list[CharacterSet] = []
        self._following: list[list[int]] = []
        self._edges: list[_At | None] = []
        self.end = self._add(0, [])
        self._start = self._build(node, self.end)

    def _work(self, steps: int) -> None:
        self._work_left -= steps
        if self._work_left < 0:
            raise InvalidPattern("the pattern is too complex: use fewer repetitions")

    def _add(self, letters: CharacterSet, following: list[int], *, at: _At | None = None) -> int:
        self._work(1)
        self._letters.append(letters)
        self._following.append(following)
        self._edges.append(at)
        return len(self._letters) - 1

    def _build(self, node: _Node, after: int) -> int:
        """Add the positions of a node, followed by `after`, and return the first."""
        match node:
            case _One(letters):
                return self._add(letters, [after] if letters else [])
            case _Edge(at):
                return self._add(0, [after], at=at)
            case _Sequence(parts):
                for part in reversed(parts):
                    after = self._build(part, after)
                return after
            case _Choice(parts):
                return self._add(0, [self._build(part, after) for part in parts])
            case _Repeat(part, least, most):
                first = after
                if most is None:
                    first = self._add(0, [after])
                    self._following[first].append(self._build(part, first))
                for _ in range((most or least) - least):
                    first = self._add(0, [self._build(part, first), after])
                for _ in range(least):
                    first = self._build(part, first)
                return first

    def _reached(self, state: int, *context: _At) -> States:
        """Return the positions reachable without input, given the assertions that hold."""
        reached, waiting = 1 << state, [state]
        while waiting:
            state = waiting.pop()
            edge = self._edges[state]
            if self._letters[state] or (edge is not None and edge not in context):
                continue
            self._work(1 + len(self._following[state]))
            for following in self._following[state]:
                if not reached >> following & 1:
                    reached |= 1 << following
                    waiting.append(following)
        return reached

    def table(self) -> NamePattern:
        """Return the deterministic automaton: the next state for each state and character."""
        # A word boundary is known only once the next character is, so a state holds the positions
        # for both cases. Few patterns need that.
        has_words = _At.WORD_EDGE in self._edges or _At.NO_WORD_EDGE in self._edges
        cases = ([_At.NO_WORD_EDGE], [_At.WORD_EDGE]) if has_words else ([],)
        after = [
            [
                self._reached(self._following[place][0], *context) if letters else 0
                for context in cases
            ]
            for place, letters in enumerate(self._letters)
        ]
        ends = [self._ending(*context) for context in cases]
        letter_classes = self._letter_classes(*([_WORD] if has_words else []))
        is_in_word = [has_words and bool(_WORD & _LETTER[kind[0]]) for kind in letter_classes]
        kinds = [
            [number for number, kind in enumerate(letter_classes) if letters & _LETTER[kind[0]]]
            for letters in self._letters
        ]
        start = tuple(self._reached(self._start, _At.START, *context) for context in cases)
        # By whether the last character belongs to a word, and by case.
        nodes: list[tuple[bool, tuple[States, ...]]] = [(False, start)]
        numbers = {nodes[0]: 0}
        rows: list[dict[str, int]] = []
        for was_in_word, reached in nodes:  # the list grows during the loop
            following: dict[int, tuple[States, ...]] = {}
            for case, states in enumerate(reached):
                for nfa_state in _bits(states):
                    self._work(1 + len(kinds[nfa_state]))
                    for kind in kinds[nfa_state]:
                        is_word_boundary = was_in_word != is_in_word[kind]
                        if is_word_boundary == case:
                            former = following.get(kind, (0,) * len(cases))
                            following[kind] = tuple(map(or_, former, after[nfa_state]))
            row: dict[str, int] = {}
            for kind, targets in following.items():
                state = is_in_word[kind], targets
                if state not in numbers:
                    numbers[state] = len(nodes)
                    nodes.append(state)
                row.update(dict.fromkeys(letter_classes[kind], numbers[state]))
            rows.append(row)
        # There is a word boundary after the last character of a word.
        matching = [
            bool(reached[was_in_word] & ends[was_in_word]) for was_in_word, reached in nodes
        ]
        # An empty name would match both edges at once, but names are never empty.
        return NamePattern(rows, matching)

    def _ending(self, *context: _At) -> States:
        """Return the positions from which the end is reachable without input."""
        states = 0
        for state in range(len(self._letters)):
            if self._reached(state, _At.END, *context) >> self.end & 1:
                states |= 1 << state
        return states

    def _letter_classes(self, *more: CharacterSet) -> list[str]:
        """Group the characters into equivalence classes that the pattern treats identically."""
        sets = list(dict.fromkeys(letters for letters in (*self._letters, *more) if letters))
        classes: dict[tuple[bool, ...], str] = {}
        for character, letter in _LETTER.items():
            kind = tuple(bool(letters & letter) for letters in sets)
            classes[kind] = classes.get(kind, "") + character
        return list(classes.values())


def _bits(states: States) -> Sequence[int]:
    positions = []
    while states:
        lowest = states & -states
        positions.append(lowest.bit_length() - 1)
        states ^= lowest
    return positions


class NamePattern:
    """A compiled pattern, which matches only entire names."""

    def __init__(self, rows: Sequence[dict[str, int]], matching: Sequence[bool]) -> None:
        self._rows = rows
        self._matching = matching

    def matches(self, name: str) -> bool:
        """Whether the entire name matches."""
        if not name.isascii():
            name = "".join(min(character, _OTHER) for character in name)
        state = 0
        for character in name:
            following = self._rows[state].get(character)
            if following is None:
                return False
            state = following
        return self._matching[state]


@lru_cache(PATTERNS_KEPT_MAX)
def compile_pattern(pattern: str) -> NamePattern:
    """Compile a pattern.

    Raises:
        InvalidPattern: It is not a valid RE2 expression, or is not supported.
    """
    if len(pattern) > PATTERN_CHARACTERS_MAX:
        raise InvalidPattern(f"the pattern has more than {PATTERN_CHARACTERS_MAX} characters")
    return _Places(_Parser(pattern).parse()).table()
