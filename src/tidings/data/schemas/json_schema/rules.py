"""Compares JSON schemas by the rules of other registries.

Those registries diff two schemas structurally. They therefore reject some changes that keep all old
values valid, and allow some changes that invalidate old values. `containment` checks the
values themselves.

An object is *open* if it may have properties that its schema does not declare, and *closed*
otherwise.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from tidings.data.schemas.json_schema.parts import (
    ALL_OF,
    ANY,
    ANY_OF,
    COMBINED,
    NOTHING,
    ONE_OF,
    SchemaNode,
)
from tidings.data.schemas.json_schema.patterns import matches
from tidings.data.schemas.json_text import compact
from tidings.types import Json

STEPS_MAX: Final = 100_000
"""The maximum number of `SchemaNode` pairs examined in one comparison. Reaching the limit takes
about a second.
"""

_HIGHER_IS_STRICTER: Final = (
    *("minimum", "exclusiveMinimum", "minLength", "minItems", "minProperties", "minContains"),
)
_LOWER_IS_STRICTER: Final = (
    *("maximum", "exclusiveMaximum", "maxLength", "maxItems", "maxProperties", "maxContains"),
)


class TooComplex(Exception):
    """The comparison takes too long."""


def objections(new: SchemaNode, old: SchemaNode, *, is_lenient: bool) -> list[str]:
    """Return the incompatibilities, with locations, that other registries would report.

    In lenient mode, objects are assumed to have only their declared properties.

    Raises:
        TooComplex: The comparison exceeds `STEPS_MAX`.
    """
    return list(dict.fromkeys(_Rules(is_lenient=is_lenient).compare(new, old, "#")))


class _Rules:
    def __init__(self, *, is_lenient: bool) -> None:
        self._is_lenient = is_lenient
        self._steps = 0
        # The old parts on the current path, so that a recursive schema is compared once.
        self._around: set[int] = set()
        # The enclosing parts that the current comparison has recursed into. Only results that
        # depend on no enclosing part are cached in `_known`.
        self._met: set[int] = set()
        self._known: dict[tuple[int, int], list[str]] = {}

    def compare(self, new: SchemaNode, old: SchemaNode, where: str) -> list[str]:
        new, old = new.target(), old.target()
        pair = id(new), id(old)
        if pair in self._known:
            return self._known[pair]
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise TooComplex
        before, self._met = self._met, set()
        # Deduplicate: a part, and so its problems, may occur in many places.
        problems = list(dict.fromkeys(self._compare(new, old, where)))
        self._met.discard(id(old))
        if not self._met:
            self._known[pair] = problems
        self._met |= before
        return problems

    def _compare(self, new: SchemaNode, old: SchemaNode, where: str) -> list[str]:
        if self._is_choice(new, old, where):
            return []
        if new.kind != old.kind:
            is_any = old.kind == NOTHING or new.kind == ANY
            if is_any or new.connect_type == old.connect_type == "bytes":
                return []
            return [f"{where}: the type changed from {_description(old)} to {_description(new)}"]
        if id(old) in self._around:
            self._met.add(id(old))
            return []
        self._around.add(id(old))
        try:
            return list(self._same_kind(new, old, where))
        finally:
            self._around.discard(id(old))

    def _is_choice(self, new: SchemaNode, old: SchemaNode, where: str) -> bool:
        """Return whether one schema is a combination with a member compatible with the other."""
        if new.kind == COMBINED and old.kind != COMBINED:
            if len(new.parts) == 1 or new.criterion in (ANY_OF, ONE_OF):
                return any(not self.compare(member, old, where) for member in new.parts)
        elif (
            old.kind == COMBINED
            and new.kind != COMBINED
            and (len(old.parts) == 1 or old.criterion == ALL_OF)
        ):
            return any(not self.compare(new, member, where) for member in old.parts)
        return False

    def _same_kind(self, new: SchemaNode, old: SchemaNode, where: str) -> Iterator[str]:
        yield from _limits(new.rules, old.rules, where)
        match new.kind:
            case "string":
                pattern = new.rules.get("pattern")
                if pattern is not None and pattern != old.rules.get("pattern"):
                    yield f"{where}/pattern: the pattern was added or changed"
            case "number":
                yield from _numbers(new.rules, old.rules, where)
            case "const":
                if _canonical(new.rules["value"]) != _canonical(old.rules["value"]):
                    yield f"{where}/const: the value changed"
            case "enum":
                kept = {*map(_canonical, new.rules["values"])}
                lost = [value for value in old.rules["values"] if _canonical(value) not in kept]
                if lost:
                    yield f"{where}/enum: {lost[0]!r} was removed"
            case "not":
                if self.compare(old.parts[0], new.parts[0], f"{where}/not"):
                    yield f"{where}/not: it rejects more values now"
            case "combined":
                yield from self._combined(new, old, where)
            case "object":
                yield from self._object(new.rules, old.rules, where)
            case "array":
                yield from self._array(new.rules, old.rules, where)
            case _:
                pass  # Other kinds, such as conditions, are not compared.

    # Combinations -------------------------------------------------------------------------------

    def _combined(self, new: SchemaNode, old: SchemaNode, where: str) -> Iterator[str]:
        if not _is_compatible_criterion(new, old):
            yield f"{where}: {old.criterion} became {new.criterion}"
            return
        new_members, old_members = _distinct(new.parts), _distinct(old.parts)
        if len(old_members) < len(new_members) and new.criterion == ALL_OF:
            yield f"{where}/{new.criterion}: it has more members now"
        if len(old_members) > len(new_members) and old.criterion != ALL_OF:
            yield f"{where}/{old.criterion}: it has fewer members now"
        fits = [
            [
                index
                for index, member in enumerate(new_members)
                if not self.compare(member, other, f"{where}/{old.criterion}/{at}")
            ]
            for at, other in enumerate(old_members)
        ]
        if _matched(fits) < min(len(new_members), len(old_members)):
            yield f"{where}/{new.criterion}: some members are incompatible with every old member"
            # An optional object has one obvious successor, whose problems name the property.
            for at, other in enumerate(old_members):
                alike = [member for member in new_members if member.kind == other.kind]
                if len(alike) == 1:
                    yield from self.compare(alike[0], other, f"{where}/{old.criterion}/{at}")

    # Objects ------------------------------------------------------------------------------------

    def _object(self, new: dict[str, Any], old: dict[str, Any], where: str) -> Iterator[str]:
        new_properties, old_properties = new.get("properties") or {}, old.get("properties") or {}
        required, before = new.get("required") or (), old.get("required") or ()
        for name in old_properties:
            if (
                name in new_properties
                and name in required
                and name not in before
                and not new_properties[name].has_default
            ):
                yield f"{where}/required: {name!r} is now required and has no default"
        for name in dict.fromkeys([*old_properties, *new_properties]):
            path = f"{where}/properties/{name}"
            if name not in new_properties:
                yield from self._removed(old_properties[name], new, name, path)
            elif name not in old_properties:
                yield from self._added(
                    new_properties[name], old, name, path, is_required=name in required
                )
            else:
                yield from self.compare(new_properties[name], old_properties[name], path)
        yield from self._dependencies(new, old, where)
        yield from self._rest(new, old, f"{where}/additionalProperties")
        yield from self._unevaluated(new, old, f"{where}/unevaluatedProperties")

    def _removed(
        self, part: SchemaNode, new: dict[str, Any], name: str, where: str
    ) -> Iterator[str]:
        if _is_open(new):
            return
        covered = _covering(new, name)
        if covered is not None:
            problems = self.compare(covered, part, where)
            if problems and not self._is_lenient:
                yield f"{where}: it was removed, and additional properties have a different schema"
            # The covering schema's problems count in lenient mode too.
            yield from problems
        elif part.kind != NOTHING and not self._is_lenient:
            yield f"{where}: it was removed, and additional properties are not allowed"

    def _added(
        self, part: SchemaNode, old: dict[str, Any], name: str, where: str, *, is_required: bool
    ) -> Iterator[str]:
        if _is_open(old) and part.kind == ANY:
            return
        if is_required and not part.has_default:
            yield f"{where}: it was added, is required, and has no default"
        if _is_open(old):
            if not self._is_lenient:
                yield (
                    f"{where}: it was added, and old values may have anything under this name, as "
                    "the old schema allows additional properties"
                )
            return
        covered = _covering(old, name)
        if covered is not None:
            yield from self.compare(part, covered, where)

    def _dependencies(self, new: dict[str, Any], old: dict[str, Any], where: str) -> Iterator[str]:
        new_needs, old_needs = new.get("needs") or {}, old.get("needs") or {}
        for name, needed in new_needs.items():
            if name not in old_needs or not set(needed) <= set(old_needs[name]):
                yield f"{where}/dependencies/{name}: more properties are now required"
        before = old.get("implies") or {}
        for name, part in (new.get("implies") or {}).items():
            path = f"{where}/dependencies/{name}"
            if name in before:
                yield from self.compare(part, before[name], path)
            else:
                yield f"{path}: it was added"

    def _rest(self, new: dict[str, Any], old: dict[str, Any], where: str) -> Iterator[str]:
        """Compare the rules for additional properties or items."""
        new_rule, old_rule = _additional(new), _additional(old)
        if isinstance(new_rule, SchemaNode) and isinstance(old_rule, SchemaNode):
            yield from self.compare(new_rule, old_rule, where)
        elif self._is_lenient and where.endswith("Properties"):
            return
        elif new_rule is False and old_rule is not False:
            yield f"{where}: these are no longer allowed"
        elif isinstance(new_rule, SchemaNode) and old_rule is True:
            yield f"{where}: a schema was added"

    def _unevaluated(self, new: dict[str, Any], old: dict[str, Any], where: str) -> Iterator[str]:
        new_rule, old_rule = new.get("unevaluated"), old.get("unevaluated")
        if (
            new_rule is None
            or new_rule.kind == ANY
            or (old_rule is not None and old_rule.kind == NOTHING)
        ):
            return
        if old_rule is None or old_rule.kind == ANY or new_rule.kind == NOTHING:
            if not (self._is_lenient and where.endswith("Properties")):
                yield f"{where}: the constraint is stricter now"
            return
        yield from self.compare(new_rule, old_rule, where)

    # Arrays -------------------------------------------------------------------------------------

    def _array(self, new: dict[str, Any], old: dict[str, Any], where: str) -> Iterator[str]:
        if new.get("uniqueItems") and not old.get("uniqueItems"):
            yield f"{where}/uniqueItems: items must be unique now"
        if "items" in new:
            if "items" in old:
                yield from self.compare(new["items"], old["items"], f"{where}/items")
            else:
                yield f"{where}/items: a schema was added"
        new_items: Sequence[SchemaNode] = new.get("first") or ()
        old_items: Sequence[SchemaNode] = old.get("first") or ()
        for index in range(max(len(new_items), len(old_items))):
            path = f"{where}/items/{index}"
            if index >= len(new_items):
                yield from self._lost_item(old_items[index], new, path)
            elif index >= len(old_items):
                yield from self._new_item(new_items[index], old, path)
            else:
                yield from self.compare(new_items[index], old_items[index], path)
        yield from self._rest(new, old, f"{where}/additionalItems")
        yield from self._unevaluated(new, old, f"{where}/unevaluatedItems")

    def _lost_item(self, part: SchemaNode, new: dict[str, Any], where: str) -> Iterator[str]:
        if _is_open(new):
            return
        covered = _covering(new, None)
        if covered is not None:
            yield from self.compare(covered, part, where)
        elif part.kind != NOTHING:
            yield f"{where}: it was removed, and additional items are not allowed"

    def _new_item(self, part: SchemaNode, old: dict[str, Any], where: str) -> Iterator[str]:
        if _is_open(old):
            if part.kind != ANY:
                yield f"{where}: it was added, and old values may have anything there"
            return
        covered = _covering(old, None)
        if covered is not None:
            yield from self.compare(part, covered, where)


def _limits(new: Mapping[str, Json], old: Mapping[str, Json], where: str) -> Iterator[str]:
    for names, is_stricter in (_HIGHER_IS_STRICTER, _is_higher), (_LOWER_IS_STRICTER, _is_lower):
        for name in names:
            limit, before = new.get(name), old.get(name)
            if limit is not None and (before is None or is_stricter(limit, before)):
                yield f"{where}/{name}: the limit is stricter now"


def _is_higher(first: float, other: float) -> bool:
    return first > other


def _is_lower(first: float, other: float) -> bool:
    return first < other


def _numbers(new: Mapping[str, Json], old: Mapping[str, Json], where: str) -> Iterator[str]:
    if new.get("integer") and not old.get("integer"):
        yield f"{where}: only integers are allowed now"
    factor, before = new.get("multipleOf"), old.get("multipleOf")
    if factor is None or factor == before:
        return
    # Other registries compare only the integer parts, and fail if one is zero.
    now, then = int(factor), int(before or 0)
    if not now or not then or now % then == 0 or then % now:
        yield f"{where}/multipleOf: the constraint is stricter now"


def _is_compatible_criterion(new: SchemaNode, old: SchemaNode) -> bool:
    """Return whether the old combining keyword, such as `oneOf`, may change to the new one."""
    is_one, was_one = len(new.parts) == 1, len(old.parts) == 1
    return (
        new.criterion in (old.criterion, ANY_OF)
        or (is_one and was_one)
        or (was_one and new.criterion == ONE_OF)
        or (is_one and old.criterion == ALL_OF)
    )


def _distinct(parts: Sequence[SchemaNode]) -> list[SchemaNode]:
    by_source: dict[object, SchemaNode] = {}
    for part in parts:
        by_source.setdefault(id(part) if part.source is None else part.source, part)
    return list(by_source.values())


def _matched(fits: Sequence[Sequence[int]]) -> int:
    """Return the size of a maximum bipartite matching between old and new members.

    `fits` lists the compatible new members for each old member.
    """
    matching: dict[int, int] = {}

    def find(old: int, tried: set[int]) -> bool:
        for new in fits[old]:
            if new not in tried:
                tried.add(new)
                if new not in matching or find(matching[new], tried):
                    matching[new] = old
                    return True
        return False

    return sum(find(old, set()) for old in range(len(fits)))


def _additional(rules: Mapping[str, Any]) -> bool | SchemaNode:
    """Return the rule for additional properties or items: True, False or a schema."""
    rule: bool | SchemaNode = rules.get("additional", True)
    return True if rule is False and "items" in rules else rule


def _is_open(rules: Mapping[str, Any]) -> bool:
    unevaluated = rules.get("unevaluated")
    is_unrestricted = unevaluated is None or unevaluated.kind == ANY
    return _additional(rules) is True and not rules.get("patterns") and is_unrestricted


def _covering(rules: Mapping[str, Any], name: str | None) -> SchemaNode | None:
    """Return the schema that covers an undeclared property or an extra item, or None."""
    for pattern, part in (rules.get("patterns") or {}).items():
        if name is not None and _matches(pattern, name):
            return part  # type: ignore[no-any-return]
    rest = _additional(rules)
    if isinstance(rest, SchemaNode):
        return rest
    unevaluated = rules.get("unevaluated")
    if rest is True and unevaluated is not None and unevaluated.kind not in (ANY, NOTHING):
        return unevaluated  # type: ignore[no-any-return]
    return None


def _matches(pattern: str, name: str) -> bool:
    try:
        return matches(pattern, name)
    except re.error:
        return False  # Python does not support the pattern.


def _canonical(value: Json) -> str:
    return compact(value, is_sorted=True)


def _description(part: SchemaNode) -> str:
    if part.kind == COMBINED:
        return "one of several" if part.criterion != ALL_OF else "a combination"
    return "integer" if part.rules.get("integer") else part.kind
