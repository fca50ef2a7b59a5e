"""Planted bugs that let old work outlast a failover or a lost connection."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.resend_simulation import RESENDS
from tidings.simulator.rollback_simulation import FAILOVER

PUBLISHER = "engine/write/publisher.py"
ROLLBACK = "tests/engine/test_store_rollback.py::"

HISTORY_MUTANTS = [
    Mutant(
        "an append after unread slots names no anchor",
        PUBLISHER,
        "if anchor is None or entry.before:",
        "if True:",
        FAILOVER,
        ROLLBACK + "test_u6_append_after_unread_slots_is_refused_in_another_history",
    ),
    Mutant(
        "a forwarded submission is published in any history",
        PUBLISHER,
        "if self._journal.has_folded(anchor):",
        "if True:",
        FAILOVER,
        ROLLBACK + "test_u6_peer_publishes_nothing_for_a_node_of_another_history",
    ),
    Mutant(
        "upkeep continues after a jump",
        "engine/parts.py",
        "with suppress(Jumped), self.journal.same_history():",
        "if True:",
        FAILOVER,
        ROLLBACK + "test_j4_jump_interrupts_retention_that_chose_lost_records",
    ),
    Mutant(
        "a checkpoint is named and slots are trimmed in any history",
        "engine/upkeep/trimming.py",
        "swap, below, self._journal.anchor)",
        "swap, below, None)",
        FAILOVER,
        ROLLBACK + "test_late_checkpoint_changes_nothing_after_a_rollback",
    ),
    Mutant(
        "garbage is deleted without a delay",
        "engine/upkeep/delete_delay.py",
        "if now_s - since_s >= delay_s]",
        "]",
        FAILOVER,
    ),
    Mutant(
        "new garbage inherits the saved age of older garbage",
        "engine/upkeep/delete_delay.py",
        "for item in reversed(kind):",
        "for item in kind:",
        test="tests/engine/upkeep/test_delete_delay.py::"
        "test_v6_new_garbage_does_not_inherit_the_saved_age_of_older_garbage",
    ),
    Mutant(
        "the log does not learn that a connection is closed",
        "kafka/server/connection.py",
        "if has_work and not log.is_exclusive:",
        "if False:",
        RESENDS,
        "tests/kafka/server/test_arrival_order.py::"
        "test_b7_waiting_requests_of_a_closed_connection_are_dropped_only_in_a_cluster",
    ),
    Mutant(
        "a large request holds no places while it is validated",
        "engine/write/request_queue.py",
        "        places.release(keys)\n",
        "        places.order_keys.clear()\n",
        RESENDS,
        "tests/kafka/server/test_arrival_order.py::"
        "test_b6_wide_request_takes_all_its_places_on_arrival",
    ),
    Mutant(
        "batches with acks=0 are dropped when their connection is closed",
        "kafka/handlers/produce.py",
        "sender, timeout_s = None, math.inf",
        "timeout_s = math.inf",
        RESENDS,
        test="tests/kafka/server/test_arrival_order.py::"
        "test_b7_wide_request_with_acks_0_outlives_its_timeout_and_its_connection",
    ),
    Mutant(
        "a batch is not bound to its transaction",
        "topics/transactions/transaction_coordinator.py",
        "claim.epoch, claim.joins, number",
        "claim.epoch, claim.joins",
        RESENDS,
    ),
    Mutant(
        "a batch counts as the duplicate of one from an aborted transaction",
        "core/fold/appends.py",
        "if reuses_sequence(state, operation, partition):",
        "if False:",
        RESENDS,
    ),
    Mutant(
        "a batch for a deleted topic counts as a duplicate in its successor",
        "engine/write/uploader.py",
        " or batch.topic_id not in state.topic_ids",
        "",
        RESENDS,
        "tests/engine/write/test_uploader.py::"
        "test_batch_for_a_deleted_topic_is_no_duplicate_in_its_successor",
    ),
    Mutant(
        "a backup needs lost pages whose records are deleted",
        "maintenance/copy/blobs.py",
        "if document in lost and number not in needed:",
        "if False:",
        FAILOVER,
        "tests/maintenance/verify/test_sound_means_copyable.py::"
        "test_purged_stores_are_copied_and_collected",
    ),
]
