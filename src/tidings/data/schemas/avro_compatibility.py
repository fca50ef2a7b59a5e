"""Checks whether one Avro schema reads what another wrote, by the rules of Avro's specification.

As in Avro's library for Java, names count without their namespaces. One rule is stricter there than
in that library, and is the specification's: decimals need the same scale. Otherwise 1.50 would be
read as 15.0 without an error.
"""

from typing import Final

from tidings.data.schemas.avro_types import MISSING, NAMED, AvroField, AvroType, branch_name

PROBLEMS_MAX: Final = 20
"""How many problems of a schema are told."""

_READS: Final = {
    "long": ("int",),
    "float": ("int", "long"),
    "double": ("int", "long", "float"),
    "bytes": ("string",),
    "string": ("bytes",),
}
"""The other types that a type reads."""


def misreadings(reader: AvroType, writer: AvroType) -> list[str]:
    """Return why a schema cannot read everything that another wrote, with the places."""
    try:
        return list(dict.fromkeys(_Check().problems(reader, writer, "#")))[:PROBLEMS_MAX]
    except RecursionError:
        return ["#: the types are too deep inside each other to be compared"]


class _Check:
    def __init__(self) -> None:
        # Pairs that were compared. During its own check a pair counts as compatible.
        self._known: dict[tuple[int, int], list[str]] = {}

    def problems(self, reader: AvroType, writer: AvroType, where: str) -> list[str]:
        pair = id(reader), id(writer)
        if pair not in self._known:
            self._known[pair] = []
            # Each once: a type may be in many places, and its problems with it.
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
            if any(not self.problems(member, writer, where) for member in reader.parts):
                return []
            return [f"{where}: the union has no type that reads {_told(writer)}"]
        if reader.kind != writer.kind:
            if writer.kind in _READS.get(reader.kind, ()):
                return []
            return [f"{where}: {_told(writer)} was written, and {_told(reader)} is read"]
        found = _names(reader, writer, where) if reader.kind in NAMED else []
        found += _scales(reader, writer, where)
        match reader.kind:
            case "array" | "map":
                below = "items" if reader.kind == "array" else "values"
                found += self.problems(reader.parts[0], writer.parts[0], f"{where}/{below}")
            case "fixed" if reader.size != writer.size:
                found.append(
                    f"{where}/size: {writer.size} bytes were written, and {reader.size} are read"
                )
            case "enum" if reader.default is None:
                missing = [each for each in writer.symbols if each not in set(reader.symbols)]
                if missing:
                    found.append(
                        f"{where}/symbols: {', '.join(missing[:PROBLEMS_MAX])} can have been "
                        "written, and the enum that reads has neither them nor a default"
                    )
            case "record":
                found += self._fields(reader, writer, where)
            case _:
                pass
        return found

    def _fields(self, reader: AvroType, writer: AvroType, where: str) -> list[str]:
        found = []
        for place, (field, part) in enumerate(zip(reader.fields, reader.parts, strict=True)):
            here = f"{where}/fields/{place}"
            names = [name for name in _names_of(field) if name in writer.by_name]
            if len(names) > 1:
                found.append(f"{here}: {field.name!r} reads several fields: {', '.join(names)}")
            elif names:
                written = writer.parts[writer.by_name[names[0]]]
                found += self.problems(part, written, f"{here}/type")
            elif field.default is MISSING:
                found.append(f"{here}: missing default: {field.name!r} may not have been written")
        return found


def _names_of(field: AvroField) -> list[str]:
    return [field.name, *field.aliases]


def _names(reader: AvroType, writer: AvroType, where: str) -> list[str]:
    if reader.short_name == writer.short_name or writer.name in reader.aliases:
        return []
    told = f"the {writer.kind} {writer.name} was written, and {reader.name} is read"
    return [f"{where}: {told}, which does not have that name among its aliases"]


def _scales(reader: AvroType, writer: AvroType, where: str) -> list[str]:
    if reader.logical != "decimal" or writer.logical != "decimal":
        return []
    read, written = (each.attributes.get("scale", 0) for each in (reader, writer))
    if read == written:
        return []
    return [f"{where}/scale: decimals had {written} digits after the point, and {read} are read"]


def _told(kind: AvroType) -> str:
    return branch_name(kind) if kind.kind not in NAMED else f"the {kind.kind} {kind.name}"
