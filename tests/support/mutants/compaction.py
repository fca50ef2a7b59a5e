"""Planted bugs in compaction."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.clients.compaction_churn import COMPACTION as RUNS

EXTENTS = "core/extents.py"
PARTITION = "core/partition.py"
COMPACTION = "engine/upkeep/compaction.py"
RETENTION = "engine/upkeep/retention.py"

_MUTANTS = [
    Mutant(
        "an extent replaces extents that it was not built from",
        EXTENTS,
        "    if [each.document.name for each in extents[first:after]] != list(former):\n",
        "    if False:\n",
    ),
    Mutant(
        "compaction keeps the records of aborted transactions",
        COMPACTION,
        "        if self._is_aborted(batch):\n            return None\n",
        "",
    ),
    Mutant(
        "an aborted record supersedes a committed one",
        COMPACTION,
        "            if not self._is_aborted(batch):\n                self._format",
        "            if True:\n                self._format",
    ),
    Mutant(
        "on a full disk, an aborted record beyond the key map supersedes a committed one",
        COMPACTION,
        "            if not self._is_aborted(batch):\n                later",
        "            if True:\n                later",
        test="tests/engine/upkeep/test_reclaimer.py::"
        "test_p8_looking_ahead_ignores_aborted_and_young_records",
    ),
    Mutant(
        "an aborted transaction is forgotten before it is compacted",
        PARTITION,
        "        self.isolation.forget(self.compacted_offset)\n",
        "        self.isolation.forget(self.end_offset)\n",
    ),
    Mutant(
        "an aborted transaction is remembered when its marker is gone",
        PARTITION,
        "        self.isolation.forget(self.compacted_offset)\n",
        "",
    ),
    Mutant(
        "compaction continues after another node was faster",
        COMPACTION,
        "        if not report.blob:\n            raise _Superseded\n",
        "",
        test="tests/engine/upkeep/test_compaction.py::test_compaction_stops_after_losing_race_to_another_node",
    ),
    Mutant(
        "compaction uses an incomplete key map",
        COMPACTION,
        "                end = batch.base_offset\n",
        "",
    ),
    Mutant(
        "compaction keeps the oldest record of a key",
        "topics/compaction_keys.py",
        "            note_keys(plain, header.record_count, base_offset, newest)\n",
        "            found: dict[bytes, int] = {}\n"
        "            note_keys(plain, header.record_count, base_offset, found)\n"
        "            newest |= found | newest\n",
    ),
    Mutant(
        "compaction drops its last batch when that becomes empty",
        COMPACTION,
        "            if left is None and batch.last_offset + 1 == end:\n",
        "            if False:\n",
    ),
    Mutant(
        "a checkpoint forgets extents",
        "core/checkpoint.py",
        "            extents=part.extents,\n",
        "",
    ),
    Mutant(
        "the blobs of replaced extents are never deleted",
        "core/fold/garbage.py",
        "    state.let_go_of([each for each in before if each.document.name in gone])\n",
        "",
    ),
    Mutant(
        "the extents of a deleted topic are never deleted",
        "core/fold/topics.py",
        "        state.let_go_of(partition.extents)\n",
        "",
    ),
    Mutant(
        "an extent is deleted while part of it is readable",
        PARTITION,
        "        count = bisect_left(self.extents, self.log_start_offset, key=last_offset_of)\n",
        "        count = len(self.extents)\n",
    ),
    Mutant(
        "a tombstone is removed by its first compaction",
        "topics/compaction_keys.py",
        "horizon_ms is not None and horizon_ms <= expiry.now_ms and not expiry.is_suspended:\n",
        "not expiry.is_suspended:\n",
    ),
    Mutant(
        "a tombstone is removed although an older batch cannot be decoded",
        COMPACTION,
        "        if left.is_opaque:\n",
        "        if False:\n",
        test="tests/engine/upkeep/test_gaps.py::test_p9_tombstone_stays_after_an_undecodable_batch",
    ),
    Mutant(
        "retention moves the log start offset across a gap",
        RETENTION,
        "        while before > start:\n",
        "        if before > start:\n"
        "            return DeleteRecords(name, before, before_bytes, topic.topic_id)\n"
        "        while False:\n",
    ),
    Mutant(
        "retention takes an empty batch for an expired one",
        RETENTION,
        "            if not due.is_recent_gap(last):\n",
        "            if True:\n",
    ),
    Mutant(
        "an extent of a deleted topic replaces records of its successor",
        "core/fold/garbage.py",
        "    is_there = topic is not None and topic.topic_id == operation.topic_id\n",
        "    is_there = topic is not None\n",
        test="tests/core/test_extents.py::test_mismatched_compaction_changes_nothing",
    ),
]

COMPACTION_MUTANTS = [mutant._replace(design=RUNS) for mutant in _MUTANTS]
