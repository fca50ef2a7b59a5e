"""Compares the numeric and length limits of a new JSON schema with those of the old one."""

from collections.abc import Iterator, Sequence
from fractions import Fraction

from tidings.data.schemas.json_node import Node


def number_rules(rule: Node, old: Sequence[Node], path: str, *, are_whole: bool) -> Iterator[str]:
    """Yield the numeric limits that became stricter.

    `are_whole` means that the old schema allows only integers.
    """
    for sign, keyword in ((1, "minimum"), (-1, "maximum")):
        bound = _bound(rule, keyword, sign)
        old_bounds = [
            old_bound for part in old if (old_bound := _bound(part, keyword, sign)) is not None
        ]
        if bound is not None and (not old_bounds or max(old_bounds) < bound):
            yield f"{path}: the {keyword} is stricter now"
    factor = rule.get("multipleOf")
    if factor is not None:
        before = [part.get("multipleOf") for part in old if part.get("multipleOf")]
        before += [1] if are_whole else []
        if not any((_exact(old_factor) / _exact(factor)).denominator == 1 for old_factor in before):
            yield f"{path}/multipleOf: the constraint is stricter now"


def _bound(part: Node, keyword: str, sign: int) -> tuple[float, bool] | None:
    """Return a bound and whether it is exclusive. A greater tuple is stricter."""
    plain = part.get(keyword)
    exclusive = part.get("exclusive" + keyword.capitalize())
    bounds = []
    if plain is not None:
        bounds.append((sign * plain, exclusive is True))
    if exclusive is not None and not isinstance(exclusive, bool):
        bounds.append((sign * exclusive, True))
    return max(bounds, default=None)


def _exact(number: float) -> Fraction:
    return Fraction(str(number))


def string_rules(rule: Node, old: Sequence[Node], path: str) -> Iterator[str]:
    """Yield the string constraints that became stricter."""
    yield from limits(rule, old, path, "Length")
    pattern = rule.get("pattern")
    if pattern is not None and all(part.get("pattern") != pattern for part in old):
        yield f"{path}/pattern: this may reject old values"


def limits(
    rule: Node, old: Sequence[Node], path: str, quantity: str, *, least: int = 0
) -> Iterator[str]:
    """Compare the limits on a length or count. `least` is its lowest possible value."""
    lower, upper = f"min{quantity}", f"max{quantity}"
    old_limits = [part.get(lower) for part in old if part.get(lower) is not None]
    if (rule.get(lower) or 0) > max(old_limits, default=least) and (rule.get(lower) or 0) > least:
        yield f"{path}/{lower}: the limit is stricter now"
    old_limits = [part.get(upper) for part in old if part.get(upper) is not None]
    if rule.get(upper) is not None and (not old_limits or min(old_limits) > rule.get(upper)):
        yield f"{path}/{upper}: the limit is stricter now"
