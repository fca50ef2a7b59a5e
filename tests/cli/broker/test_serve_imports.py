"""Optional parts of the broker are imported on first use, to keep startup fast."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.real


def test_serve_command_imports_no_optional_modules() -> None:
    program = "import sys, tidings.cli.broker.serve; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "tidings.kafka.handlers.produce" in modules
    optional = {
        "tidings.kafka.metrics.service",
        "tidings.testing",
        "tidings.trouble",
        "charset_normalizer",
        "psutil",
        "starlette",
        "tomllib",
    }
    assert optional.isdisjoint(modules)
