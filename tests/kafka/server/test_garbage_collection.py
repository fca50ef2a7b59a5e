"""Garbage collection tuning keeps full collections short without leaking cycles."""

import subprocess
import sys

PROGRAM = """
import gc, weakref
from tidings.kafka.server.process import UNFREEZE_EVERY, tune_garbage_collection

class Ring:
    def __init__(self):
        self.itself = self

tune_garbage_collection()
ring = Ring()
reference = weakref.ref(ring)
gc.collect()
assert not any(obj is ring for obj in gc.get_objects()), "the object was not frozen"
del ring
assert reference() is not None
for _ in range(UNFREEZE_EVERY):
    gc.collect()
assert reference() is None, "the cycle was never collected"
"""


def test_frozen_objects_are_eventually_collected() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
