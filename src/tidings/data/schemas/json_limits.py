"""Limits of JSON Schema: compares those of a new schema with those of the old one."""

from collections.abc import Iterator, Sequence
from fractions import Fraction

from tidings.data.schemas.json_node import Node


def number_rules(rule: Node, old: Sequence[Node], path: str, *, are_whole: bool) -> Iterator[str]:
    """Yield the stricter limits of numbers; `are_whole` if all old ones were integers."""
    for sign, keyword in ((1, "minimum"), (-1, "maximum")):
        bound = _bound(rule, keyword, sign)
        known = [each for part in old if (each := _bound(part, keyword, sign)) is not None]
        if bound is not None and (not known or max(known) < bound):
            yield f"{path}: the {keyword} is stricter now"
    factor = rule.get("multipleOf")
    if factor is not None:
        before = [part.get("multipleOf") for part in old if part.get("multipleOf")]
        before += [1] if are_whole else []
        if not any((_exact(each) / _exact(factor)).denominator == 1 for each in before):
            yield f"{path}/multipleOf: numbers are restricted more now"


def _bound(part: Node, keyword: str, sign: int) -> tuple[float, bool] | None:
    """Return a limit and whether it excludes itself; the higher, the stricter."""
    plain = part.get(keyword)
    exclusive = part.get("exclusive" + keyword.capitalize())
    found = []
    if plain is not None:
        found.append((sign * plain, exclusive is True))
    if exclusive is not None and not isinstance(exclusive, bool):
        found.append((sign * exclusive, True))
    return max(found, default=None)


def _exact(number: float) -> Fraction:
    return Fraction(str(number))


def string_rules(rule: Node, old: Sequence[Node], path: str) -> Iterator[str]:
    """Yield the stricter limits of strings."""
    yield from limits(rule, old, path, "Length")
    pattern = rule.get("pattern")
    if pattern is not None and all(part.get("pattern") != pattern for part in old):
        yield f"{path}/pattern: this may forbid what was allowed"


def limits(
    rule: Node, old: Sequence[Node], path: str, what: str, *, least: int = 0
) -> Iterator[str]:
    """Compare the limits of a length or count, which is never below `least`."""
    lower, upper = f"min{what}", f"max{what}"
    known = [part.get(lower) for part in old if part.get(lower) is not None]
    if (rule.get(lower) or 0) > max(known, default=least) and (rule.get(lower) or 0) > least:
        yield f"{path}/{lower}: the limit is stricter now"
    known = [part.get(upper) for part in old if part.get(upper) is not None]
    if rule.get(upper) is not None and (not known or min(known) > rule.get(upper)):
        yield f"{path}/{upper}: the limit is stricter now"
