"""Checks whether every value that is valid under one JSON schema is valid under another.

Anything that cannot be proved counts as a problem. So `oneOf` may only gain clearly disjoint
alternatives, and conditions must not change. There is one exception, as in other registries: a
property may become required if it has a default.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fractions import Fraction
from typing import NamedTuple

from referencing.exceptions import Unresolvable

from tidings.data.schemas.json_schema.equality import same, same_keyword
from tidings.data.schemas.json_schema.node import (
    EVERY_TYPE,
    TYPES,
    Node,
    additional,
    conjuncts,
    item_schemas,
    prefix_items,
    property_schemas,
    types_of,
    values_of,
)
from tidings.data.schemas.json_schema.patterns import matches
from tidings.types import Json

STEPS_MAX = 20_000
"""The maximum number of schema pairs examined in one comparison. Reaching the limit takes about a
second.
"""

_NUMBERS = TYPES["number"]

_WHOLE = ("$dynamicRef", "$recursiveRef", "unevaluatedItems", "unevaluatedProperties")
"""Keywords whose meaning depends on sibling keywords."""

_SAME_OR_REFUSED = ("contains", "maxContains", "minContains")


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


class _TooComplex(Exception):
    """The comparison takes too long."""


class _Old(NamedTuple):
    """A set of values allowed by the old schema: the values valid under every schema in `parts`."""

    parts: tuple[Node, ...]
    types: frozenset[str]
    split: frozenset[int] = frozenset()
    """The `id()` of each `anyOf` or `oneOf` that has already been split into cases. `parts`
    contains one member of each.
    """

    def required(self) -> frozenset[str]:
        """Return the properties that every object in this set is guaranteed to have."""
        return frozenset(name for part in self.parts for name in part.get("required") or ())

    def also(self, schemas: Iterable[Node]) -> _Old:
        """Return the subset of values that are also valid under these schemas."""
        more = tuple(part for schema in schemas for part in conjuncts(schema))
        types = self.types.intersection(*(types_of(conjunct) for conjunct in more))
        return self._replace(parts=(*self.parts, *more), types=types)

    def property(self, name: str) -> list[Node]:
        """Return the schemas that constrain a property."""
        return [schema for part in self.parts for schema in property_schemas(part, name)]


class Containment:
    """The state of one comparison."""

    def __init__(self) -> None:
        self._steps = 0
        # Pairs that were proved compatible, or are assumed to be while they are being checked (for
        # recursive schemas).
        self._assumed: dict[object, None] = {}
        self._failed: dict[object, list[str]] = {}

    def problems(self, new: Node, old: Node) -> list[str]:
        """Return the reasons why a value valid under `old` may be invalid under `new`."""
        try:
            return list(dict.fromkeys(self._fits(new, [old], "#")))
        except _TooComplex, RecursionError:
            return ["#: the schemas are too complex to be compared"]
        except Unresolvable as error:
            return [f"#: unresolvable reference: {error}"]
        except re.error as error:
            return [f"#: the pattern {error.pattern!r} cannot be compared: {error}"]

    def _step(self) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise _TooComplex

    def _fits(self, new: Node, old: Sequence[Node], path: str) -> list[str]:
        parts = tuple(part for schema in old for part in conjuncts(schema))
        types = EVERY_TYPE.intersection(*(types_of(part) for part in parts))
        return self._compare(new, _Old(parts, types), path)

    def _compare(self, new: Node, old: _Old, path: str) -> list[str]:
        if not old.types or new.schema is True:
            return []
        key = (id(new.schema), frozenset(id(part.schema) for part in old.parts), *old[1:])
        if key in self._assumed:
            return []
        if key in self._failed:
            return self._failed[key]
        self._step()
        assumed_count = len(self._assumed)
        self._assumed[key] = None
        # Deduplicate: a schema, and so its problems, may occur in many places.
        problems = list(dict.fromkeys(self._judge(new, old, path)))
        if problems:
            # Discard later results, which may depend on this failed assumption.
            for assumption in list(self._assumed)[assumed_count:]:
                del self._assumed[assumption]
            self._failed[key] = problems
        return problems

    def _judge(self, new: Node, old: _Old, path: str) -> list[str]:
        if any(same(new, part) for part in old.parts):
            return []
        values = _finite(old)
        if values is not None:
            refused = [value for value in values if not new.accepts(value)]
            return [f"{path}: {value!r} is no longer allowed" for value in refused[:3]]
        rules = conjuncts(new)
        problems = [problem for rule in rules for problem in self._rule(rule, old, path)]
        if not problems:
            return []
        for subsets in _alternatives(old):
            return [problem for subset in subsets for problem in self._compare(new, subset, path)]
        if len(old.types) > 1 and any(rule.get("anyOf") or rule.get("oneOf") for rule in rules):
            each_type = [old._replace(types=frozenset({kind})) for kind in sorted(old.types)]
            return [problem for subset in each_type for problem in self._compare(new, subset, path)]
        return problems

    # One conjunct of the new schema -------------------------------------------------------------

    def _rule(self, rule: Node, old: _Old, path: str) -> Iterator[str]:
        """Yield the reasons why one conjunct of the new schema rejects previously valid values."""
        if rule.schema is True:
            return
        if rule.schema is False:
            yield f"{path}: no value is allowed any longer"
            return
        lost = old.types - types_of(rule)
        if lost:
            written = ", ".join("number" if kind == "fraction" else kind for kind in sorted(lost))
            yield f"{path}: the type {written} is no longer allowed"
            return
        if values_of(rule) is not None:
            yield f"{path}: the allowed values are now restricted"
        for keyword in _WHOLE:
            if rule.get(keyword) not in (None, True):
                yield f"{path}: schemas with {keyword} are compatible only if nothing changes"
        yield from self._choices(rule, old, path)
        if old.types & _NUMBERS:
            yield from number_rules(rule, old.parts, path, are_whole="fraction" not in old.types)
        if "string" in old.types:
            yield from string_rules(rule, old.parts, path)
        if "object" in old.types:
            yield from self._objects(rule, old, path)
        if "array" in old.types:
            yield from self._arrays(rule, old, path)

    def _choices(self, rule: Node, old: _Old, path: str) -> Iterator[str]:
        if rule.get("anyOf") is not None:
            members = [rule.part(member) for member in rule.get("anyOf")]
            if not any(self._is_within(member, old) for member in members):
                yield f"{path}/anyOf: no member accepts all old values"
        if rule.get("oneOf") is not None:
            members = [rule.part(member) for member in rule.get("oneOf")]
            containing = [
                index for index, member in enumerate(members) if self._is_within(member, old)
            ]
            if not containing:
                yield f"{path}/oneOf: no member accepts all old values"
            else:
                for index, member in enumerate(members):
                    if index != containing[0] and not self._is_disjoint(member, old):
                        yield (
                            f"{path}/oneOf: a value may now match both member {containing[0]} and "
                            f"member {index}"
                        )
        if rule.get("not") is not None and not self._is_disjoint(rule.part(rule.get("not")), old):
            yield f"{path}/not: this may reject old values"
        if rule.get("if") is not None:
            branches = [
                rule.part(rule.get(keyword))
                for keyword in ("then", "else")
                if rule.get(keyword) is not None
            ]
            is_same = any(
                all(same_keyword(rule, part, name) for name in ("if", "then", "else"))
                for part in old.parts
            )
            if not is_same and not all(self._is_within(branch, old) for branch in branches):
                yield f"{path}/if: this may reject old values"

    def _is_within(self, new: Node, old: _Old) -> bool:
        return not self._compare(new, old, "")

    def _is_disjoint(self, other: Node, old: _Old) -> bool:
        """Return whether `old` and `other` are provably disjoint."""
        self._step()
        parts = conjuncts(other)
        types = old.types.intersection(*(types_of(part) for part in parts))
        if not types:
            return True
        values = _finite(old)
        if values is not None:
            return not any(other.accepts(value) for value in values)
        for part in parts:
            listed = values_of(part)
            if listed is not None:
                return not any(
                    all(conjunct.accepts(value) for conjunct in old.parts) for value in listed
                )
        for part in old.parts:
            if part.get("not") is not None and not self._fits(
                part.part(part.get("not")), parts, ""
            ):
                return True
        for part in parts:
            for choice in ("anyOf", "oneOf"):
                members = part.get(choice)
                if members and all(self._is_disjoint(part.part(member), old) for member in members):
                    return True
        if types != TYPES["object"]:
            return False
        # Two object schemas are disjoint if their schemas for a required property are disjoint.
        others = _Old(tuple(parts), types)
        for name in sorted(old.required() | others.required()):
            old_parts = [part for schema in old.property(name) for part in conjuncts(schema)]
            other_parts = others.property(name)
            ours_types = EVERY_TYPE.intersection(*(types_of(part) for part in old_parts))
            value = _Old(tuple(old_parts), ours_types)
            if not ours_types or any(self._is_disjoint(schema, value) for schema in other_parts):
                return True
        return False

    # Objects and arrays -------------------------------------------------------------------------

    def _objects(self, rule: Node, old: _Old, path: str) -> Iterator[str]:
        required = old.required()
        properties: Mapping[str, Json] = rule.get("properties") or {}
        for name in rule.get("required") or ():
            if name not in required and not _has_default(rule, name):
                yield f"{path}/required: the property {name!r} is now required and has no default"
        for name, schema in properties.items():
            before, where = old.property(name), f"{path}/properties/{name}"
            problems = self._fits(rule.part(schema), before, where)
            if problems and not before:
                yield (
                    f"{where}: old values may have anything under this name, as the old schema "
                    "allows additional properties"
                )
            else:
                yield from problems
        yield from self._other_properties(rule, old, path)
        yield from limits(rule, old.parts, path, "Properties", least=len(required))
        if rule.get("propertyNames") is not None:
            names = [
                part.part(part.get("propertyNames"))
                for part in old.parts
                if part.get("propertyNames") is not None
            ]
            strings = _Old(
                tuple(part for names_schema in names for part in conjuncts(names_schema)),
                TYPES["string"],
            )
            yield from self._compare(
                rule.part(rule.get("propertyNames")), strings, f"{path}/propertyNames"
            )
        yield from self._dependencies(rule, old, path)

    def _other_properties(self, rule: Node, old: _Old, path: str) -> Iterator[str]:
        """Compare the schemas for pattern properties and additional properties."""
        patterns: Mapping[str, Json] = rule.get("patternProperties") or {}
        declared = rule.get("properties") or {}
        old_names = dict.fromkeys(
            name for part in old.parts for name in part.get("properties") or ()
        )
        old_patterns = dict.fromkeys(
            pattern for part in old.parts for pattern in part.get("patternProperties") or ()
        )
        for pattern, schema in patterns.items():
            where = f"{path}/patternProperties/{pattern}"
            for name in old_names:
                if matches(pattern, name):
                    yield from self._fits(rule.part(schema), old.property(name), where)
            yield from self._fits(rule.part(schema), _by_pattern(old, pattern), where)
        for rest in additional(rule):
            where = f"{path}/additionalProperties"
            for name in old_names:
                if name not in declared and not any(
                    matches(candidate, name) for candidate in patterns
                ):
                    problems = self._fits(rest, old.property(name), where)
                    if problems and rest.schema is False:
                        yield f"{path}/properties/{name}: this property is no longer allowed"
                    else:
                        yield from problems
            for pattern in old_patterns:
                if pattern not in patterns:
                    yield from self._fits(rest, _by_pattern(old, pattern), where)
            yield from self._fits(rest, _by_pattern(old, None), where)

    def _dependencies(self, rule: Node, old: _Old, path: str) -> Iterator[str]:
        required = old.required()
        for keyword in ("dependencies", "dependentRequired", "dependentSchemas"):
            for name, dependency in (rule.get(keyword) or {}).items():
                before = [
                    part.part(old_dependencies[name])
                    for part in old.parts
                    for old_keyword in ("dependencies", "dependentRequired", "dependentSchemas")
                    if name in (old_dependencies := part.get(old_keyword) or {})
                ]
                if isinstance(dependency, list):
                    had = required.union(
                        *(
                            dependency.schema
                            for dependency in before
                            if isinstance(dependency.schema, list)
                        )
                    )
                    if not had.issuperset(dependency):
                        yield f"{path}/{keyword}/{name}: more properties are required now"
                elif not self._is_within(
                    rule.part(dependency),
                    old.also(
                        dependency
                        for dependency in before
                        if not isinstance(dependency.schema, list)
                    ),
                ):
                    yield f"{path}/{keyword}/{name}: this may reject old values"

    def _arrays(self, rule: Node, old: _Old, path: str) -> Iterator[str]:
        yield from limits(rule, old.parts, path, "Items")
        if rule.get("uniqueItems") and not any(part.get("uniqueItems") for part in old.parts):
            yield f"{path}: items must be unique now"
        for keyword in _SAME_OR_REFUSED:
            if rule.get(keyword) is not None and not any(
                all(same_keyword(rule, part, related) for related in _SAME_OR_REFUSED)
                for part in old.parts
            ):
                yield f"{path}/{keyword}: this may reject old values"
        longest = min(
            (part.get("maxItems") for part in old.parts if part.get("maxItems") is not None),
            default=None,
        )
        indexes: list[int | None] = list(
            range(max(len(prefix_items(part)) for part in (rule, *old.parts)))
        )
        for index in [*indexes, None]:
            if longest is not None and (len(indexes) if index is None else index) >= longest:
                break
            before = [schema for part in old.parts for schema in item_schemas(part, index)]
            for schema in item_schemas(rule, index):
                where = f"{path}/items" if index is None else f"{path}/items/{index}"
                yield from self._fits(schema, before, where)


def _by_pattern(old: _Old, pattern: str | None) -> list[Node]:
    """Return the schemas for an undeclared property that matches `pattern`.

    The property may match other patterns too. A `pattern` of None means that the property matches
    no pattern of the old schema.
    """
    schemas = []
    for part in old.parts:
        patterns = part.get("patternProperties") or {}
        if pattern in patterns:
            schemas.append(part.part(patterns[pattern]))
        elif pattern is None or not patterns:
            schemas += additional(part)
    return schemas


def _finite(old: _Old) -> list[Json] | None:
    """Return all valid values if they are enumerated or limited to null and booleans, else None."""
    for part in old.parts:
        values = values_of(part)
        if values is not None:
            return [
                value for value in values if all(conjunct.accepts(value) for conjunct in old.parts)
            ]
    if old.types <= {"null", "boolean"}:
        few: list[bool | None] = [None] if "null" in old.types else []
        if "boolean" in old.types:
            few += [True, False]
        return [value for value in few if all(conjunct.accepts(value) for conjunct in old.parts)]
    return None


def _alternatives(old: _Old) -> Iterator[list[_Old]]:
    """Yield one list of cases for each `anyOf` or `oneOf`, with one case per member."""
    for part in old.parts:
        for keyword in ("anyOf", "oneOf"):
            members = part.get(keyword)
            if members and id(members) not in old.split:
                rest = old._replace(split=old.split | {id(members)})
                yield [rest.also([part.part(member)]) for member in members]


def _has_default(rule: Node, name: str) -> bool:
    schema = (rule.get("properties") or {}).get(name)
    return schema is not None and any(
        isinstance(conjunct.schema, dict) and "default" in conjunct.schema
        for conjunct in (rule.part(schema), *conjuncts(rule.part(schema)))
    )
