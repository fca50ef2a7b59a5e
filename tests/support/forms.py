"""The two forms of the modules that have a `.pxd` file: compiled, and interpreted."""

import sys
from functools import cache
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from unittest import mock

import pytest

import tidings
from tidings.compiled import IS_COMPILED

PACKAGE = Path(tidings.__file__).parent

SOURCES = {
    ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts): path.with_suffix(".py")
    for path in PACKAGE.rglob("*.pxd")
    if path.stem != "memory"
}

_IMPORTED_BY_OTHERS = ("output", "walk", "produce_response", "producers", "partition")

needs_compiled = pytest.mark.skipif(not IS_COMPILED, reason="Tidings is not compiled")


@cache
def interpreted_modules():
    """Return a second, interpreted copy of each module, by name."""
    for name in SOURCES:
        import_module(name)
    ranks = {stem: rank for rank, stem in enumerate(_IMPORTED_BY_OTHERS)}
    modules = {}
    with mock.patch.dict(sys.modules):
        for name in sorted(SOURCES, key=lambda name: ranks.get(SOURCES[name].stem, len(ranks))):
            spec = spec_from_file_location(name, SOURCES[name])
            sys.modules[name] = modules[name] = module_from_spec(spec)
            spec.loader.exec_module(modules[name])
    return modules


def interpreted(module):
    """Return a module as it runs without a compiler, with the modules that it calls."""
    return interpreted_modules()[module.__name__] if IS_COMPILED else module


def forms_of(module):
    """Return the available forms of a module, by name."""
    return {"interpreted": interpreted(module)} | ({"compiled": module} if IS_COMPILED else {})


def each_form(argument, module):
    """Run a test with each form of a module."""
    forms = forms_of(module)
    return pytest.mark.parametrize(argument, forms.values(), ids=forms.keys())


def agreed(module, use):
    """Call `use` with each form. Return or raise its outcome, which must be the same for all."""
    outcomes = []
    for form in forms_of(module).values():
        try:
            outcomes.append(use(form))
        except Exception as error:  # noqa: BLE001 -- it is raised below
            outcomes.append(error)
    assert repr(outcomes[0]) == repr(outcomes[-1]), outcomes
    if isinstance(outcomes[0], Exception):
        raise outcomes[0]
    return outcomes[0]
