"""Tests for the pytest fixtures, each in a separate pytest process."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 120.0
GUIDES = [
    ROOT / "README.md",
    *(ROOT / "docs" / f"{name}.md" for name in ("guides/testing-your-app", "reference/promises")),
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


OLD_PYTEST_TESTS = """
import pytest
from confluent_kafka import Producer

def test_unrelated():
    pass

@pytest.mark.kafka_trouble(runs=3, only="lost-acknowledgement")
def test_duplicates(fresh_kafka):
    producer = Producer({"bootstrap.servers": fresh_kafka.bootstrap_servers, "log_level": 0})
    producer.produce("news", b"1")
    producer.flush()
    assert len(fresh_kafka.records("news")) == 1

def test_broken_promise(fresh_kafka):
    fresh_kafka.expect(source="in", sink="out", key="id", once=True, idle_timeout_s=0.1)
    for topic, count in {"in": 1, "out": 2}.items():
        fresh_kafka.create_topic(topic)
        fresh_kafka.append(topic, [{"id": 1}] * count)
"""

PYTHON = "{}.{}".format(*sys.version_info)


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


@pytest.mark.extended
@pytest.mark.parametrize("options", [(), ("-n", "2")], ids=["alone", "with xdist"])
def test_each_test_gets_an_empty_broker(tmp_path: Path, options: tuple[str, ...]) -> None:
    assert "5 passed" in run_pytest(tmp_path, TESTS, *options)


OPTIONS_TESTS = """
import pytest
from confluent_kafka import Producer
from tidings.testing.security import Security

@pytest.fixture(scope="session")
def kafka_broker_options():
    return {"partitions": 3, "node_id": 7, "security": Security(users={"alice": "secret"})}

@pytest.mark.parametrize("number", range(2))
def test_options_survive_resets(fresh_kafka, number):
    cluster = Producer(fresh_kafka.client("alice").confluent_kafka).list_topics("news", 120)
    assert (list(cluster.brokers), len(cluster.topics["news"].partitions)) == ([7], 3)

class TestOtherOptions:
    @pytest.fixture(scope="session")
    @staticmethod
    def kafka_broker_options():
        return {"partitions": 2}

    @pytest.mark.xfail(raises=pytest.fail.Exception, strict=True)
    def test_are_never_ignored(self, fresh_kafka):
        pass
"""


@pytest.mark.extended
def test_overridden_fixture_sets_the_options_of_the_broker(tmp_path: Path) -> None:
    assert "2 passed, 1 xfailed" in run_pytest(tmp_path, OPTIONS_TESTS)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        ("pytest==6.2.5 pluggy==0.13.1", ["1 passed", "2 errors", "needs pytest 7 or newer"]),
        ("pytest==7.0.1 pluggy==1.0.0", ["2 failed, 1 passed", "fails with seed", "repeated"]),
    ],
)
def test_plugin_works_with_an_old_pytest_or_stays_out_of_its_way(tmp_path, versions, expected):
    with skip_if_missing():
        packages = dependencies.python_packages(PYTHON, versions.split())
    (tmp_path / "test_it.py").write_text(OLD_PYTEST_TESTS)
    options = ["-p", "tidings.pytest_plugin", "--assert=plain"]
    variables = {"PYTHONPATH": str(packages), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    result = subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert all(text in result.stdout for text in expected), result.stdout + result.stderr


@pytest.mark.extended
def test_documentation_examples_pass(tmp_path: Path) -> None:
    text = "".join(guide.read_text() for guide in GUIDES)
    blocks = re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    # tests/trouble runs the examples that are meant for trouble.
    tests = [b for b in blocks if "\ndef test_" in b and not re.search("kafka_trouble|autouse", b)]
    assert len(tests) >= 4
    assert f"{len(tests)} passed" in run_pytest(tmp_path, "\n".join(tests))


@pytest.mark.extended
def test_documented_broker_options_apply(tmp_path: Path) -> None:
    blocks = re.findall(r"^```python\n(.*?)^```", GUIDES[1].read_text(), re.DOTALL | re.MULTILINE)
    (fixture,) = [block for block in blocks if "def kafka_broker_options" in block]
    test = "def test_it(fresh_kafka):\n    assert fresh_kafka.client('alice').confluent_kafka\n"
    assert "1 passed" in run_pytest(tmp_path, fixture + test)


def test_plugin_imports_broker_lazily() -> None:
    program = (
        "import sys, tidings.testing.pytest_plugin\n"
        "print(sorted(name for name in sys.modules if name.startswith('tidings')))"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    loaded = ["tidings", "tidings.compiled", "tidings.testing", "tidings.testing.pytest_plugin"]
    assert result.stdout == f"{loaded}\n"
