"""Setup for every test: deterministic Hypothesis examples, and garbage collection settings."""

import gc

import pytest
from hypothesis import settings

settings.register_profile("repeatable", derandomize=True, database=None, deadline=None)
settings.load_profile("repeatable")

# With the default thresholds, scanning the collected tests takes a tenth of a worker's CPU time.
gc.set_threshold(20_000, 10, 50)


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
