"""docs/stored-structures.md, written from the classes in src/tidings/core: `make docs`."""

import ast
import re
from collections.abc import Iterator
from enum import Enum, EnumType
from importlib import import_module
from pathlib import Path
from types import ModuleType

from tidings.core import levels

CORE = Path(__file__).parents[2] / "src" / "tidings" / "core"

_BEFORE = """\
# Stored structures

`make docs` writes this page from the classes in `src/tidings/core`. [Stored data](stored-data.md)
says where the structures are stored, and who writes them.

All are MessagePack arrays of their fields, in this order; nil stands for None. Where a field can
hold one of several structures, each of them begins with its tag. Fields may be added at the end, so
a document of an older version may lack the last ones: then they have their defaults.

A `Slot` and an `Offset` are integers. A `TopicPartition` is an array of the topic's name and the
partition's number.
"""

SECTIONS = {
    "Entry": ("entry",),
    "Index page": ("pages",),
    "Checkpoint": (
        "checkpoint",
        "topics",
        "extents",
        "producers",
        "isolation",
        "transactions",
        "groups",
        "collection",
        "blob_numbers",
        "shared_documents",
    ),
    "Group": ("membership/document", "membership/topology"),
    "Shared documents": ("sharing", "table_documents"),
}
"""The modules whose structures a section describes."""

ELSEWHERE = ("salvage",)
"""Modules that read the same documents in another way."""


def page() -> str:
    """Return the page."""
    known = [module for modules in SECTIONS.values() for module in modules]
    for path in sorted(CORE.rglob("*.py")):
        module = path.relative_to(CORE).with_suffix("").as_posix()
        if module not in (*known, *ELSEWHERE) and list(_structures(module)):
            raise SystemExit(f"{module} has stored structures; add it to SECTIONS")
    return _BEFORE + "".join(_section(title, SECTIONS[title]) for title in SECTIONS)


def _section(title: str, modules: tuple[str, ...]) -> str:
    described = "".join(_structure(found, each) for each in modules for found in _structures(each))
    return f"\n## {title}\n{described}"


def _structures(module: str) -> Iterator[ast.ClassDef]:
    """Yield the public classes of a module that are stored as arrays."""
    for node in ast.parse((CORE / f"{module}.py").read_text()).body:
        if (
            isinstance(node, ast.ClassDef)
            and node.name[0] != "_"
            and "array_like" in _options(node)
        ):
            yield node


def _options(structure: ast.ClassDef) -> dict[str | None, str]:
    return {option.arg: ast.unparse(option.value) for option in structure.keywords}


def _structure(structure: ast.ClassDef, name: str) -> str:
    module = import_module(f"tidings.core.{name.replace('/', '.')}")
    options = _options(structure)
    tag = f", tag {options['tag']}" if "tag" in options else ""
    level = ""
    rows = ""
    for node, after in zip(structure.body, [*structure.body[1:], ast.Pass()], strict=True):
        if not isinstance(node, ast.AnnAssign) or not isinstance(node.target, ast.Name):
            continue
        if "ClassVar" in ast.unparse(node.annotation):
            if node.target.id == "level" and node.value and _level(node.value) > 1:
                level = f" Level {_level(node.value)}."
            continue
        kind, since = _kind(node.annotation, module)
        default = f"`{_value(ast.unparse(node.value), module)}`" if node.value else ""
        meaning = f"{_line(_text_after(after), module)} {since}".strip()
        rows += f"| `{node.target.id}` | {kind} | {default} | {meaning} |\n"
    table = f"\n| field | type | default | meaning |\n|---|---|---|---|\n{rows}" if rows else ""
    about = _line(ast.get_docstring(structure) or "", module)
    return f"\n### {structure.name}{tag}\n\n{about}{level}\n{table}"


def _kind(annotation: ast.expr, module: ModuleType) -> tuple[str, str]:
    """Return the type of a field, and the level that brought the field, as texts."""
    since = ""
    if isinstance(annotation, ast.Subscript) and ast.unparse(annotation.value) == "Annotated":
        assert isinstance(annotation.slice, ast.Tuple)
        annotation, mark = annotation.slice.elts
        assert isinstance(mark, ast.Call)
        since = f"Level {_level(mark.args[0])}."
    kind = re.sub(r"\w+", lambda name: _alias(name[0], module), ast.unparse(annotation))
    return f"`{kind.replace(' | ', ' or ')}`", since


def _alias(name: str, module: ModuleType) -> str:
    """Return what the name of a type stands for, if it is not a class."""
    kind = getattr(module, name, None)
    if isinstance(kind, EnumType):
        members: list[Enum] = list(kind)
        return f"{name} ({', '.join(f'{each.value} {each.name.lower()}' for each in members)})"
    if kind is None or isinstance(kind, type) or name in ("Slot", "Offset"):
        return name
    meant = re.sub(r"(\w+\.)+", "", str(getattr(kind, "__value__", kind)))
    return re.sub(r"\w+", lambda found: _alias(found[0], module), meant)


def _value(text: str, module: ModuleType) -> str:
    """Return the value of a constant, and other expressions as they are."""
    if not re.fullmatch(r"[\w.]*[A-Z_]{2,}", text):
        return text
    value = module
    for part in text.split("."):
        value = getattr(value, part)
    return str(value.value if isinstance(value, Enum) else repr(value))


def _level(name: ast.expr) -> int:
    level: int = getattr(levels, ast.unparse(name))
    return level


def _text_after(node: ast.stmt) -> str:
    """Return the docstring of a field, which follows it."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return str(node.value.value)
    return ""


def _line(text: str, module: ModuleType) -> str:
    """Return a text in one line, with the values of constants instead of their names."""
    text = re.sub(r"`([A-Z_]+)`", lambda name: f"`{_value(name[1], module)}`", text)
    return " ".join(text.split()).replace("|", "\\|")
