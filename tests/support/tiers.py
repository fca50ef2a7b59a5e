"""Keeps the tests of `make test` from using anything but Python.

A test without the mark `extended` finds only the allowed programs, and cannot use the cache of
servers and clients. So it also fails on a machine that has them.
"""

import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.support.servers import dependencies

ALLOWED_PROGRAMS = """
    bash cat chmod cp date dirname echo env false find grep head kill ln ls make mkdir mv printf ps
    readlink rm sed seq sh sleep sort tail tee test touch tr true uname wc
"""
"""The utilities that every Linux system has."""

_PROGRAM_FOLDER = pytest.StashKey[Path]()


def _program_folder(config: pytest.Config) -> Path:
    if _PROGRAM_FOLDER not in config.stash:
        folder = config.stash[_PROGRAM_FOLDER] = config._tmp_path_factory.mktemp("programs")
        for name in ALLOWED_PROGRAMS.split():
            if program := shutil.which(name):
                (folder / name).symlink_to(program)
        for name in ("python", "python3"):
            (folder / name).symlink_to(os.path.realpath(sys.executable))
    return config.stash[_PROGRAM_FOLDER]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Restrict the test and its fixtures, unless only a longer target than `make test` runs it."""
    is_in_first_tier = item.path.name.startswith("test_") and not any(
        item.get_closest_marker(name) for name in ("extended", "sweep")
    )
    with pytest.MonkeyPatch.context() as patch:
        if is_in_first_tier and sys.platform == "linux":
            patch.setenv("PATH", str(_program_folder(item.config)))
            patch.setattr(dependencies, "is_forbidden", True)
        return (yield)
