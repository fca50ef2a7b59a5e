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
        "deployment/decision.py",
        "if claim is Claim.EXPIRED and (",
        "if False and (",
        test="tests/deployment/test_ownership.py::test_empty_blob_store_is_refused_until_adopted",
    ),
    Mutant(
        "a clone of the order store deletes blobs",
        "deployment/deletion_guard.py",
        "is_recorded = self.generation.is_original or",
        "is_recorded = True or",
        MISTAKES,
    ),
    Mutant(
        "a proof needs no blob of the running brokers",
        "deployment/proof.py",
        "response.is_found and await _exists(self._stores.blobs, request.blobs[1])",
        "response.is_found",
        test="tests/deployment/test_admission.py::test_copy_of_the_bucket_is_refused_while_brokers_run",
    ),
    Mutant(
        "a broker takes over from silent ones without waiting for their leases",
        "deployment/admission.py",
        "if finding.proof is Proof.UNANSWERED:",
        "if False:",
        test="tests/deployment/test_takeover.py::test_upload_at_any_moment_is_never_left_behind",
    ),
    Mutant(
        "only a broker's own address shows that its order store is the original",
        "deployment/deletion_guard.py",
        "self.generation.is_original or any(",
        "any(",
        test="tests/deployment/test_deletion_guard.py::test_brokers_that_start_together_under_three_names_all_delete",
    ),
    Mutant(
        "garbage keeps its age after a jump to a checkpoint",
        "engine/upkeep/delete_delay.py",
        "self._since_s.clear()",
        "pass",
        test="tests/engine/upkeep/test_delete_delay.py::test_v6_delay_starts_again_after_a_jump_to_a_checkpoint",
    ),
    Mutant(
        "a paused broker keeps its membership",
        "deployment/admission.py",
        "self._confirmed_at <= LEASE_S",
        "self._confirmed_at < math.inf",
        test="tests/deployment/test_admission.py::test_paused_broker_stores_blobs_only_after_a_new_proof",
    ),
    Mutant(
        "a copied registration counts without moving",
        "deployment/liveness.py",
        "self._has_looked and is_current, True",
        "is_current, True",
        test="tests/deployment/test_admission.py::test_clone_lists_none_of_the_copied_registrations",
    ),
    Mutant(
        "running brokers do not hurry for a starting one",
        "kafka/cluster/presence.py",
        "if self._loop.time() < self._hurry_until:",
        "if False:",
        test="tests/deployment/test_admission.py::test_broker_joins_within_one_and_a_half_seconds",
    ),
    Mutant(
        "a clone at the same address trusts its first look",
        "deployment/admission.py",
        "is_trusted=finding.is_original or finding.is_vacant",
        "is_trusted=True",
        test="tests/deployment/test_deletion_guard.py::test_nobody_deletes_while_a_clone_runs_at_the_same_address",
    ),
]
