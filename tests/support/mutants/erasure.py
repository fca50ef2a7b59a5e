"""Planted bugs in erasure passes, and in the recovery of a full disk."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.focused_plans import ERASURE

OVERLAP = "tests/engine/upkeep/test_overlapping_copies.py::"

ERASURE_MUTANTS = [
    Mutant(
        "a copy brings back the batches that were deleted while it was written",
        "engine/upkeep/extent_copy.py",
        "first = bisect_left(self.entries, start, key=last_offset_of)",
        "first = 0",
        ERASURE,
    ),
    Mutant(
        "a pass leaves the purged records of a batch in a page",
        "engine/upkeep/compactor.py",
        "if not entry.base_offset < partition.log_start_offset <= entry.last_offset:",
        "if entry:",
        ERASURE,
    ),
    Mutant(
        "a copy drops the first live record of a partly purged batch",
        "engine/upkeep/extent_copy.py",
        "without_first(data, start - entry.base_offset)",
        "without_first(data, start - entry.base_offset + 1)",
        ERASURE,
    ),
    Mutant(
        "a backup keeps deleted records",
        "maintenance/copy/copier.py",
        "if snapshot.needs_erasure and",
        "if False and",
        ERASURE,
    ),
    Mutant(
        "a pass does not fence the copies of other nodes",
        "engine/upkeep/erasure.py",
        "            await self._submitter.submit([DoomBlobs(others)])\n",
        "            pass\n",
        test=OVERLAP + "test_v9_compaction_that_began_before_a_pass_brings_nothing_back",
    ),
    Mutant(
        "a pass does not wait for the copy of its own node",
        "engine/upkeep/erasure.py",
        "        await self._copier.wait_for_running_copy()\n",
        "",
        test=OVERLAP + "test_v9_pass_waits_for_the_copy_of_its_own_node",
    ),
    Mutant(
        "a copy that has lost a race keeps its blob",
        "engine/write/lane.py",
        "            await self._writer.delete(blob.name)\n            if isinstance(result",
        "            if isinstance(result",
        test=OVERLAP + "test_copy_that_loses_a_race_is_deleted_at_once",
    ),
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
        "engine/upkeep/extent_copy.py",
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
        "engine/upkeep/free_space.py",
        "return YIELD_MIN if",
        "return 1.0 if",
        ERASURE,
    ),
]
