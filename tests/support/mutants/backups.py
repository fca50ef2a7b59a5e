"""Planted bugs in `tidings copy` and `tidings verify`."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.clients.compaction_churn import COMPACTION
from tidings.simulator.focused_plans import UPKEEP

BLOBS = "maintenance/copy/blobs.py"
COPIER = "maintenance/copy/copier.py"
RESUMING = "tests/maintenance/copy/test_resuming.py"

BACKUP_MUTANTS = [
    Mutant(
        "a copy omits the extents of compacted topics",
        "core/live_blobs.py",
        "            if extent.last_offset >= start:\n",
        "            if False:\n",
        COMPACTION,
    ),
    Mutant(
        "a copy trusts index entries whose page was rewritten",
        "maintenance/copy/slots.py",
        "            self.state.prune(index_entries_max=0)\n",
        "            pass\n",
        test=f"{RESUMING}::test_copy_includes_pages_rewritten_after_the_checkpoint",
    ),
    Mutant(
        "verify trusts index entries whose page was rewritten",
        "maintenance/verify/index.py",
        "        state.prune(index_entries_max=0)\n",
        "",
        UPKEEP,
    ),
    Mutant(
        "a resumed copy skips the sections of pages that it had copied before",
        BLOBS,
        "        if data is None and self._is_verified.get(name):\n",
        "        if False:\n",
        UPKEEP,
    ),
    Mutant(
        "a resumed copy forgets the blobs that it had stored, but not listed as copied",
        BLOBS,
        "self._planned | self._is_verified if",
        "self._is_verified if",
        test=f"{RESUMING}::test_backup_that_is_killed_anywhere_keeps_no_record_that_is_deleted_later",
    ),
    Mutant(
        "a copy resumes from a source with a different last entry",
        COPIER,
        "            if is_proven and original != await",
        "            if False and original != await",
        test=f"{RESUMING}::test_interrupted_restore_refuses_to_resume_from_older_backup",
    ),
    Mutant(
        "a copy forgets that its first lists may stem from another history",
        COPIER,
        "            await self._claim.update(unverified_lists=self.blobs.list_count)\n",
        "            pass\n",
        test=f"{RESUMING}::test_diverged_trimmed_source_below_level_9_raises_conflict",
    ),
]
