"""Runs a test in a process with its own network, mounts and cloud configuration.

A library that falls back to a default address, such as a cloud's metadata service, reaches nothing
from there.
"""

import functools
import importlib
import os
import pickle
import subprocess
import sys
import tempfile
from collections.abc import Callable

import pytest

from tests import ROOT
from tests.support.servers.dependencies import Missing
from tests.support.servers.hosts import in_namespaces, namespaces_unavailable_reason
from tests.support.servers.skipping import skip_if_missing

_SKIPPED = 77
_CLOUD_VARIABLES = ("AWS_", "AZURE_", "GOOGLE_")

_unavailable_reason = functools.cache(namespaces_unavailable_reason)


def isolated[**P](function: Callable[P, None]) -> Callable[P, None]:
    """Run a module-level function in isolation. Its arguments must be picklable."""

    @functools.wraps(function)
    def run(*arguments: P.args, **keywords: P.kwargs) -> None:
        with skip_if_missing():
            if reason := _unavailable_reason():
                raise Missing(reason)
        call = function.__module__, function.__name__, pickle.dumps((arguments, keywords))
        variables = {k: v for k, v in os.environ.items() if not k.startswith(_CLOUD_VARIABLES)}
        with tempfile.TemporaryDirectory() as empty:
            variables["AWS_CONFIG_FILE"] = f"{empty}/config"
            variables["AWS_EC2_METADATA_DISABLED"] = "true"
            result = subprocess.run(
                in_namespaces([sys.executable, "-m", __spec__.name]),
                input=pickle.dumps(call),
                capture_output=True,
                cwd=ROOT,
                env=variables,
                check=False,
            )
        if result.returncode == _SKIPPED:
            pytest.skip(result.stderr.decode())
        assert result.returncode == 0, result.stderr.decode()

    return run


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    module, name, pickled = pickle.load(sys.stdin.buffer)
    target = getattr(importlib.import_module(module), name).__wrapped__
    positional, named = pickle.loads(pickled)
    try:
        target(*positional, **named)
    except pytest.skip.Exception as skipped:
        sys.stderr.write(str(skipped))
        sys.exit(_SKIPPED)
