"""Set-up for every test: repeatable examples, and no frozen objects from earlier tests."""

import gc

import pytest
from hypothesis import settings

settings.register_profile("repeatable", derandomize=True, database=None, deadline=None)
settings.load_profile("repeatable")


@pytest.fixture(autouse=True)
def default_garbage_collector():
    """Undo the tuning of an in-process `tidings serve`, whose `gc.freeze` confuses Hypothesis."""
    thresholds = gc.get_threshold()
    yield
    gc.callbacks[:] = [call for call in gc.callbacks if "tune_garbage" not in repr(call)]
    gc.set_threshold(*thresholds)
    gc.unfreeze()
