"""The commands, options, Python names, extras and metrics of the last release still exist.

`surface.json.xz` maps the public names of the last release to their kind.
"""

import inspect
import json
import lzma
import pkgutil
import re
import tomllib
from enum import EnumType
from pathlib import Path

import click
import pytest

from tests import ROOT
from tidings.cli import main

HERE = Path(__file__).parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
REFERENCE = (ROOT / "docs" / "reference" / "api.md").read_text()
RELEASED_NAMES = json.loads(lzma.decompress((HERE / "surface.json.xz").read_bytes()))["offered"]

REMOVED_NAMES = set()
"""The names that the next release removes on purpose. A documented one needs an upgrade step."""

NEW_NAMES = set()
"""The Python names that become public with the next release."""


def command_exists(words, kind):
    command = main
    while words and not words[0].startswith("-"):
        command = command.get_command(click.Context(command), words.pop(0))
        if command is None:
            return False
    if not words:
        return True
    name, _, choice = words[0].partition("=")
    for option in command.params:
        if name in option.opts + option.secondary_opts:
            if kind != "choice":
                return option.is_flag == (kind == "flag")
            return choice in [str(getattr(c, "value", c)) for c in option.type.choices]
    return False


def python_name_exists(name, kind):
    dotted, _, parameter = name.rstrip(")").partition("(")
    try:
        target = pkgutil.resolve_name(dotted)
    except AttributeError:
        return False
    # The parameters of an enumeration are Python's, and differ between its versions.
    if not parameter or isinstance(target, EnumType):
        return True
    parameters = list(inspect.signature(target).parameters.values())
    if kind == "keyword":
        return parameter in [p.name for p in parameters]
    positional = [p.name for p in parameters if p.kind <= p.POSITIONAL_OR_KEYWORD]
    position = int(kind.removeprefix("place "))
    return positional[position : position + 1] == [parameter]


def exists(name, kind):
    first, *words = name.split(" ")
    match kind:
        case "extra":
            return words[0] in PROJECT["optional-dependencies"]
        case "script":
            return callable(pkgutil.resolve_name(PROJECT["scripts"][words[0]]))
        case "metric":
            # tests/kafka/metrics checks that a running broker exports the metrics on this page.
            # The page names a histogram without the suffixes of its samples.
            family = re.sub(r"_(sum|count|bucket)$", "", words[0])
            return family in (ROOT / "docs" / "reference" / "metrics.md").read_text()
        case _ if words:
            return command_exists(words, kind)
        case _:
            return python_name_exists(first, kind)


def test_only_listed_names_are_removed():
    assert len(RELEASED_NAMES) > 2000
    missing = {name for name, kind in RELEASED_NAMES.items() if not exists(name, kind)}
    assert missing == REMOVED_NAMES


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("tidings topics purge-all", "command"),
        ("tidings serve --colour", "value"),
        ("tidings serve --port", "flag"),
        ("tidings serve --log-level=loud", "choice"),
        ("tidings.close", "name"),
        ("tidings.open(url)", "keyword"),
        ("tidings.embedded.Record(headers)", "place 0"),
        ("extra kerberos", "extra"),
    ],
)
def test_name_check_detects_missing_name(name, kind):
    assert not exists(name, kind)


def public_names():
    rows = re.findall(r"^\| `(tidings[\w.]*)` \| (.*?) \|", REFERENCE, re.MULTILINE)
    return {f"{module}.{name}" for module, names in rows for name in re.findall(r"`(\w+)`", names)}


def test_api_reference_names_exist_and_cover_documented_imports():
    names = public_names()
    assert len(names) > 50
    assert [name for name in sorted(names) if not python_name_exists(name, "name")] == []
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    imported = {
        f"{module}.{name.strip()}"
        for page in pages
        for module, listed in re.findall(r"from (tidings[\w.]*) import ([\w, ]+)", page.read_text())
        for name in listed.split(",")
    }
    assert imported - names == set()


def public_members(name):
    """Return the methods and attributes that a class of the API reference makes public."""
    target = pkgutil.resolve_name(name)
    owners = inspect.getmro(target) if inspect.isclass(target) else ()
    return {
        f"{name}.{member}"
        for owner in owners
        if owner.__module__.startswith("tidings")
        for member in vars(owner)
        if not member.startswith("_")
    }


def test_no_python_name_becomes_public_unnoticed():
    names = public_names()
    names |= {member for name in names for member in public_members(name)}
    released = set(RELEASED_NAMES)
    assert "tidings.embedded.EmbeddedLog.create_topic" in names & released
    assert names - released == NEW_NAMES, "begin the name with an underscore, or list it"
