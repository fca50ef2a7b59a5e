"""Planted bugs that surface after an operator's mistake."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.mistake_simulation import MISTAKES

INTEGRITY_MUTANTS = [
    Mutant(
        "blob names ignore the history",
        "core/blob_names.py",
        "identity = _encode((history, entry.publisher, entry.published_ms, submissions))",
        'identity = b""',
        MISTAKES,
    ),
    Mutant(
        "a stale blob of format level 8 is kept after a restore",
        "engine/upkeep/trimming.py",
        "        if history or not self._journal.state.page_format.has_segments:\n",
        "        if True:\n",
        test="tests/engine/upkeep/test_trimming.py::"
        "test_k5_blobs_written_before_restore_are_not_served",
    ),
    Mutant(
        "batches are not compared with their checksums",
        "engine/read/record_bytes.py",
        "crc32c(view[start:end]) == batch.checksum",
        "True",
        MISTAKES,
    ),
    Mutant(
        "batches without a checksum in the index are not verified",
        "engine/read/record_bytes.py",
        "is_intact is None or is_intact(view[start:end])",
        "True",
        MISTAKES,
    ),
    Mutant(
        "a batch loses its checksum when it moves to a segment",
        "core/segments.py",
        "where.size_bytes, where.checksum)",
        "where.size_bytes)",
        MISTAKES,
        test="tests/core/test_blob_names.py::test_batches_keep_their_checksums_in_a_stored_page",
    ),
    Mutant(
        "a cluster that has claimed a blob store accepts an empty one",
        "deployment/ownership.py",
        "    if cell is None or (owner is not None and owner.claim == cell):\n",
        "    if True:\n",
        test="tests/deployment/test_ownership.py::test_empty_blob_store_is_refused_until_adopted",
    ),
    Mutant(
        "a clone of the order store deletes blobs",
        "deployment/ownership.py",
        "    if any(address in owner.order for address in user.order):\n",
        "    if True:\n",
        MISTAKES,
    ),
]
