"""Source rules that the linter cannot check. Each test lists all offenders."""

import ast
import dataclasses
import inspect
import re
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

import pytest

from tests import ROOT
from tidings.engine.settings import Settings

SOURCE = ROOT / "src" / "tidings"
MODULES = sorted(SOURCE.rglob("*.py"))
PURE = [path for path in MODULES if path.relative_to(SOURCE).parts[0] in ("core", "engine")]

STATE_READERS = ("engine", "kafka", "topics", "embedded", "services", "challenge", "simulator")
"""The packages whose coroutines read the log's state."""

Definition = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef

INVARIANT = re.compile(r"^\s*(?:- )?([A-Z]\d+)  \S", re.MULTILINE)
"""Matches the definition of an invariant in a docstring: its number, then two spaces."""

UNFINISHED = re.compile("TO" + "DO|FIX" + "ME|XX" + "X")


@cache
def syntax_tree(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


def offenders(paths: list[Path], find_lines: Callable[[ast.Module], list[int]]) -> list[str]:
    """Return `path:line` for each line that `find_lines` reports."""
    assert paths
    return [
        f"{path.relative_to(ROOT)}:{line}"
        for path in paths
        for line in find_lines(syntax_tree(path))
    ]


def public_definitions(tree: ast.Module) -> Iterator[Definition]:
    """Yield public classes and functions, and the public methods of public classes."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef) and not getattr(node, "name", "").startswith(
            "_"
        ):
            for inner in node.body:
                if isinstance(inner, Definition) and inner.name[0] != "_":
                    yield inner


def missing_docstrings(tree: ast.Module) -> list[int]:
    lines = [node.lineno for node in public_definitions(tree) if not ast.get_docstring(node)]
    return [1, *lines] if tree.body and not ast.get_docstring(tree) else lines


@pytest.mark.extended
def test_modules_and_public_definitions_have_docstrings() -> None:
    assert offenders(MODULES, missing_docstrings) == []


def test_docstring_check_detects_missing_docstrings() -> None:
    assert missing_docstrings(ast.parse("def _private(): ...\ndef public(): ...")) == [1, 2]


def is_set(node: ast.expr) -> bool:
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Call(func=ast.Name(id="set" | "frozenset")):
            return True
        case ast.BinOp(left=left, right=right):
            return is_set(left) or is_set(right)
        case _:
            return False


def set_iterations(tree: ast.Module) -> list[int]:
    """Return the lines that iterate over an expression that is evidently a set."""
    lines = []
    for node in ast.walk(tree):
        match node:
            case ast.For(iter=source) | ast.AsyncFor(iter=source) | ast.comprehension(iter=source):
                lines += [source.lineno] if is_set(source) else []
            case ast.Call(
                func=ast.Name(id="list" | "tuple" | "enumerate" | "iter"), args=[first, *_]
            ):
                lines += [first.lineno] if is_set(first) else []
            case _:
                pass
    return lines


def test_core_and_engine_do_not_iterate_over_sets() -> None:
    assert offenders(PURE, set_iterations) == []


@pytest.mark.parametrize(
    "source",
    ["for a in {1, 2}: b", "[a for a in set(b)]", "list({a for a in b})", "for a in c | set(b): d"],
)
def test_set_check_detects_iteration_over_sets(source: str) -> None:
    assert set_iterations(ast.parse(source)) == [1]


MUTABLE_MAPPINGS = ("partitions", "condemned", "groups")
"""State mappings whose values the fold mutates in place. All other values are immutable."""


def is_mutable_state(value: ast.expr) -> bool:
    """Whether an expression is evidently the log's state or a mutable part of it."""
    match value:
        case ast.Attribute(attr="state"):
            return True
        case ast.Call(func=ast.Attribute(attr="get", value=ast.Attribute(attr=name))):
            return name in MUTABLE_MAPPINGS
        case ast.Subscript(value=ast.Attribute(attr=name)):
            return name in MUTABLE_MAPPINGS
        case _:
            return False


def assignments(function: ast.AsyncFunctionDef) -> Iterator[tuple[ast.expr, ast.expr]]:
    """Yield the target and value of each assignment in a coroutine, unpacking tuples."""
    for node in ast.walk(function):
        match node:
            case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
                yield from zip(targets, values, strict=False)
            case ast.Assign(targets=[target], value=value) | ast.NamedExpr(target, value):
                yield target, value
            case _:
                pass


def stale_state_uses(tree: ast.Module) -> list[int]:
    """Return the lines at which a coroutine uses mutable state that it obtained before an await."""
    lines: dict[int, None] = {}
    for function in ast.walk(tree):
        if not isinstance(function, ast.AsyncFunctionDef):
            continue
        nodes = list(ast.walk(function))
        waits = [node.end_lineno or 0 for node in nodes if isinstance(node, ast.Await)]
        # `state is journal.state` only checks whether the state was replaced.
        compared = [
            node.left
            for node in nodes
            if isinstance(node, ast.Compare) and isinstance(node.ops[0], ast.Is | ast.IsNot)
        ]
        bindings: dict[str, list[int]] = {}
        for target, value in assignments(function):
            if isinstance(target, ast.Name) and is_mutable_state(value):
                bindings.setdefault(target.id, []).append(target.lineno)
        for node in nodes:
            if (
                isinstance(node, ast.Name)
                and isinstance(node.ctx, ast.Load)
                and node.id in bindings
            ):
                if node in compared:
                    continue
                bound_line = max(
                    (line for line in bindings[node.id] if line <= node.lineno), default=0
                )
                if bound_line and any(bound_line <= wait < node.lineno for wait in waits):
                    lines[node.lineno] = None
    return list(lines)


@pytest.mark.extended
def test_no_coroutine_keeps_mutable_state_across_an_await() -> None:
    paths = [path for path in MODULES if path.relative_to(SOURCE).parts[0] in STATE_READERS]
    assert offenders(paths, stale_state_uses) == []


@pytest.mark.parametrize(
    ("body", "lines"),
    [
        ("known = log.state.partitions.get(name)\n await x\n known", [4]),
        ("a, known = 1, log.state.partitions[name]\n await x\n known", [4]),
        ("state = log.state\n await x\n state", [4]),
        ("state = log.state\n state\n await x\n state = log.state\n state", []),
        ("known = log.state.topics.get(name)\n await x\n known", []),
        ("state = log.state\n await x\n state is log.state", []),
    ],
)
def test_await_check_detects_stale_state(body: str, lines: list[int]) -> None:
    assert stale_state_uses(ast.parse(f"async def f():\n {body}")) == lines


def text_in_the_locale_encoding(tree: ast.Module) -> list[int]:
    """Return the lines that read or write text without naming an encoding."""
    lines = []
    for node in ast.walk(tree):
        match node:
            case ast.Call(keywords=keywords) if any(word.arg == "encoding" for word in keywords):
                pass
            case (
                ast.Call(func=ast.Attribute(attr="read_text"), args=[])
                | ast.Call(func=ast.Attribute(attr="write_text"), args=[_])
                | ast.Call(func=ast.Attribute(attr="open"), args=[ast.Constant("r" | "w" | "a")])
                | ast.Call(func=ast.Name(id="open"), args=[_] | [_, ast.Constant("r" | "w" | "a")])
            ):
                lines += [] if "formatter" in ast.unparse(node.func) else [node.lineno]
            case ast.Call(keywords=keywords) if any(
                word.arg == "text" and ast.unparse(word.value) == "True" for word in keywords
            ):
                lines.append(node.lineno)
    return lines


@pytest.mark.extended
def test_no_text_is_read_or_written_in_the_encoding_of_the_locale() -> None:
    assert offenders(MODULES, text_in_the_locale_encoding) == []


@pytest.mark.parametrize(
    "source", ["a.read_text()", "a.write_text(b)", "a.open('w')", "open(a)", "run(a, text=True)"]
)
def test_encoding_check_detects_the_encoding_of_the_locale(source: str) -> None:
    assert text_in_the_locale_encoding(ast.parse(source)) == [1]


def test_every_engine_setting_is_used() -> None:
    used = "\n".join(path.read_text() for path in PURE if path.name != "settings.py")
    used += inspect.getsource(Settings.backoff).replace("self.", "settings.")
    for setting in dataclasses.fields(Settings):
        assert re.search(rf"ettings\.{setting.name}\b", used), f"{setting.name} is never read"


@cache
def defined_invariants() -> dict[str, str]:
    """Return the file that defines each invariant."""
    files: dict[str, str] = {}
    for path in MODULES:
        for number in INVARIANT.findall(ast.get_docstring(syntax_tree(path)) or ""):
            assert number not in files, f"{number} is defined twice"
            files[number] = str(path.relative_to(SOURCE))
    return files


def test_architecture_doc_lists_all_invariants() -> None:
    section = (ROOT / "ARCHITECTURE.md").read_text().split("## Numbered invariants")[1]
    listed = {
        (letter, file)
        for letter, files in re.findall(r"^\| ([A-Z]) \| (.*) \|$", section, re.MULTILINE)
        for file in re.findall(r"`([\w/.]+)`", files)
    }
    assert listed == {(number[0], file) for number, file in defined_invariants().items()}


def test_invariants_cited_in_assertions_are_defined() -> None:
    undefined = [
        f"{path.relative_to(ROOT)}: {number}"
        for path in MODULES
        for number in re.findall(r'f?"([A-Z]\d+): ', path.read_text())
        if number not in defined_invariants()
    ]
    assert undefined == []


def direct_topic_creations(tree: ast.Module) -> list[int]:
    return [
        node.lineno
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute) and node.attr == "create_topic"
    ]


def test_broker_and_library_create_topics_with_one_function() -> None:
    paths = [path for path in MODULES if path.relative_to(SOURCE).parts[0] in ("kafka", "embedded")]
    assert offenders(paths, direct_topic_creations) == []


def test_no_file_has_unfinished_work_markers() -> None:
    paths = [*MODULES, *(ROOT / "tests").rglob("*.py"), *(ROOT / "benchmarks").rglob("*.py")]
    assert [path for path in paths if UNFINISHED.search(path.read_text())] == []


def test_helpers_are_separate_from_tests() -> None:
    misplaced = [
        path
        for path in (ROOT / "tests").rglob("*.py")
        if path.name not in ("__init__.py", "conftest.py")
        and (folder := path.relative_to(ROOT).parts[1]) != "programs"
        and path.name.startswith("test_") == (folder == "support")
    ]
    assert misplaced == []


def test_folders_of_tests_mirror_the_packages() -> None:
    without_package = {"benchmarks", "docs", "platforms", "programs", "released", "support"}
    folders = {
        path.parent.relative_to(ROOT / "tests") for path in ROOT.glob("tests/*/**/test_*.py")
    }
    strays = [folder for folder in folders if not (SOURCE / folder).is_dir()]
    assert {folder.parts[0] for folder in strays} <= without_package
    packages = {path.parent.name for path in SOURCE.glob("*/__init__.py")}
    assert packages <= {folder.parts[0] for folder in folders}
