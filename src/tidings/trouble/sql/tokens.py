"""Splits SQL as PostgreSQL and MySQL do with their default settings. It accepts any text.

A `dialect` is `POSTGRESQL` or `MYSQL`.
"""

import re
from collections.abc import Iterator
from enum import Enum, auto
from itertools import chain, groupby, islice
from typing import NamedTuple

from tidings.trouble.server_types import MYSQL, POSTGRESQL


class Kind(Enum):
    """The lexical class of a token."""

    CODE = auto()
    """Keywords, unquoted names, numbers and symbols."""
    NAME = auto()
    """A quoted name."""
    STRING = auto()
    DOLLAR_STRING = auto()
    STRING_OR_NAME = auto()
    """Double quotes in MySQL, whose meaning depends on the session's SQL mode."""
    COMMENT = auto()
    CONDITIONAL = auto()
    """The start or the end of MySQL's `/*! … */`, whose content is executed."""
    UNCLOSED = auto()
    """The start of a string or comment that never ends. The text after it is read as SQL, so that
    a stray quote cannot hide a statement."""


class Token(NamedTuple):
    """A part of SQL, with its delimiters and its position in the text."""

    kind: Kind
    text: str
    start: int

    @property
    def end(self) -> int:
        """The position after the token."""
        return self.start + len(self.text)

    @property
    def word(self) -> str:
        """The lowercase text of a word or a symbol; otherwise empty."""
        return self.text.lower() if self.kind in (Kind.CODE, Kind.UNCLOSED) else ""

    @property
    def may_be_string(self) -> bool:
        """Whether the server may read the token as a string literal."""
        return self.kind in (Kind.STRING, Kind.DOLLAR_STRING, Kind.STRING_OR_NAME)

    @property
    def content(self) -> str:
        """The text without its quotes. Escapes are resolved only in names."""
        if self.kind is Kind.NAME:
            return self.text[1:-1].replace(2 * self.text[0], self.text[0])
        if self.kind is Kind.DOLLAR_STRING:
            tag_length = self.text.index("$", 1) + 1
            return self.text[tag_length:-tag_length]
        return self.text[1:-1] if self.may_be_string else self.text


_LETTER = r"(?:\w|[^\0-\x7f])"
_WORD_START = rf"(?<!{_LETTER}|\$)"

_OPENINGS = {
    POSTGRESQL: re.compile(
        rf"""(?P<block>/\*) | (?P<postgres_line>--) | (?P<quoted_name>")
        | (?<={_WORD_START}[eE])(?P<postgres_escapes>') | (?P<plain>')
        | (?=\$){_WORD_START}(?P<dollar>\$(?!\d)(?>{_LETTER}*)\$)""",
        re.VERBOSE,
    ),
    MYSQL: re.compile(
        r"""(?P<conditional>/\*[Mm]?!\d*) | (?P<conditional_end>\*/) | (?P<flat_block>/\*)
        | (?P<mysql_line>--(?![^\0-\x20\x7f])|\#) | (?P<backticks>`)
        | (?P<mysql_escapes>') | (?P<double>")""",
        re.VERBOSE,
    ),
}

_ENDINGS = {
    name: (kind, re.compile(pattern, re.DOTALL))
    for name, kind, pattern in (
        ("postgres_line", Kind.COMMENT, r"[^\r\n]*"),
        ("mysql_line", Kind.COMMENT, r"[^\n]*"),
        ("flat_block", Kind.COMMENT, r".*?\*/"),
        ("conditional", Kind.CONDITIONAL, ""),
        ("conditional_end", Kind.CONDITIONAL, ""),
        ("quoted_name", Kind.NAME, r'(?>(?:[^"]+|"")*)"'),
        ("backticks", Kind.NAME, r"(?>(?:[^`]+|``)*)`"),
        ("plain", Kind.STRING, r"(?>(?:[^']+|'')*)'"),
        # A string that continues on the next line keeps its backslash escapes.
        ("postgres_escapes", Kind.STRING, r"(?>(?:[^'\\]+|\\.|'(?:[ \t]*[\r\n]\s*)?')*)'"),
        ("mysql_escapes", Kind.STRING, r"(?>(?:[^'\\]+|\\.|'')*)'"),
        ("double", Kind.STRING_OR_NAME, r'(?>(?:[^"\\]+|\\.|"")*)"'),
    )
}
"""For each group of `_OPENINGS`, the kind of its token and a pattern for the rest of the token."""

_COMMENT_DELIMITER = re.compile(r"/\*|\*/")
_WORD = re.compile(r"[\w$]+|[^\s\0-\x1f]")


def spans(text: str, dialect: str) -> Iterator[Token]:
    """Yield the quoted parts, the comments, and the unsplit code between them. Nothing is lost."""
    code_start = position = 0
    is_conditional = False
    # Searching again for an end that is missing would take quadratic time.
    unclosed: dict[str, Kind] = {}
    while opening := _OPENINGS[dialect].search(text, position):
        start, delimiter = opening.start(), opening[0]
        if delimiter == "*/" and not is_conditional:
            position = start + 1  # The slash may begin a comment.
            continue
        kind, end = (unclosed[delimiter], None) if delimiter in unclosed else _close(opening)
        if end is None:
            kind = unclosed.setdefault(delimiter, Kind.CODE if kind is Kind.NAME else Kind.UNCLOSED)
        elif kind is Kind.CONDITIONAL:
            is_conditional = delimiter != "*/"
        if code_start < start:
            yield Token(Kind.CODE, text[code_start:start], code_start)
        code_start = position = end or opening.end()
        yield Token(kind, text[start:position], start)
    if code_start < len(text):
        yield Token(Kind.CODE, text[code_start:], code_start)


def _close(opening: re.Match[str]) -> tuple[Kind, int | None]:
    """Return the kind of the token that `opening` begins, and its end if it has one."""
    text = opening.string
    if opening.lastgroup == "dollar":
        tag_start = text.find(opening[0], opening.end())
        return Kind.DOLLAR_STRING, None if tag_start < 0 else tag_start + len(opening[0])
    if opening.lastgroup == "block":
        depth = 0
        for delimiter in _COMMENT_DELIMITER.finditer(text, opening.start()):
            depth += 1 if delimiter[0] == "/*" else -1
            if not depth:
                return Kind.COMMENT, delimiter.end()
        return Kind.COMMENT, None
    kind, pattern = _ENDINGS[str(opening.lastgroup)]
    rest = pattern.match(text, opening.end())
    return kind, rest.end() if rest else None


def tokenize(text: str, dialect: str) -> Iterator[Token]:
    """Yield each word, symbol, string and quoted name. Comments are skipped."""
    for span in spans(text, dialect):
        if span.kind is Kind.CODE:
            for word in _WORD.finditer(text, span.start, span.end):
                yield Token(Kind.CODE, word[0], word.start())
        elif span.kind not in (Kind.COMMENT, Kind.CONDITIONAL):
            yield span


def statements(text: str, dialect: str) -> Iterator[Iterator[Token]]:
    """Yield the tokens of each nonempty statement. They are valid until the next statement.

    MariaDB's `SET STATEMENT … FOR` only sets variables for the statement that follows, so that
    prefix is left out. The text is read lazily, so the first word of a large INSERT costs little.
    """
    groups = groupby(tokenize(text, dialect), lambda token: token.text == ";")
    for is_separator, tokens in groups:
        if not is_separator:
            yield _without_settings(tokens) if dialect == MYSQL else tokens


def _without_settings(tokens: Iterator[Token]) -> Iterator[Token]:
    """Skip each `SET STATEMENT … FOR`, unless its values could have an effect of their own."""
    head = list(islice(tokens, 2))
    while [token.word for token in head] == ["set", "statement"]:
        for token in tokens:
            head.append(token)
            if token.word in ("for", "(", "next"):  # as in NEXT VALUE FOR
                break
        if head[-1].word != "for" or not (following := list(islice(tokens, 2))):
            break
        head = following
    return chain(head, tokens)
