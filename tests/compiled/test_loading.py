"""A compiled module is used only while its sources are unchanged."""

import os
import shutil
import subprocess
import sys
from importlib import import_module

import pytest

from tests.support.forms import PACKAGE, SOURCES, needs_compiled

pytestmark = needs_compiled

PRINT_FORM = """
from tidings.inputs import line_splitting
print(line_splitting.__spec__.origin.rpartition(".")[2], line_splitting._SHOWN_BYTES)
"""


@pytest.mark.parametrize("name", SOURCES)
def test_module_with_declarations_is_compiled(name):
    assert import_module(name).__spec__.origin.endswith(".abi3.so")


@pytest.fixture
def package(tmp_path):
    """A copy of the package, whose files are links until a test replaces them."""
    ignored = shutil.ignore_patterns("__pycache__")
    return shutil.copytree(PACKAGE, tmp_path / "tidings", ignore=ignored, copy_function=os.symlink)


def form_in(package, **variables):
    environment = os.environ | {"PYTHONPATH": str(package.parent), **variables}
    return subprocess.check_output([sys.executable, "-c", PRINT_FORM], env=environment, text=True)


def edit(file, old, new):
    text = file.read_text()
    assert old in text
    file.unlink()
    file.write_text(text.replace(old, new))


def test_edit_of_a_compiled_module_takes_effect_at_once(package):
    assert form_in(package) == "so 80\n"
    edit(package / "inputs/line_splitting.py", "_SHOWN_BYTES = 80", "_SHOWN_BYTES = 81")
    assert form_in(package) == "py 81\n"


@pytest.mark.parametrize(
    "file", ["compiled/memory.pxd", "protocol/batches/walk.py", "stores/files/_ranges.c"]
)
def test_edit_of_another_source_turns_off_all_compiled_modules(package, file):
    edit(package / file, "return", "return ")
    assert form_in(package) == "py 80\n"


def test_variable_turns_off_the_compiled_modules(package):
    assert form_in(package, TIDINGS_EXTENSIONS="no") == "py 80\n"
