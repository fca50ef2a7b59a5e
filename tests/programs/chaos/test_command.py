"""The garbage collector does not stop a run to scan its history."""

import gc
from types import SimpleNamespace

from tests.programs.chaos.command import VALID, run_in_folder
from tests.programs.chaos.history import Recorder


def test_growing_history_causes_no_full_collection():
    generations = set()

    def note_collection(_phase, info):
        generations.add(info["generation"])

    def run(_folder):
        recorder = Recorder()
        gc.callbacks.append(note_collection)
        try:
            for offset in range(1000):
                recorder.record_event("ok", 0, "poll", [["poll", {"t/0": [[offset, offset]]}]])
        finally:
            gc.callbacks.remove(note_collection)
        return SimpleNamespace(is_valid=True)

    # With few old objects and low thresholds, a short history would cause a full collection.
    gc.freeze()
    gc.collect()
    gc.set_threshold(10, 1, 1)
    assert run_in_folder(None, run) == VALID
    assert generations
    assert 2 not in generations, "generation 2 is a full collection"
