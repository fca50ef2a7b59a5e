"""Setup for every test: deterministic Hypothesis examples and logs, and garbage collection."""

import gc
import logging

import pytest
from hypothesis import settings

settings.register_profile("repeatable", derandomize=True, database=None, deadline=None)
settings.load_profile("repeatable")

# With the default thresholds, scanning the collected tests takes a tenth of a worker's CPU time.
gc.set_threshold(20_000, 10, 50)

# On a busy machine any request may hold the event loop, and the warning would join a captured log.
logging.getLogger("tidings.kafka.state.loop_holds").setLevel(logging.ERROR)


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
