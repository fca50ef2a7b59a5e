"""Makes statements compute with 32-bit floats in double precision.

A `float` field is a FLOAT, so that it equals the literal 4.1 and is printed as 4.1. But DuckDB also
rounds whatever meets a FLOAT to 32 bits. A statement's plan shows where, and there are two cases:

- Arithmetic is shadowed by macros that widen its FLOAT arguments.
- Comparisons, CASE and UNION cannot be shadowed, so their other operand gets the suffix `_WIDEN`.

DuckDB plans the statement again after each change. A change that it rejects is not made.
"""

from collections.abc import Mapping
from itertools import islice, pairwise
from typing import Any, NamedTuple

import duckdb

from tidings.data.sql import duckdb_compat, syntax
from tidings.data.sql.names import quoted

WARNING = (
    "A part of the query computes with a float in single precision, which has 7 digits. "
    "Cast the float with ::double."
)

PLANS_MAX = 200
"""The maximum number of plans that are tried to find the ends of a statement's operands."""

_WIDEN = " + 0e0 "

_ARITHMETIC = {
    **dict.fromkeys(("+", "-", "add", "subtract", "round", "trunc"), True),
    **dict.fromkeys(("*", "/", "//", "%", "multiply", "divide", "mod", "<->", "<=>"), False),
    **{
        f"list_{name}": False
        for name in (
            *("distance", "cosine_distance", "cosine_similarity", "dot_product", "inner_product"),
            *("negative_dot_product", "negative_inner_product"),
        )
    },
}
"""The functions that round a result from two arguments, and whether each also takes one."""

_CHOICES = ("CASE_EXPR", "OPERATOR_COALESCE", "greatest", "least", "LOGICAL_PROJECTION")
"""The parents of an operand that becomes a result. A projection is a side of a UNION."""

_WIDE_INTEGERS = ("INTEGER", "UINTEGER", "BIGINT", "UBIGINT", "HUGEINT", "UHUGEINT")

_EXACT_MAX = 2**24

_Node = Mapping[str, Any]


class _Cast(NamedTuple):
    position: int
    """The position in the statement of the operand, or of its operator, in bytes."""
    source: str
    target: str


class _Plan(NamedTuple):
    error: str
    arithmetic: list[str]
    """The functions that compute in single precision."""
    roundings: list[_Cast]
    """The implicit casts that may change a number."""
    casts: list[_Cast]


class DoublePrecision:
    """Prepares the statements of a connection, one at a time."""

    def __init__(self, connection: duckdb.DuckDBPyConnection) -> None:
        self.is_needed = False
        """Set this once a topic has a float. From then on, the session's tables may have one."""
        self._connection = connection
        self._shadowed: dict[str, None] = {}
        self._plans_left = 0

    def reset(self) -> None:
        """Drop the macros. Their names are remembered, because a rollback may bring them back."""
        for name in self._shadowed:
            self._connection.execute(f"DROP MACRO IF EXISTS temp.main.{quoted(name)}")

    def prepare(self, statement: str) -> tuple[str, bool]:
        """Return the statement to run, and whether it needs `WARNING`. Topics must be stand-ins."""
        if not self.is_needed:
            return statement, False
        plan = self._plan(statement)
        # A view must have the same types when it is created as when it is used.
        is_opaque = plan.error or "view" in [t.text.lower() for t in syntax.tokens(statement)[:5]]
        is_rounded = False
        if plan.arithmetic or is_opaque:
            shadowed = self._shadow([*_ARITHMETIC] if is_opaque else plan.arithmetic, statement)
            # A macro gives a string literal a type, and only a plan shows whether that is harmless.
            pairs = pairwise(token.text for token in syntax.tokens(statement))
            has_literal = any(first in _ARITHMETIC and then[0] == "'" for first, then in pairs)
            if not shadowed.error or (shadowed.error == plan.error and not has_literal):
                plan = shadowed
            else:
                self.reset()
                is_rounded = bool(is_opaque)
        widened, self._plans_left = statement, PLANS_MAX
        # From the end, so that the positions of the others stay valid.
        for cast in sorted(plan.roundings, reverse=True):
            if cast in plan.roundings:
                widened, plan = self._widen(widened, cast) or (widened, plan)
        if widened != statement:
            widened = duckdb_compat.with_names_of(self._connection, widened, statement)
        return widened, is_rounded or bool(plan.arithmetic or plan.roundings)

    def _shadow(self, names: list[str], statement: str) -> _Plan:
        arguments = ", ".join(f"replace_type({name}, NULL::FLOAT, NULL::DOUBLE)" for name in "ab")
        for name in dict.fromkeys(names):
            self._shadowed[name] = None
            original = f"system.main.{quoted(name)}"
            self._connection.execute(
                f"CREATE TEMP MACRO {quoted(name)}(a, b) AS {original}({arguments})"
                + (f", (a) AS {original}(a)" if _ARITHMETIC[name] else "")
            )
        return self._plan(statement)

    def _widen(self, statement: str, cast: _Cast) -> tuple[str, _Plan] | None:
        """Add `_WIDEN` to an operand. Its end is where that turns its cast into one to DOUBLE."""
        start = len(statement.encode()[: cast.position].decode(errors="ignore"))
        # The line break ends a comment.
        text = f"{statement}\n"
        ends = [token.start for token in syntax.tokens(text) if token.start > start]
        for end in islice([*ends, len(text)], self._plans_left):
            self._plans_left -= 1
            plan = self._plan(widened := text[:end] + _WIDEN + text[end:])
            if cast._replace(target="DOUBLE") in plan.casts and cast not in plan.casts:
                return widened, plan
        return None

    def _plan(self, statement: str) -> _Plan:
        serialized = duckdb_compat.serialized_plans(self._connection, statement, optimizes=False)
        plan = _Plan(serialized.get("error_type", ""), [], [], [])
        for node, parent in duckdb_compat.expressions_in(serialized):
            name, operands = duckdb_compat.name_of(node), duckdb_compat.operands_of(node)
            if name in _ARITHMETIC and len(operands) == 2 and _type_of(node) == "FLOAT":
                plan.arithmetic.append(name)
            elif node.get("type") == "OPERATOR_CAST" and operands:
                cast = _Cast(_position(node), _type_of(operands[0]), _type_of(node))
                plan.casts.append(cast)
                if cast.target == "FLOAT" and _may_round(statement, cast, operands[0], parent):
                    plan.roundings.append(cast)
        return plan


def _may_round(statement: str, cast: _Cast, operand: _Node, parent: _Node) -> bool:
    """Return False for explicit casts, and for the numbers that stand for a float, such as 4.1."""
    text = statement.encode()[cast.position :].lower()
    if text.startswith((b"::", b"cast", b"try_cast")) and _position(operand) != cast.position:
        return False
    is_result = duckdb_compat.name_of(parent) in _CHOICES
    if operand["type"] == "VALUE_CONSTANT":
        number = operand["value"].get("value", 0)
        return is_result and not (isinstance(number, int) and abs(number) <= _EXACT_MAX)
    return cast.source in _WIDE_INTEGERS or (is_result and cast.source == "DECIMAL")


def _position(node: _Node) -> int:
    return int(node.get("query_location", 2**64))


def _type_of(node: _Node) -> str:
    type_ = node.get("return_type") or node.get("value", {}).get("type", {})
    return str(type_.get("id"))
