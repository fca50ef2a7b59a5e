"""Setup for every test: deterministic Hypothesis examples and logs, and garbage collection."""

import gc
import logging
import os
import shutil
import signal
import sys
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests.support import old_click, skip_summary, tiers
from tests.support.sweeps import IS_SWEEPING, sample
from tidings.system.open_files import OPEN_MAX, allow_open_files

pytest_runtest_protocol = tiers.pytest_runtest_protocol
pytest_runtest_makereport = skip_summary.pytest_runtest_makereport
pytest_terminal_summary = pytest.hookimpl(trylast=True)(skip_summary.pytest_terminal_summary)

old_click.adapt_runner()

settings.register_profile(
    "repeatable",
    derandomize=True,
    database=None,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    max_examples=sample(40, sweep=100),
)
settings.load_profile("repeatable")

# Hypothesis would parse all imported modules, and mix their literals into its examples. Any edit,
# or another selection of tests, would then change the examples. No setting turns that off.
pytest.MonkeyPatch().setattr(providers, "_get_local_constants", providers.Constants)

# Store servers are only killed, which keeps unsynced writes too, so a disk would only add waits.
SHARED_MEMORY = Path("/dev/shm")
if os.access(SHARED_MEMORY, os.W_OK) and shutil.disk_usage(SHARED_MEMORY).free > 4 * 1024**3:
    os.environ.setdefault("TIDINGS_TEST_SERVER_FOLDER", str(SHARED_MEMORY))

# A script's background jobs inherit an ignored SIGINT, but some tests press Ctrl-C.
signal.signal(signal.SIGINT, signal.default_int_handler)

# macOS starts with 256, but some tests open hundreds of connections.
allow_open_files(OPEN_MAX)

# With the default thresholds, scanning the collected tests takes a tenth of a worker's CPU time.
gc.set_threshold(20_000, 10, 50)

# On a busy machine any request may hold the event loop, and the warning would join a captured log.
logging.getLogger("tidings.kafka.state.loop_holds").setLevel(logging.ERROR)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Pause the garbage collector, because collecting tests creates little garbage."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


def pytest_unconfigure():
    """Collect garbage once, which reports leaks. Pytest and Python would repeat it many times."""
    gc.collect()
    gc.freeze()


def pytest_collection_modifyitems(config, items):
    """Leave the tests with the mark `sweep` to `make sweeps`, and start with the longest test."""
    items.sort(key=lambda item: item.path.name != "test_tutorial.py")
    if not IS_SWEEPING:
        config.hook.pytest_deselected(
            items=[item for item in items if item.get_closest_marker("sweep")]
        )
        items[:] = [item for item in items if not item.get_closest_marker("sweep")]


@pytest.fixture(scope="session", autouse=True)
def quick_nested_sessions():
    """Keep unrelated plugins out of the sessions that tests start: they triple the startup time."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTEST_ADDOPTS", "-p no:hypothesispytest -p no:anyio")
        yield


@pytest.fixture
def baselines_suffice(monkeypatch):
    """Let a search without any trouble pass, for tests of what happens before the first fault."""
    from tidings.cli.applications.trouble import session  # noqa: PLC0415 -- slow to import

    conclude = session.conclude
    stand_in = session.TroubleEvent("0000", "none", "")
    monkeypatch.setattr(
        session, "conclude", lambda events, **facts: conclude(events or [stand_in], **facts)
    )


@pytest.fixture(autouse=True)
def new_connection():
    """Keep a test's full Fetch response from deciding where that of the next test begins."""
    if support := sys.modules.get("tests.support.kafka.broker_in_memory"):
        support.PEER.turn.fetch_queue = {}


@pytest.fixture(autouse=True)
def default_garbage_collector():
    """Undo the tuning of an in-process `tidings serve`, whose `gc.freeze` confuses Hypothesis."""
    thresholds = gc.get_threshold()
    yield
    gc.callbacks[:] = [
        callback for callback in gc.callbacks if "tune_garbage" not in repr(callback)
    ]
    gc.set_threshold(*thresholds)
    gc.unfreeze()
