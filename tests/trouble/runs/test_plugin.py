"""Tests for `@pytest.mark.kafka_trouble`, each in a separate pytest process."""

import re
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from _pytest.config.argparsing import Parser

from tests import ROOT
from tidings.trouble.kinds import KIND_NAMES
from tidings.trouble.runs import pytest_plugin

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 300.0
GUIDE = ROOT / "docs" / "guides" / "testing-your-app.md"

TESTS = '''
import asyncio, signal, time, unittest, aiokafka, pytest, tidings.testing

STARTS = []

def send(kafka, **settings):
    """Write three records, and return all that are there."""
    async def main():
        servers = kafka.bootstrap_servers
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers, **settings) as producer:
            for number in range(3):
                await producer.send_and_wait("orders", b"%d" % number)
    asyncio.run(main())
    return [record.value for record in kafka.records("orders")]

@pytest.fixture(scope="module")
def wide():
    STARTS.append("wide")

@pytest.fixture
def narrow(wide):
    STARTS.append("narrow")

class TestOrders:
    is_used = False

    @pytest.mark.kafka_trouble(runs=3)
    @pytest.mark.parametrize("is_idempotent", [True])
    def test_right(self, fresh_kafka, narrow, is_idempotent):
        assert not self.is_used
        self.is_used = True
        assert send(fresh_kafka, enable_idempotence=is_idempotent) == [b"0", b"1", b"2"]

class OldStyle(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def take(self, fresh_kafka):
        self.kafka = fresh_kafka

    @pytest.mark.kafka_trouble(runs=2)
    def test_old(self):
        self.assertEqual(set(send(self.kafka)), {b"0", b"1", b"2"})

def test_fixtures_of_the_module_stay():
    assert STARTS == ["wide", "narrow", "narrow", "narrow"]

LOST = {"only": "lost acknowledgement"}

@pytest.mark.kafka_trouble(runs=5, **LOST)
def test_wrong(fresh_kafka):
    print("sends")
    assert send(fresh_kafka) == [b"0", b"1", b"2"]

@pytest.mark.kafka_trouble
def test_plain(fresh_kafka):
    assert fresh_kafka.records("orders")

@pytest.mark.kafka_trouble(runs=2, **LOST)
def test_own_broker():
    with tidings.testing.broker() as kafka:
        assert len(send(kafka)) == 3

@pytest.mark.kafka_trouble
def test_skipped(fresh_kafka):
    pytest.skip("later")

@pytest.mark.timeout(3000, method="signal")
@pytest.mark.kafka_trouble(runs=2)
def test_hangs(fresh_kafka):
    send(fresh_kafka)
    # Each run starts with a full timer, and then shortens it, so that load cannot matter.
    remaining_s, _ = signal.setitimer(signal.ITIMER_REAL, 0.05 if fresh_kafka.trouble() else 1000)
    assert remaining_s > 1000
    while fresh_kafka.trouble():
        time.sleep(0.01)

@pytest.mark.kafka_trouble(runs=3, **LOST)
def test_subtests(fresh_kafka, subtests):
    with subtests.test("count"):
        assert len(send(fresh_kafka)) == 3

@pytest.mark.kafka_trouble(exempt_clients="aiokafka-*")
def test_untried(fresh_kafka):
    send(fresh_kafka)

def test_unmarked(fresh_kafka):
    assert set(send(fresh_kafka)) == {b"0", b"1", b"2"}
'''


def run_pytest(folder: Path, *options: str, tests: str = TESTS, name: str = "test_it.py") -> str:
    (folder / name).write_text(tests)
    command = [sys.executable, "-m", "pytest", "--assert", "plain"]
    result = subprocess.run(
        [*command, *options],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )
    return result.stdout + result.stderr


@pytest.mark.extended
def test_report_shows_minimal_trouble_and_replay_command(tmp_path: Path) -> None:
    report = run_pytest(tmp_path, "test_it.py")
    assert "7 failed, 4 passed, 1 skipped" in report
    assert report.count("SUBFAILED[count]") == 1
    assert "test_subtests --kafka-trouble-seed=1:" in report
    assert "No trouble could happen in this test" in report
    assert re.search(r"Kafka trouble that occurred: .*lost acknowledgement \(\d+\)", report)
    # A test that fails without trouble gets no such section.
    assert report.count("- Kafka trouble -") == 4
    assert "Failed: Timeout" in report
    assert report.count("sends\n") == 1  # Only the last run is shown.
    assert report.count("It passes without trouble, and fails with seed 1.") == 4
    assert re.search(r"1\. record \d of orders was written, .* the producer wrote it again", report)
    command = re.search(
        r"pytest (test_it.py::test_wrong) (--kafka-trouble-seed=1:\w{4})$", report, re.MULTILINE
    )
    assert command is not None, report
    replay_report = run_pytest(tmp_path, *command.groups())
    assert "This event is enough:" in replay_report
    assert "1 failed" in replay_report


@pytest.mark.extended
def test_trouble_option_applies_to_unmarked_tests_and_splits_under_xdist(tmp_path: Path) -> None:
    report = run_pytest(tmp_path, "-v", "-n", "2", "--kafka-trouble=3", "-k", "unmarked")
    assert "PASSED test_it.py::test_unmarked[trouble 1 of 2]" in report
    assert "PASSED test_it.py::test_unmarked[trouble 2 of 2]" in report
    assert "Kafka trouble that occurred: " in report


UNMARKED_TESTS = (
    TESTS[: TESTS.index("@pytest.fixture")]
    + """
@pytest.fixture
def own_kafka():
    with tidings.testing.broker(partitions=1) as kafka:
        yield kafka

def test_own_broker(own_kafka):
    assert len(send(own_kafka)) == 3

def test_unrelated():
    STARTS.append(1)
    assert STARTS == [1]

def test_no_client(fresh_kafka):
    pass
"""
)


@pytest.mark.extended
def test_trouble_option_finds_brokers_of_other_fixtures_and_runs_other_tests_once(tmp_path):
    options = ("--kafka-trouble=3", "--kafka-trouble-only=lost-acknowledgement")
    report = run_pytest(tmp_path, *options, tests=UNMARKED_TESTS)
    assert "FAILED test_it.py::test_own_broker" in report
    assert "1 failed, 2 passed" in report
    assert "1 of 2 tests met no trouble." in report


@pytest.mark.extended
def test_session_that_meets_no_trouble_fails(tmp_path):
    (tmp_path / "test_it.py").write_text(UNMARKED_TESTS)
    command = [sys.executable, "-m", "pytest", "--assert=plain", "--kafka-trouble=3", "-knot own"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert pytest_plugin.NOTHING_TESTED in result.stdout


@pytest.mark.parametrize(
    ("mark", "options", "is_triggered"),
    [({}, [], False), ({"known_bugs": True}, [], True), ({}, ["--kafka-trouble-known-bugs"], True)],
)
def test_known_bugs_are_opt_in(mark, options, is_triggered) -> None:
    parser = Parser(_ispytest=True)
    pytest_plugin.pytest_addoption(parser)
    values = vars(parser.parse(options))
    config = SimpleNamespace(getoption=values.__getitem__)
    marker = pytest.mark.kafka_trouble(**mark).mark
    item = SimpleNamespace(config=config, get_closest_marker=lambda _: marker)
    assert pytest_plugin._runs_of(item) == pytest_plugin.RUNS
    assert pytest_plugin._scope_of(item).triggers_known_bugs == is_triggered
    assert pytest_plugin._limit_options(config) == options


@pytest.mark.extended
def test_invalid_seed_or_marker_argument_is_rejected(tmp_path: Path) -> None:
    assert "--kafka-trouble-seed: 'x' is not a valid seed" in run_pytest(
        tmp_path, "--kafka-trouble-seed=x"
    )
    source = "import pytest\n@pytest.mark.kafka_trouble(times=3)\ndef test_it(): pass\n"
    report = run_pytest(tmp_path, tests=source)
    assert "ERROR: test_it.py::test_it: @pytest.mark.kafka_trouble(runs=N)" in report


def test_guide_example_fails_with_documented_report(tmp_path: Path) -> None:
    blocks = dict(
        re.findall(r"^```(python|text)\n(.*?)^```", GUIDE.read_text(), re.MULTILINE | re.DOTALL)[:2]
    )
    (option,) = re.findall(r"--kafka-trouble-seed=\S+", blocks["text"])
    report = run_pytest(tmp_path, option, tests=blocks["python"], name="test_invoices.py")
    first_line, _, details = blocks["text"].split("\n", 2)
    assert first_line in report
    assert details in report


def test_docs_list_every_trouble_kind() -> None:
    page = (ROOT / "docs" / "reference" / "trouble-kinds.md").read_text()
    cells = re.findall(r"^\| ([a-z ,]+) \|", page, re.MULTILINE)
    assert set(KIND_NAMES) <= set(", ".join(cells).split(", "))
