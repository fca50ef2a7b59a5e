"""Parses a condition. Anything outside this grammar is rejected with its position.

    condition   = conjunction { OR conjunction }
    conjunction = negation { AND negation }
    negation    = NOT negation | "(" condition ")" | predicate
    predicate   = operand ( "=" | "==" | "!=" | "<>" | "<" | "<=" | ">" | ">=" ) operand
                | field [ NOT ] IN "(" operand { "," operand } ")"
                | field [ NOT ] BETWEEN operand AND operand
                | field [ NOT ] ( LIKE | ILIKE ) string
                | field IS [ NOT ] ( NULL | TRUE | FALSE )
                | field "~" constant
    operand     = field | constant
    field       = column { "." name | "[" integer "]" | "[" string "]" }
                | HEADER "(" HEADERS "," string ")"
    constant    = string | number | TRUE | FALSE | word | time [ ( "+" | "-" ) interval ]
    time        = ( TIMESTAMP | TIMESTAMPTZ | DATE ) string | NOW "(" ")" | CURRENT_TIMESTAMP

This is a subset of DuckDB's SQL, plus shorthands that DuckDB rejects: unquoted and double-quoted
strings, unquoted times, `-2h`, `headers.name` and `list.0`. Only `~` differs in meaning: it is
"contains" here, and a regular expression match in DuckDB. Like a query, a condition may begin with
hints.
"""

import re
from datetime import UTC, datetime, timedelta, tzinfo
from decimal import Decimal
from typing import NoReturn

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.conditions.comparison import read_number
from tidings.inputs.conditions.tree import (
    Comparison,
    Condition,
    Constant,
    FieldReference,
    IsTest,
    Junction,
    Matches,
    Not,
    Operand,
    Predicate,
)
from tidings.inputs.quantities import read_duration
from tidings.inputs.query_hints import read_hints
from tidings.inputs.times import EPOCH, epoch_seconds_hint, read_time

COLUMNS = ("key", "value", "headers", "partition", "offset", "time", "timestamp")

CHARACTERS_MAX = 10_000
DEPTH_MAX = 50
"""The maximum nesting depth of parentheses and NOT."""

_NAMES = "|".join(COLUMNS)
_COLUMN = re.compile(rf'({_NAMES})(?![\w:/@+-])|"({_NAMES})"', re.IGNORECASE)
_MEMBER = re.compile(r'\.(?:"((?:[^"]|"")*)"|([\w$@#]+(?:-[\w$@#]+)*))')
_ARITHMETIC = re.compile(rf"-(?:[0-9]+|{_NAMES})\Z", re.IGNORECASE)
_INDEX = re.compile(r"-?[0-9]{1,9}")
_OPERATOR = re.compile(r"(?:<>|!=|<=|>=|==|[=<>])(?![=<>~])")
_STRING = re.compile(r"'((?:[^']|'')*)'")
_JSON_STRING = re.compile(r'"(?:[^"\\]|\\.)*"')
_WORD = re.compile(r"[+-]?[\w.@/#$][\w.@/#$:+-]*")
_EXPRESSION = re.compile(r"[+-]?[0-9.]+(?:[+/-]+[0-9.]+)+|.*(?:--|::).*")
_SPACE = re.compile(r"\s*")

_SYNONYMS = {"==": "=", "<>": "!="}
_KEYWORDS = frozenset(
    ("and", "or", "not", "in", "is", "like", "ilike", "between", "interval", "current_date", "raw")
)
_ADVICE = {
    "&": "Use AND.",
    "|": "Use OR.",
    "!": "Use NOT.",
    **dict.fromkeys("+-*/%:", "Use `tidings sql` for arithmetic and casts."),
}
"""Advice for an unexpected character."""

_SHOWN_CHARACTERS = 20


def read_condition(text: str, now_ms: int, zone: tzinfo | None = None) -> Condition:
    """Parse a condition. Times without an offset are in `zone`, by default the local time zone.

    Raises:
        InvalidRequest: The condition is invalid. The message has the position of the error.
    """
    if len(text) > CHARACTERS_MAX:
        raise InvalidRequest(f"The condition is too long (limit: {CHARACTERS_MAX:,} characters).")
    return _Parser(text, EPOCH + timedelta(milliseconds=now_ms), zone).parse()


class _Parser:
    """A recursive descent parser with one method for each rule of the grammar."""

    def __init__(self, text: str, now: datetime, zone: tzinfo | None) -> None:
        self._text = text
        self._now = now
        self._zone = zone
        self._hints, self._position = read_hints(text)
        self._fields: list[FieldReference] = []

    def parse(self) -> Condition:
        root = self._condition(0)
        if self._skip_space() < len(self._text):
            self._expected("AND, OR or the end", "Put strings with spaces in single quotes.")
        return Condition(root, self._fields, self._hints)

    def _condition(self, depth: int) -> Predicate:
        operands = [self._conjunction(depth)]
        while self._keyword("or"):
            operands.append(self._conjunction(depth))
        return operands[0] if len(operands) == 1 else Junction(operands, is_or=True)

    def _conjunction(self, depth: int) -> Predicate:
        operands = [self._negation(depth)]
        while self._keyword("and"):
            operands.append(self._negation(depth))
        return operands[0] if len(operands) == 1 else Junction(operands)

    def _negation(self, depth: int) -> Predicate:
        if depth > DEPTH_MAX:
            self._fail(self._position, f"the nesting is too deep (limit: {DEPTH_MAX}).")
        if self._keyword("not"):
            return Not(self._negation(depth + 1))
        if self._symbol("("):
            inner = self._condition(depth + 1)
            self._require(")")
            return inner
        return self._predicate()

    def _predicate(self) -> Predicate:
        start = self._skip_space()
        left = self._field() or self._constant()
        if operator := self._take(_OPERATOR):
            right_start = self._skip_space()
            right = self._operand()
            symbol = _SYNONYMS.get(operator[0], operator[0])
            if isinstance(left, FieldReference):
                return self._comparison(left, symbol, right, right_start)
            if isinstance(right, FieldReference):
                mirrored = symbol.translate(str.maketrans("<>", "><"))
                return self._comparison(right, mirrored, left, start)
        if not isinstance(left, FieldReference):
            name = left.text.strip("'\"")
            self._fail(
                start,
                f"{left.text} is not a field. Fields start with {', '.join(COLUMNS[:-1])} or "
                f"{COLUMNS[-1]}, as in value.{name}.",
            )
        return self._test(left)

    def _test(self, field: FieldReference) -> Predicate:
        """Parse the rest of a predicate that is not a plain comparison."""
        if self._symbol("~"):
            constant = self._constant()
            text = constant.value if isinstance(constant.value, str) else constant.text
            return self._matches(field, ["", re.escape(text), ""], re.IGNORECASE)
        is_test = self._keyword("is")
        is_negated = self._keyword("not")
        predicate: Predicate
        if is_test:
            predicate = self._is(field)
        elif self._keyword("in"):
            self._require("(")
            choices = [self._compare_with_next(field, "=")]
            while self._symbol(","):
                choices.append(self._compare_with_next(field, "="))
            self._require(")")
            predicate = Junction(choices, is_or=True)
        elif self._keyword("between"):
            lower = self._compare_with_next(field, ">=")
            if not self._keyword("and"):
                self._expected("AND")
            predicate = Junction([lower, self._compare_with_next(field, "<=")])
        elif self._keyword("like"):
            predicate = self._like(field, re.NOFLAG)
        elif self._keyword("ilike"):
            predicate = self._like(field, re.IGNORECASE)
        else:
            self._expected("an operator such as =, <, IN, LIKE or IS NULL")
        return Not(predicate) if is_negated else predicate

    def _is(self, field: FieldReference) -> Predicate:
        truths = {"null": None, "true": True, "false": False}
        word = next(filter(self._keyword, truths), None)
        if word is None:
            self._expected("NULL, TRUE or FALSE")
        return IsTest(field, truths[word])

    def _like(self, field: FieldReference, flags: re.RegexFlag) -> Predicate:
        parts = [".".join(map(re.escape, part.split("_"))) for part in self._string().split("%")]
        return self._matches(field, parts, flags)

    def _matches(self, field: FieldReference, parts: list[str], flags: re.RegexFlag) -> Predicate:
        """Match regular expressions in order, with any characters between them."""
        if field.column == "time":
            self._fail(self._position - 1, f"compare {field.text} with <, > or BETWEEN.")
        first, *rest = parts
        # Atomic groups keep a pattern with many wildcards from taking exponential time.
        middle = "".join(f"(?>.*?{part})" for part in rest[:-1])
        last = f".*{rest[-1]}" if rest else ""
        return Matches(field, re.compile(rf"{first}{middle}{last}\Z", flags | re.DOTALL))

    def _compare_with_next(self, field: FieldReference, operator: str) -> Comparison:
        start = self._skip_space()
        return self._comparison(field, operator, self._operand(), start)

    def _comparison(
        self, field: FieldReference, operator: str, other: Operand, start: int
    ) -> Comparison:
        """Create a comparison, and type-check a constant compared with a fixed-type column."""
        if isinstance(other, Constant) and field.column == "time":
            other = Constant(other.text, self._as_time(other, start))
        is_integer = field.column in ("partition", "offset")
        if is_integer and isinstance(other, Constant) and read_number(str(other.value)) is None:
            self._fail(start, f"{field.text} is a number, but {other.text} is not.")
        return Comparison(field, operator, other, self._zone)

    def _as_time(self, constant: Constant, start: int) -> datetime:
        if isinstance(constant.value, datetime):
            return constant.value
        milliseconds = read_number(str(constant.value))
        if milliseconds is None:
            return self._time_in(str(constant.value), start)
        if hint := epoch_seconds_hint(int(milliseconds)):
            self._fail(start, hint)
        if re.fullmatch(r"(?:19|20)[0-9]{2}(?:[01][0-9][0-3][0-9])?", str(milliseconds)):
            self._fail(start, f"{constant.text} is ambiguous. Write a date as '2026-01-31'.")
        return self._shifted(EPOCH, milliseconds / 1000, start)

    # Operands -----------------------------------------------------------------------------------

    def _operand(self) -> Operand:
        start = self._skip_space()
        field = self._field()
        if field is not None and field.text.startswith('"') and not field.path:
            name = field.text.strip('"')
            self._fail(
                start, f"{field.text} is ambiguous. Use '{name}' for a string, {name} for a field."
            )
        return field or self._constant()

    def _field(self) -> FieldReference | None:
        start = self._skip_space()
        path: list[str | int] = []
        if self._call("header"):
            if not self._keyword("headers"):
                self._expected("headers")
            self._require(",")
            column, path = "headers", [self._string()]
            self._require(")")
        elif self._typed_time_follows() or not (match := self._take(_COLUMN)):
            return None
        else:
            column = (match[1] or match[2]).lower().replace("timestamp", "time")
            while (step := self._step()) is not None:
                path.append(step)
        if path and column not in ("key", "value", "headers"):
            self._fail(start, f"{column} has no fields.")
        if column == "headers" and not all(isinstance(step, str) for step in path):
            self._fail(start, "select a header by its name, as in headers.source.")
        if column == "headers" and path:
            path = [".".join(map(str, path))]
        self._fields.append(FieldReference(self._text[start : self._position], column, path))
        return self._fields[-1]

    def _step(self) -> str | int | None:
        start = self._position
        if member := _MEMBER.match(self._text, start):
            self._position = member.end()
            if member[2] is None:
                return member[1].replace('""', '"')
            if _ARITHMETIC.search(member[2]):
                self._fail(
                    start + 1,
                    f'{member[2]} is ambiguous. Write "{member[2]}" for a name, or use '
                    "`tidings sql` for arithmetic.",
                )
            return member[2]
        if not self._text.startswith("[", start):
            return None
        self._position += 1
        index = self._take(_INDEX)
        if index and int(index[0]) == 0:
            self._fail(start + 1, "indexes in brackets start at 1, as in SQL.")
        step = _from_zero(int(index[0])) if index else self._string()
        self._require("]")
        return step

    def _constant(self) -> Constant:
        start = self._skip_space()
        value: object
        if self._text.startswith("'", start):
            value = self._string()
        elif self._text.startswith('"', start):
            value = self._json_string()
        elif (time := self._time()) is not None:
            value = time
        else:
            value = self._word()
        return Constant(self._text[start : self._position].rstrip(), value)

    def _word(self) -> object:
        start = self._position
        match = _WORD.match(self._text, start)
        if match is None or match[0].lower() in _KEYWORDS:
            self._expected("a field or a value")
        word, self._position = match[0], match.end()
        if self._text.startswith("(", self._position):
            self._fail(start, f"{word}() is not supported here. Use `tidings sql`.")
        if word.lower() == "null":
            self._fail(start, "a comparison with NULL is never true. Use IS NULL or IS NOT NULL.")
        if word.lower() in ("true", "false"):
            return word.lower() == "true"
        if (number := read_number(word)) is not None:
            return number
        if (time := read_time(word, self._zone)) is not None:
            return time
        if word.startswith("-") and (seconds := self._duration(word[1:], start)) is not None:
            return self._shifted(self._now, -seconds, start)
        if _EXPRESSION.fullmatch(word):
            self._fail(start, f"{word} is not a number or a time. Write '{word}' for a string.")
        return word

    def _time(self) -> datetime | None:
        start = self._position
        if self._call("now"):
            self._require(")")
            time = self._now
        elif self._keyword("current_timestamp"):
            time = self._now
        elif self._typed_time_follows():
            kind = self._take(_WORD)
            text = self._string()
            is_date = kind is not None and kind[0].lower() == "date"
            time = self._time_in(text.strip()[: len("2026-01-31")] if is_date else text, start)
        else:
            return None
        for symbol, sign in ("-", -1), ("+", 1):
            if self._symbol(symbol):
                return self._shifted(time, sign * self._interval(), start)
        return time

    def _interval(self) -> Decimal:
        """Parse `interval 2 hours`, `interval '2' hour` or `interval '2 hours'`, in seconds."""
        if not self._keyword("interval"):
            self._expected("INTERVAL")
        start = self._skip_space()
        amount = self._take(_INDEX)
        text = amount[0] if amount else self._string()
        if text.isdecimal() and (unit := self._take(_WORD)):
            text += unit[0]
        seconds = self._duration(text, start)
        if seconds is None:
            self._fail(start, "expected an interval such as 2 hours.")
        return seconds

    def _duration(self, text: str, start: int) -> Decimal | None:
        try:
            seconds = read_duration(text)
        except InvalidRequest as error:
            self._fail(start, str(error))
        return None if seconds is None else Decimal(seconds.numerator) / seconds.denominator

    def _time_in(self, text: str, start: int) -> datetime:
        time = read_time(text, self._zone)
        if time is None:
            self._fail(
                start,
                f"{text!r} is not a time. Use ISO 8601 ('2026-01-31 12:00'), -2h, or milliseconds "
                "since the epoch.",
            )
        return time

    def _shifted(self, time: datetime, seconds: Decimal, start: int) -> datetime:
        try:
            return (time + timedelta(microseconds=int(seconds * 10**6))).astimezone(UTC)
        except OverflowError:
            self._fail(start, "the time is outside the years 1 to 9999.")

    def _string(self) -> str:
        if self._text.startswith('"', self._skip_space()):
            return self._json_string()
        match = self._take(_STRING)
        if match is None:
            if self._text.startswith("'", self._position):
                self._fail(self._position, "the string has no closing quote.")
            self._expected("a string in single quotes")
        return match[1].replace("''", "'")

    def _json_string(self) -> str:
        start = self._position
        match = self._take(_JSON_STRING)
        if match is None:
            self._fail(start, "the string has no closing quote.")
        try:
            return msgspec.json.decode(match[0], type=str)
        except ValueError:
            self._fail(start, "the string has an invalid escape. Use single quotes.")

    # Scanning -----------------------------------------------------------------------------------

    def _skip_space(self) -> int:
        space = _SPACE.match(self._text, self._position)
        assert space is not None, "the pattern matches the empty string"
        self._position = space.end()
        return self._position

    def _take(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        match = pattern.match(self._text, self._skip_space())
        if match is not None:
            self._position = match.end()
        return match

    def _keyword(self, word: str) -> bool:
        return self._take(re.compile(rf"{word}(?![\w.])", re.IGNORECASE)) is not None

    def _call(self, function: str) -> bool:
        return self._take(re.compile(rf"{function}\s*\(", re.IGNORECASE)) is not None

    def _symbol(self, symbol: str) -> bool:
        return self._take(re.compile(re.escape(symbol))) is not None

    def _typed_time_follows(self) -> bool:
        pattern = re.compile(r"(?:timestamp|timestamptz|date)\s*'", re.IGNORECASE)
        return pattern.match(self._text, self._position) is not None

    def _require(self, symbol: str) -> None:
        if not self._symbol(symbol):
            self._expected(f'"{symbol}"')

    def _expected(self, expected: str, advice: str = "") -> NoReturn:
        rest = self._text[self._skip_space() :]
        actual = repr(rest[:_SHOWN_CHARACTERS]) if rest else "the end"
        advice = _ADVICE.get(rest[:1], advice)
        self._fail(self._position, f"expected {expected}, but found {actual}. {advice}".rstrip())

    @staticmethod
    def _fail(position: int, reason: str) -> NoReturn:
        raise InvalidRequest(f"Invalid condition at position {position + 1}: {reason}")


def _from_zero(index: int) -> int:
    """Convert an SQL index, which starts at 1. A negative index counts from the end in both."""
    return index - 1 if index > 0 else index
