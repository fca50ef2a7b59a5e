"""Planted bugs between a producer's request and a consumer's response."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.delivery_simulation import DELIVERY

CONTENTS = "engine/write/contents.py"
QUEUE = "engine/write/request_queue.py"
REFUSED = "engine/write/refused_batches.py"
BATCH_ORDERS = (
    "tests/engine/write/test_batch_orders.py::test_r5_no_order_of_refusals_loses_or_stalls_a_batch"
)

_MUTANTS = [
    Mutant(
        "a queued batch is stored after an earlier one was refused",
        CONTENTS,
        "refused_batches.hold_back(requests, operations)",
        "[]",
    ),
    Mutant(
        "the parts of a large Produce lose their places",
        "kafka/handlers/produce.py",
        "batches, list, places=places)",
        "batches, list)",
        test="tests/kafka/server/test_arrival_order.py::"
        "test_b6_wide_request_takes_all_its_places_on_arrival",
    ),
    Mutant(
        "a small batch overtakes a large one for the same partition",
        QUEUE,
        "if is_uploaded or not member_keys.isdisjoint(keys):",
        "if is_uploaded:",
    ),
    Mutant(
        "a request that returns to the queue is not counted",
        QUEUE,
        "                self.totals.add(item, is_in_tail=False)\n",
        "",
    ),
    Mutant(
        "a lingering request stays deferred after its places are removed",
        QUEUE,
        "        self._tail.remove(places)\n        if self._has_deferred:",
        "        self._tail.remove(places)\n        if False:",
        test="tests/engine/write/test_request_queue.py::"
        "test_b6_every_batch_leaves_once_and_in_the_order_of_its_partition",
    ),
    Mutant(
        "uploads are submitted in the order in which they finish",
        QUEUE,
        "(blocked and not blocked.isdisjoint(item.order_keys))",
        "(type(item) is Request and not blocked.isdisjoint(item.order_keys))",
    ),
    Mutant(
        "the batches of a producer without idempotence overtake its uploads",
        "engine/write/request.py",
        "None if producer is None else producer.producer_id)",
        "object() if producer is None else producer.producer_id)",
    ),
    Mutant(
        "held-back results are reinserted in the wrong order",
        CONTENTS,
        "for position in sorted(omitted):",
        "for position in sorted(omitted, reverse=True):",
        test="tests/engine/write/test_refused_batches.py::"
        "test_r5_holdback_is_per_producer_epoch_and_partition",
    ),
    Mutant(
        "a refusal on arrival hides an earlier one from a queued batch",
        REFUSED,
        " for old in history.batches if old < batch]",
        " for old in history.batches]",
        test=BATCH_ORDERS,
    ),
    Mutant(
        "a late request of a former connection counts as a resend",
        REFUSED,
        "on_same_connection or earlier",
        "earlier",
        test="tests/engine/write/test_refused_batches.py::"
        "test_r5_delayed_request_on_an_old_connection_is_not_a_retry",
    ),
    Mutant(
        "a producer that has given up on a batch is held back forever",
        REFUSED,
        "max(on_same_connection or earlier, default=None)",
        "min(on_same_connection or earlier, default=None)",
        test=BATCH_ORDERS,
    ),
    Mutant(
        "a known producer gets a sequence error after the broker refused a batch",
        REFUSED,
        "reviewed[position] = HELD_BACK",
        "pass",
        test=BATCH_ORDERS,
    ),
    Mutant(
        "an expired SASL session still produces through a round",
        "kafka/server/authentication.py",
        "return not self._has_ended() and self._inner",
        "return self._inner",
        test="tests/kafka/security/test_login.py::test_expired_session_cannot_produce_on_the_fast_path",
    ),
    Mutant(
        "the Produce codec takes has_producer from the last batch only",
        "kafka/handlers/produce_codec.py",
        "        stamp = claim = None\n",
        "        stamp = claim = None\n        self._has_producer = False\n",
        test="tests/kafka/handlers/test_produce_codec.py::"
        "test_has_producer_is_set_if_any_batch_is_idempotent",
    ),
    Mutant(
        "a fetch session forgets a partition that woke it",
        "kafka/state/fetch_sessions.py",
        "        self._due.update({name: None for name in names if name in self.wanted})\n",
        "",
    ),
    Mutant(
        "a fetch without a session is not woken by new records",
        "kafka/handlers/fetch.py",
        "fetched = await _fetch_again(log, turn, fetched, unread)",
        "pass",
    ),
]

DELIVERY_MUTANTS = [mutant._replace(design=DELIVERY) for mutant in _MUTANTS]
