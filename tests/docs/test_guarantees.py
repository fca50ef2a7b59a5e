"""Maps each documented guarantee to the tests that verify it."""

import re

import pytest

from tests import ROOT

TESTS_BY_GUARANTEE = {
    "docs/guarantees.md": {
        "No acknowledged record is lost": [
            "test_no_loss_or_duplicate_after_five_kills",
        ],
        "A record of an idempotent producer is stored once": [
            "test_no_loss_or_duplicate_after_five_kills",
        ],
        "Offsets are dense": [
            "test_p1_base_offset_of_each_batch_is_the_end_offset_before_it",
            "test_p2_entries_cover_start_to_end_without_a_gap",
            "test_quiet_topic_keeps_committed_records_and_forgets_aborted_ones",
        ],
        "A committed offset goes back only on request": [
            "test_commit_fenced_by_an_own_save_is_retried_before_the_next_one",
            "test_no_loss_or_duplicate_after_five_kills",
        ],
        "A read returns the acknowledged bytes or an error": [
            "test_reads_return_the_acknowledged_bytes_or_an_error",
            "test_damaged_batch_without_index_checksum_is_not_served",
        ],
        "If the disk is full": [
            "test_full_disk_refuses_produces_serves_reads_and_recovers",
            "test_broker_started_on_a_full_disk_serves_reads_and_recovers",
            "test_full_disk_rejects_commits_until_space_is_freed",
            "test_idempotent_producer_resumes_when_space_is_freed",
            "test_nearly_full_disk_rejects_records_before_commits_and_allows_deletes",
        ],
        "If the disk fails to sync": [
            "test_q3_failed_sync_stops_the_log_with_the_reason",
            "test_acknowledged_writes_survive_any_crash",
        ],
        "A transaction is committed as a whole": [
            "test_committed_records_and_offsets_appear_together",
        ],
        "A transaction that its producer does not end": [
            "test_timed_out_transaction_is_aborted_and_its_producer_continues",
        ],
        "[Compaction](retention.md#compaction) keeps the latest record of each key": [
            "test_compaction_keeps_the_same_records_as_kafka",
        ],
        "With `group.protocol=consumer`, a partition goes to the next member": [
            "test_m7_partition_moves_only_after_its_owner_has_confirmed_that_it_stopped",
            "test_m7_task_moves_only_after_its_owner_has_closed_it",
        ],
        "A record that a member of a share group accepted": [
            "test_acknowledgements_are_durable_and_other_records_are_redelivered",
        ],
        "A schema id is never given to another schema": [
            "test_i3_id_is_never_reused",
            "test_i4_concurrent_brokers_assign_unique_ids_and_versions",
        ],
        "After a broker has refused a batch of an idempotent producer": [
            "test_r5_second_batch_is_not_stored_after_the_first_was_refused",
            "test_r5_no_order_of_refusals_loses_or_stalls_a_batch",
            "test_kafka_python_can_abort_after_first_batch_expires",
            "test_r5_producer_continues_with_any_sequence_in_a_recreated_topic",
            "test_r5_producer_may_repair_or_drop_an_invalid_first_batch",
        ],
        "A consumer that waits in a fetch": [
            "test_records_beyond_the_limit_arrive_in_later_fetches",
            "test_records_whose_read_outlasts_a_fetch_come_with_the_next_one",
            "test_record_that_arrives_while_many_partitions_are_checked_ends_the_wait",
        ],
        "A record that one broker acknowledged": [
            "test_records_written_on_any_broker_are_readable_on_all",
            "test_cluster_survives_a_killed_broker",
        ],
        "Restarting the brokers one by one": [
            "test_rolling_restart_fails_no_produce_request",
        ],
        "A coordinator that lost its group without noticing": [
            "test_h3_commit_through_a_coordinator_that_lost_the_group_is_refused",
            "test_h3_coordinator_is_fenced_as_soon_as_another_takes_over",
            "test_h3_group_that_has_members_elsewhere_is_not_deleted",
        ],
        "When a coordinator dies": [
            "test_group_continues_with_another_coordinator",
            "test_group_stabilizes_and_commits_only_in_its_newest_generation",
        ],
        "While a store is away": [
            "test_store_outage_rejects_writes_serves_reads_and_recovers",
        ],
        "An outage of the order store": [
            "test_store_outage_does_not_mark_brokers_as_dead",
        ],
        "A broker that was replaced while it stood still": [
            "test_paused_and_replaced_broker_stores_no_duplicate",
            "test_broker_knows_when_others_may_have_dropped_it",
        ],
        "Once a partition has a batch of the newer epoch": [
            "test_old_epoch_is_fenced_after_newer_epoch_writes_to_partition",
        ],
        "Before that, a late batch of the older epoch is stored": [
            "test_old_epoch_is_accepted_until_newer_epoch_writes_to_partition",
        ],
        "Epochs of partitions are independent": [
            "test_epochs_are_tracked_per_partition",
        ],
        "**Protection from the stores.**": [
            "test_node_detects_a_rollback_after_the_store_has_grown_again",
        ],
        "**Independence from clocks.**": [
            "test_blob_doomed_while_its_writer_was_paused_is_stored_again",
        ],
        "**Deletion on Maelstrom's services**": [
            "test_state_stays_bounded_under_continuous_appends",
            "test_blob_of_a_writer_that_died_is_deleted_by_another",
        ],
    },
    "docs/designs.md": {
        "An acknowledged send is stored in the services": [
            "test_world_whose_nodes_crash_is_valid",
            "test_world_with_all_faults_is_valid",
        ],
        "Offsets of a key are dense": [
            "test_append_gives_dense_offsets_in_each_partition",
        ],
        "A send is applied at most once": [
            "test_f2_repeated_submission_is_dropped",
            "test_f2_origin_whose_last_slots_go_down_cannot_be_applied_twice",
            "test_world_with_mostly_indeterminate_appends_is_valid",
        ],
        "A poll has no gap": [
            "test_s1_every_offset_is_found_in_the_section_that_holds_it",
        ],
        "All nodes return the same record for an offset": [
            "test_fold_under_another_hash_seed_stores_the_same_bytes",
            "test_restored_state_folds_like_the_original",
        ],
        "Every node returns every acknowledged record eventually": [
            "test_world_without_gossip_is_valid",
        ],
        "A send that failed with a definite error": [
            "test_error_codes_preserve_definiteness",
            "test_design_error_keeps_its_definiteness",
        ],
        "A committed offset never decreases": [
            "test_f3_committed_offset_does_not_go_back",
        ],
        "`list_committed_offsets` shows every commit that was acknowledged": [
            "test_world_with_partitions_is_valid",
        ],
        "A commit of several keys is atomic": [
            "test_commit_with_an_unknown_partition_commits_nothing",
        ],
        "Committing deletes nothing": [
            "test_prune_drops_entries_below_the_lowest_committed_offset",
            "test_world_with_tiny_bounds_is_valid",
        ],
        "A request gets one reply within 4.5 s": [
            "test_node_each_request_gets_its_reply",
            "test_hung_request_is_answered_before_the_client_timeout",
            "test_reply_expires_at_the_client_timeout",
        ],
        "No input line can crash a node": [
            "test_node_survives_malformed_lines_and_answers_only_requests",
        ],
        "After a send's reply": [
            "test_poll_after_the_reply_to_a_send_returns_the_record",
        ],
        "A node's memory is bounded by uncommitted records": [
            "test_memory_stays_bounded_while_80_000_messages_are_sent_and_committed",
        ],
        "The other designs differ": [
            "test_design_without_latency_is_valid",
            "test_design_with_latency_and_partitions_is_valid",
            "test_design_with_nodes_killed_and_paused_is_valid",
            "test_design_whose_writers_die_before_writing_is_valid",
            "test_call_with_a_lost_response_appends_once",
            "test_local_index_on_several_nodes_skips_what_was_sent_to_another",
        ],
    },
}
"""Test names, keyed by document and by the opening words of the guarantee."""

RULE = re.compile(r"^(?:\d+\. |\| \d+ \| )(.*)$", re.MULTILINE)
"""Matches a numbered guarantee in a list or a table."""


@pytest.mark.parametrize("document", TESTS_BY_GUARANTEE)
def test_every_guarantee_has_exactly_one_entry(document: str) -> None:
    text = (ROOT / document).read_text()
    rules = RULE.findall(text)
    assert len(rules) >= 15
    for rule in rules:
        prefixes = [prefix for prefix in TESTS_BY_GUARANTEE[document] if rule.startswith(prefix)]
        assert len(prefixes) == 1, f"{document}: {rule!r} matches the entries {prefixes}"
    for prefix in TESTS_BY_GUARANTEE[document]:
        matches = re.findall(rf"^(?:\d+\. |\| \d+ \| |- )?{re.escape(prefix)}", text, re.MULTILINE)
        assert len(matches) == 1, (
            f"{document} has {len(matches)} guarantees that start with: {prefix}"
        )


def test_tests_listed_for_guarantees_exist() -> None:
    source = "\n".join(path.read_text() for path in sorted((ROOT / "tests").rglob("test_*.py")))
    defined = set(re.findall(r"^(?:async )?def (test_\w+)\(", source, re.MULTILINE))
    for rules in TESTS_BY_GUARANTEE.values():
        for prefix, tests in rules.items():
            assert tests, prefix
            assert defined.issuperset(tests), f"{prefix}: {set(tests) - defined}"
