"""Planted bugs in erasure passes, and in the recovery of a full disk."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.focused_plans import ERASURE

ERASURE_MUTANTS = [
    Mutant(
        "a purge drops the first live batch of a section",
        "core/rewriting.py",
        "count = bisect_left(entries, start, ",
        "count = bisect_left(entries, start + 1, ",
        ERASURE,
    ),
    Mutant(
        "a purge keeps the deleted batches of a section",
        "core/rewriting.py",
        "entries[min(count, len(entries) - 1) :]",
        "entries[:]",
        ERASURE,
    ),
    Mutant(
        "a purge drops the first live batch of an extent",
        "engine/upkeep/extent_purger.py",
        "covers(min(start, last_offset))",
        "covers(min(start + 1, last_offset))",
        ERASURE,
        "tests/engine/upkeep/test_eraser.py::test_partly_deleted_extent_is_erased_and_keeps_its_kind",
    ),
    Mutant(
        "a purge overlooks bytes without an index entry",
        "engine/upkeep/blob_sizes.py",
        "size_bytes += len(rest)",
        "size_bytes += 0",
        ERASURE,
    ),
    Mutant(
        "a purge on a full disk needs half of a blob to be dead",
        "engine/upkeep/reclaimer.py",
        "Purge(YIELD_MIN if",
        "Purge(1.0 if",
        ERASURE,
    ),
]
