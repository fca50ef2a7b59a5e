"""Tests for the pytest fixtures, each in a separate pytest process."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 120.0
GUIDES = [
    ROOT / "README.md",
    *(ROOT / "docs" / f"{name}.md" for name in ("testing-your-app", "promises")),
]

TESTS = """
import pytest

def test_first(fresh_kafka):
    fresh_kafka.create_topic("news")
    fresh_kafka.append("news", [b"1"])
    fresh_kafka.cut("Produce", times=100)

@pytest.mark.parametrize("number", range(4))
def test_later(fresh_kafka, kafka_broker, number):
    assert fresh_kafka is kafka_broker
    assert fresh_kafka.records("news") == []
    assert fresh_kafka.committed("readers", "news") == {}
    fresh_kafka.create_topic("news")
    fresh_kafka.append("news", [b"1"])
    assert len(fresh_kafka.records("news")) == 1
"""


def run_pytest(folder: Path, source: str, *options: str) -> str:
    (folder / "test_it.py").write_text(source)
    # Disabling assertion rewriting saves most of the time, because it would cover all of Tidings.
    options = ("-p", "no:cacheprovider", "--assert", "plain", *options)
    command = [sys.executable, "-m", "pytest", *options, "test_it.py"]
    result = subprocess.run(
        command,
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )
    assert result.returncode == 0, result.stdout
    return result.stdout


@pytest.mark.parametrize("options", [(), ("-n", "2")], ids=["alone", "with xdist"])
def test_each_test_gets_an_empty_broker(tmp_path: Path, options: tuple[str, ...]) -> None:
    assert "5 passed" in run_pytest(tmp_path, TESTS, *options)


def test_documentation_examples_pass(tmp_path: Path) -> None:
    text = "".join(guide.read_text() for guide in GUIDES)
    blocks = re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    # Examples with `kafka_trouble` fail on purpose; tests/testing/trouble runs them.
    tests = [block for block in blocks if "\ndef test_" in block and "kafka_trouble" not in block]
    assert len(tests) >= 4
    assert f"{len(tests)} passed" in run_pytest(tmp_path, "\n".join(tests))


def test_plugin_imports_broker_lazily() -> None:
    program = (
        "import sys, tidings.testing.pytest_plugin\n"
        "print(sorted(name for name in sys.modules if name.startswith('tidings')))"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert result.stdout == "['tidings', 'tidings.testing', 'tidings.testing.pytest_plugin']\n"
