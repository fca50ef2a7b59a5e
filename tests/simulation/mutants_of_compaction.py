"""Planted bugs in compaction."""

from planting import Mutant

from tidings.simulator.clients.compaction_churn import COMPACTION as RUNS

EXTENTS = "core/extents.py"
PARTITION = "core/partition.py"
COMPACTION = "engine/upkeep/compaction.py"

_MUTANTS = [
    Mutant(
        "an extent takes the place of others than it was made from",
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
        "a record is dropped for one that was aborted",
        COMPACTION,
        "            if not self._is_aborted(batch):\n                self._format",
        "            if True:\n                self._format",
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
        "who was overtaken goes on with what is newer",
        COMPACTION,
        "        if not result.changed:\n            raise _Overtaken\n",
        "",
    ),
    Mutant(
        "a key is compared with the part of its new records that fits into memory",
        COMPACTION,
        "                return batch.base_offset\n",
        "                return plan.end_offset\n",
    ),
    Mutant(
        "the oldest record of a key stays",
        "topics/compaction_keys.py",
        "            note_keys(plain, header.record_count, base_offset, newest, digest_of)\n",
        "            found: dict[bytes, int] = {}\n"
        "            note_keys(plain, header.record_count, base_offset, found, digest_of)\n"
        "            newest |= found | newest\n",
    ),
    Mutant(
        "the last batch that was compacted goes when nothing of it is left",
        COMPACTION,
        "            if left is None and batch.last_offset + 1 == end:\n",
        "            if False:\n",
    ),
    Mutant(
        "a checkpoint forgets what was compacted",
        "core/checkpoint.py",
        "            extents=part.extents,\n",
        "",
    ),
    Mutant(
        "blobs of former extents are left",
        "core/state.py",
        "        self._let_go_of([each for each in before if each.document.name in gone])\n",
        "",
    ),
    Mutant(
        "the extents of a deleted topic are left",
        "core/state.py",
        "            self._let_go_of(partition.extents)\n",
        "",
    ),
    Mutant(
        "an extent is deleted while a part of it can be read",
        PARTITION,
        "        count = bisect_left(self.extents, self.log_start_offset, key=_last_offset)\n",
        "        count = len(self.extents)\n",
    ),
    Mutant(
        "a record without a value goes when it is compacted for the first time",
        "topics/compaction_keys.py",
        "        if horizon_ms is not None and horizon_ms <= expiry.now_ms:\n",
        "        if True:\n",
    ),
    Mutant(
        "what was compacted of a deleted topic takes the place of records of its successor",
        "core/state.py",
        "        is_there = topic is not None and topic.topic_id == operation.topic_id\n",
        "        is_there = topic is not None\n",
    ),
]

COMPACTION_MUTANTS = [mutant._replace(design=RUNS) for mutant in _MUTANTS]
