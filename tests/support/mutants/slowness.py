"""Planted bugs that surface while a store is slow."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.slowness_simulation import SLOWNESS

PRESENCE = "kafka/cluster/presence.py"
HEARTBEAT_TESTS = "tests/kafka/cluster/test_peer_heartbeats.py"
ADMISSION_TESTS = "tests/deployment/test_slow_stores.py"

SLOWNESS_MUTANTS = [
    Mutant(
        "slow store: no heartbeat goes to the peers",
        PRESENCE,
        "self.peer_heartbeats.send(is_late=is_late)",
        "pass",
        SLOWNESS,
    ),
    Mutant(
        "slow store: a broker leads partitions before it may upload",
        "kafka/cluster/standing.py",
        "(is_admitted and not lacks_blobs)",
        "not lacks_blobs",
        SLOWNESS,
    ),
    Mutant(
        "slow store: a submission is left to its own publisher",
        "engine/write/lane.py",
        "if may_forward and self._settings.spreads_submissions:",
        "if False:",
        test="tests/engine/write/test_gossip.py::"
        "test_submission_that_misses_a_slot_is_spread_or_emptied",
    ),
    Mutant(
        "slow store: one abandoned batch withdraws its whole submission",
        "engine/write/contents.py",
        "omitted[position] = Unavailable(ABANDONED)",
        "return []",
        test="tests/engine/write/test_contents.py::"
        "test_abandoned_batch_does_not_cost_the_others_a_slot",
    ),
    Mutant(
        "slow store: a batch overtakes its abandoned predecessor",
        "engine/write/contents.py",
        "omitted[position] = HELD_BACK\n        self._omitted",
        "pass\n        self._omitted",
        test="tests/engine/write/test_contents.py::"
        "test_r5_batches_behind_an_omitted_one_are_held_back",
    ),
    Mutant(
        "slow store: one peer's confirmation counts for all",
        "kafka/cluster/roster.py",
        "        return all(\n",
        "        return any(\n",
        test=f"{HEARTBEAT_TESTS}::test_broker_refuses_records_unless_every_peer_confirms",
    ),
    Mutant(
        "slow store: brokers do not take turns at the cell",
        PRESENCE,
        " or self._gives_way(own)",
        "",
        test=f"{HEARTBEAT_TESTS}::test_brokers_stay_listed_and_take_turns_on_a_slow_store",
    ),
    Mutant(
        "slow store: a newcomer fences members that cannot respond in time",
        "deployment/admission.py",
        " and finding.is_store_slow",
        " and False",
        test=f"{ADMISSION_TESTS}::test_silent_members_are_fenced_only_once_the_store_is_quick",
    ),
    Mutant(
        "slow store: a read grants a lease however long it took",
        "deployment/admission.py",
        "while loop.time() - self._confirmed_at > LEASE_S:",
        "if loop.time() - self._confirmed_at > LEASE_S:",
        test=f"{ADMISSION_TESTS}::test_read_that_outlives_the_lease_allows_no_put_or_deletion",
    ),
    Mutant(
        "slow store: uploads outpace their submissions",
        "engine/write/uploader.py",
        "len(pending) < UPLOADS_MIN or",
        "True or",
        test="tests/engine/write/test_uploader.py::"
        "test_requests_share_uploads_while_the_order_store_is_slow",
    ),
]
