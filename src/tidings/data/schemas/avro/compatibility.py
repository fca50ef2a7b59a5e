"""Avro compatibility: whether a reader schema can read a writer schema's data.

The rules are those of the Avro specification. As in Avro's Java library, names are compared without
namespaces. Unlike that library, this module enforces the specification's rule that decimals have
the same scale. Otherwise 1.50 would silently be read as 15.0.
"""

from typing import Final

from tidings.data.schemas.avro.types import MISSING, NAMED, AvroField, AvroType, branch_name

PROBLEMS_MAX: Final = 20
"""The maximum number of problems to report."""

_IN_FIELD: Final = " (in the field "
"""Introduces the name of the innermost field, because a location has only its index."""

_READS: Final = {
    "long": ("int",),
    "float": ("int", "long"),
    "double": ("int", "long", "float"),
    "bytes": ("string",),
    "string": ("bytes",),
}
"""Type promotions: the other writer types that each reader type accepts."""


def misreadings(reader: AvroType, writer: AvroType) -> list[str]:
    """Return the incompatibilities between a reader and a writer schema, with their locations."""
    try:
        return list(dict.fromkeys(_Check().problems(reader, writer, "#")))[:PROBLEMS_MAX]
    except RecursionError:
        return ["#: the types are nested too deeply to compare"]


class _Check:
    def __init__(self) -> None:
        # Results by pair. A pair counts as compatible while it is being checked.
        self._known: dict[tuple[int, int], list[str]] = {}
        self._members: dict[int, dict[tuple[str, str], list[int]]] = {}

    def problems(self, reader: AvroType, writer: AvroType, where: str) -> list[str]:
        pair = id(reader), id(writer)
        if pair not in self._known:
            self._known[pair] = []
            # Deduplicate: a type, and so its problems, may occur in many places.
            self._known[pair] = list(dict.fromkeys(self._compare(reader, writer, where)))
        return self._known[pair]

    def _compare(self, reader: AvroType, writer: AvroType, where: str) -> list[str]:
        if writer.kind == "union":
            return [
                problem
                for member in writer.parts
                for problem in self.problems(reader, member, where)
            ]
        if reader.kind == "union":
            return self._branches(reader, writer, where)
        if reader.kind != writer.kind:
            if writer.kind in _READS.get(reader.kind, ()):
                return []
            return [f"{where}: {_description(writer)} cannot be read as {_description(reader)}"]
        problems = _names(reader, writer, where) if reader.kind in NAMED else []
        problems += _scales(reader, writer, where)
        match reader.kind:
            case "array" | "map":
                below = "items" if reader.kind == "array" else "values"
                problems += self.problems(reader.parts[0], writer.parts[0], f"{where}/{below}")
            case "fixed" if reader.size != writer.size:
                problems.append(
                    f"{where}/size: the writer has {writer.size} bytes, the reader {reader.size}"
                )
            case "enum" if reader.default is None:
                symbols = set(reader.symbols)
                missing = [symbol for symbol in writer.symbols if symbol not in symbols]
                if missing:
                    problems.append(
                        f"{where}/symbols: {', '.join(missing[:PROBLEMS_MAX])} may have been "
                        "written, but the reader's enum has neither these symbols nor a default"
                    )
            case "record":
                problems += self._fields(reader, writer, where)
            case _:
                pass
        return problems

    def _branches(self, union: AvroType, writer: AvroType, where: str) -> list[str]:
        """Return nothing if a branch can read a type, or else the problems of its successor."""
        members = self._members_of(union)
        alike = members.get((writer.kind, ""), [])
        if writer.kind in NAMED:
            # A union may have thousands of named types, but another name never fits.
            names = writer.short_name, writer.name
            near = sorted({i for name in names for i in members.get((writer.kind, name), ())})
        else:
            near = members.get(("", ""), [])
        named = [
            index
            for index in near
            if union.parts[index].kind == writer.kind
            and not _names(union.parts[index], writer, where)
        ]
        successor = named[:1] or (alike if len(alike) == 1 else [])
        problems = {
            index: self.problems(union.parts[index], writer, f"{where}/{index}")
            for index in (*near, *successor)
        }
        if not all(problems.values()):
            return []
        if successor:
            return problems[successor[0]]
        return [f"{where}: no branch of the union can read {_description(writer)}"]

    def _members_of(self, union: AvroType) -> dict[tuple[str, str], list[int]]:
        """Return the indexes of a union's members by kind and name, where "" stands for any name.

        The kind "" has the members that are not named types.
        """
        if id(union) not in self._members:
            members = self._members[id(union)] = {}
            for index, member in enumerate(union.parts):
                names = (member.short_name, *member.aliases)
                keys = [(member.kind, n) for n in names] if member.kind in NAMED else [("", "")]
                for key in dict.fromkeys([(member.kind, ""), *keys]):
                    members.setdefault(key, []).append(index)
        return self._members[id(union)]

    def _fields(self, reader: AvroType, writer: AvroType, where: str) -> list[str]:
        problems = []
        for index, (field, part) in enumerate(zip(reader.fields, reader.parts, strict=True)):
            location = f"{where}/fields/{index}"
            names = [name for name in _names_of(field) if name in writer.by_name]
            if len(names) > 1:
                problems.append(
                    f"{location}: {field.name!r} matches several writer fields: {', '.join(names)}"
                )
            elif names:
                written = writer.parts[writer.by_name[names[0]]]
                problems += [
                    problem if _IN_FIELD in problem else f"{problem}{_IN_FIELD}{field.name!r})"
                    for problem in self.problems(part, written, f"{location}/type")
                ]
            elif field.default is MISSING:
                problems.append(
                    f"{location}: missing default: the writer schema lacks {field.name!r}"
                )
        return problems


def _names_of(field: AvroField) -> list[str]:
    return [field.name, *field.aliases]


def _names(reader: AvroType, writer: AvroType, where: str) -> list[str]:
    if reader.short_name == writer.short_name or writer.name in reader.aliases:
        return []
    mismatch = f"the {writer.kind} {writer.name} cannot be read as {reader.name}"
    return [f"{where}: {mismatch}, which has no alias with that name"]


def _scales(reader: AvroType, writer: AvroType, where: str) -> list[str]:
    if reader.logical != "decimal" or writer.logical != "decimal":
        return []
    read, written = (schema.attributes.get("scale", 0) for schema in (reader, writer))
    if read == written:
        return []
    return [f"{where}/scale: decimals with scale {written} cannot be read with scale {read}"]


def _description(kind: AvroType) -> str:
    return branch_name(kind) if kind.kind not in NAMED else f"the {kind.kind} {kind.name}"
