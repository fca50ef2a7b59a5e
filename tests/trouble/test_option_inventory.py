"""Each message of `tidings trouble` that names an option has a test that uses the option."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests import ROOT
from tests.support.trouble.remedies import refusal, refused_remedies, shell_words
from tidings.cli.applications.trouble.command import trouble
from tidings.cli.applications.trouble.diagnosis import diagnose_files
from tidings.trouble.supervision.guards.remedies import server_remedy
from tidings.trouble.supervision.resources import Resources

PACKAGES = ROOT / "src/tidings/trouble", ROOT / "src/tidings/cli/applications/trouble"

OPTIONS = {name for parameter in trouble.params for name in parameter.opts}

_DECLARATIONS = ("click.option", "click.argument", "repeatable", "re.compile")


def named_options(node: ast.AST, scope: str = "") -> Iterator[tuple[str, str]]:
    """Yield each option in a string, with the function or constant that has the string."""
    match node:
        case ast.Expr(ast.Constant()):  # a docstring
            return
        case ast.Call(function) if ast.unparse(function) in _DECLARATIONS:
            return
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.Assign([ast.Name(name)]):
            scope = scope or name
        case ast.Constant(str(text)):
            words = re.findall(r"(?<![\w-])--[a-z][a-z-]+", text)
            yield from ((scope, word) for word in words if word in OPTIONS)
    for child in ast.iter_child_nodes(node):
        yield from named_options(child, scope)


def inventory() -> Iterator[tuple[list[str], str]]:
    """Yield the words before the colon of each entry, and the text after it."""
    for line in Path(__file__).with_name("option_inventory.txt").read_text().splitlines():
        if line and not line.startswith("#"):
            subject, _, evidence = line.partition(": ")
            yield subject.split(), evidence


def test_inventory_has_each_option_that_a_message_names() -> None:
    named = {
        (path.relative_to(package).as_posix(), *entry)
        for package in PACKAGES
        for path in package.rglob("*.py")
        for entry in named_options(ast.parse(path.read_text()))
    }
    assert named == {(file, scope, o) for (file, scope, *rest), _ in inventory() for o in rest}


def test_inventory_names_existing_tests() -> None:
    source = "".join(path.read_text() for path in Path(__file__).parent.rglob("test_*.py"))
    names = {name for _, text in inventory() if text[0] != "(" for name in text.split()}
    assert not names - set(re.findall(r"def (test_\w+)", source))


INPUT = "--input=orders"
DATABASE = "--database=SHOP=shop.db"


@pytest.mark.parametrize(
    ("kept", "omitted", "added"),
    [
        ("--jobs=2", "--port=1", ""),
        ("--bad-records", "", INPUT),
        (f"{INPUT} --only=outage", "--bad-records", "--only=malformed-input"),
        ("--input=a.http", INPUT, "--setup=true"),
        (f"{INPUT} {INPUT} --source=a", "", "--source=b"),
        ("--key-separator=:", "", INPUT),
        (f"{INPUT} --input-key=id", "--key-separator=:", ""),
        ("--input-schema=order.json", "", INPUT),
        (f"{INPUT} --input-message=Order", "", "--input-schema=order.proto"),
        (f"{INPUT} --input-key-schema=key.avsc", "", "--input-key=id"),
        (INPUT, "--database=shop.db", DATABASE),
        (INPUT, "--database=BUS=amqp://localhost:1/shop", "--relay=BUS=amqp://localhost:1/shop"),
        (INPUT, "--relay=localhost:1", "--relay=API_URL=http://localhost:8080"),
        ("--input=orders=orders", "--source=orders", ""),
        ("--ignore=audit", "", INPUT),
        ("--allow-path=cache", "", INPUT),
        ("--allow-server=localhost:1", "", INPUT),
        ("--no-fence", "", INPUT),
        ("--idle-timeout=1", "", "--source=a --sink=b"),
        ("--input=a.http", "--key=id", ""),
        (DATABASE, "", "--input-command=true"),
        ("--instances=2", "", INPUT),
    ],
)
def test_usage_error_names_the_change_that_resolves_it(
    monkeypatch, tmp_path: Path, kept: str, omitted: str, added: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text('{"id": 1, "value": "1"}')
    Path("a.http").write_text("POST http://localhost:1/")
    Path("key.avsc").write_text('"int"')
    Path("order.json").write_text('{"type": "object"}')
    Path("order.proto").write_text(
        'syntax = "proto3"; message Order { int32 id = 1; string value = 2; }'
    )
    error = refusal(shell_words(f"--output=runs {kept} {omitted} true"))
    assert set(re.findall(r"--[a-z-]+", added or omitted)) <= set(re.findall(r"--[a-z-]+", error))
    assert not refusal(shell_words(f"--output=runs {kept} {added} true"))


def test_schema_of_an_unclear_format_gets_a_remedy_that_trouble_has(monkeypatch, tmp_path) -> None:
    monkeypatch.chdir(tmp_path)
    Path("orders").write_text("1")
    Path("id.json").write_text('{"type": "integer"}')
    words = [INPUT, "--input-schema=id.json", "--output=runs", "true"]
    assert "the keyword $schema" in refusal(words)
    dialect = "http://json-schema.org/draft-07/schema#"
    Path("id.json").write_text(f'{{"type": "integer", "$schema": "{dialect}"}}')
    assert not refusal(words)


def test_advice_for_a_compose_file_has_no_option_that_it_excludes(monkeypatch, tmp_path) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("orders", "compose.json"):
        Path(name).write_text("{}")
    resources = Resources(stack=Mock())
    resources.protection.files.inherited = [Path("seen.db")]
    advice = diagnose_files(resources), server_remedy("127.0.0.1:1", "", (), has_stack=True)
    assert not refused_remedies(["--compose=compose.json", INPUT, "--output=runs"], "".join(advice))
