"""Planted bugs in transactions."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.clients.transaction_churn import TRANSACTIONS as RUNS

STATE = "core/state.py"
TRANSACTIONS = "core/transactions.py"
ISOLATION = "core/isolation.py"
GROUPS = "core/groups.py"
COORDINATOR = "topics/transactions/transaction_coordinator.py"

_MUTANTS = [
    Mutant(
        "an append ignores its expected offset",
        "core/fold/appends.py",
        "    if expected != _ANY_OFFSET and",
        "    if False and",
    ),
    Mutant(
        "a shared document is saved without a version check",
        "core/shared_documents.py",
        "            if version != (known.version if known else ABSENT):\n",
        "            if False:\n",
    ),
    Mutant(
        "a commit does not apply the transaction's offsets",
        "core/fold/transactions.py",
        "    for group in groups:\n",
        "    for group in ():\n",
    ),
    Mutant(
        "offsets of an aborted transaction are committed",
        GROUPS,
        "            if is_commit and committed is not None:\n",
        "            if committed is not None:\n",
    ),
    Mutant(
        "offsets of a transaction are committed before it ends",
        STATE,
        "if operation.transaction is not None:\n                    return commit_in",
        "if False:\n                    return commit_in",
    ),
    Mutant(
        "an aborted transaction is not remembered",
        ISOLATION,
        "if first_offset is not None and not is_commit:",
        "if False:",
    ),
    Mutant(
        "the last stable offset passes an open transaction",
        ISOLATION,
        "return min(self.open_since.values(), default=end_offset)",
        "return end_offset",
    ),
    Mutant(
        "a fenced producer can still write",
        TRANSACTIONS,
        "        if known.epoch != claim.epoch:\n",
        "        if False:\n",
    ),
    Mutant(
        "a new producer gets the epoch of its predecessor",
        TRANSACTIONS,
        "        elif claimed == NO_PRODUCER:\n"
        "            known = replace(self._next_epoch(known), former=NO_PRODUCER)\n",
        "        elif claimed == NO_PRODUCER:\n            pass\n",
    ),
    Mutant(
        "a new producer leaves its predecessor's transaction open",
        TRANSACTIONS,
        "            return Refused(Reason.TRANSACTION_OPEN)\n",
        "            known = self._next_epoch(known)\n",
    ),
    Mutant(
        "a commit after a timeout abort is treated as a retry",
        TRANSACTIONS,
        "            if known.status is ended:\n                return None\n            has",
        "            if True:\n                return None\n            has",
    ),
    Mutant(
        "a transaction is committed in its first partition only",
        "core/fold/transactions.py",
        "    for name in partitions:\n",
        "    for name in partitions[:1]:\n",
    ),
    Mutant(
        "a checkpoint forgets aborted transactions",
        "core/checkpoint.py",
        "            Isolation(part.open_since, part.aborted),\n",
        "            Isolation(part.open_since, []),\n",
    ),
    Mutant(
        "a checkpoint forgets the pending offsets of transactions",
        GROUPS,
        "    pending: dict[int, dict[TopicPartition, Committed | None]] = {}\n",
        "    pending: dict[int, dict[TopicPartition, None]] = {}\n",
    ),
    Mutant(
        "the abort of one transaction ends the next one",
        TRANSACTIONS,
        "    if operation.number != ANY_TRANSACTION and not (is_open and operation.number == "
        "known.number):\n",
        "    if False:\n",
    ),
    Mutant(
        "a delayed timeout abort ends a later transaction",
        COORDINATOR,
        "            number=known.number,\n",
        "            number=ANY_TRANSACTION,\n",
    ),
    Mutant(
        "a delayed request of an older client opens a transaction that nobody ends",
        TRANSACTIONS,
        "        if is_exact and claim.number not in (ANY_TRANSACTION, known.number_for(claim)):\n",
        "        if False:\n",
        test="tests/core/test_transactions.py::"
        "test_t7_delayed_operations_do_not_affect_later_transactions",
    ),
    Mutant(
        "a delayed commit of an older client ends the next transaction",
        COORDINATOR,
        "        return await (self._try(end) if raises_epoch else end())\n",
        "        return await self._try(end)\n",
        test="tests/kafka/handlers/test_transaction_races.py::"
        "test_delayed_v1_commit_does_not_end_the_next_transaction",
    ),
    Mutant(
        "a recreated topic requires sequence 0 from every producer",
        "core/fold/appends.py",
        "end_offset == 0 and _FENCED_LEVEL <= self._level < _EXACT_LEVEL\n",
        "end_offset == 0 and _FENCED_LEVEL <= self._level\n",
    ),
    Mutant(
        "a transaction cannot continue in a recreated topic",
        "core/fold/topics.py",
        "    if state.level < EXACT_LEVEL:\n",
        "    if True:\n",
    ),
    Mutant(
        "a marker in a recreated topic resets the producer's sequence",
        "core/fold/transactions.py",
        "        if operation.raises_epoch or state.level < EXACT_LEVEL:\n",
        "        if True:\n",
    ),
    Mutant(
        "a retried batch is stored twice",
        "core/producers.py",
        "            if (batch.base_sequence, batch.last_sequence) == (stamp.base_sequence, "
        "last_sequence):\n                return batch\n",
        "            if (batch.base_sequence, batch.last_sequence) == (stamp.base_sequence, "
        "last_sequence):\n                return None\n",
    ),
    Mutant(
        "a retried commit fails",
        TRANSACTIONS,
        "    return None if known.status is ended else Refused(Reason.NO_TRANSACTION)\n",
        "    return Refused(Reason.NO_TRANSACTION)\n",
        test="tests/core/test_transactions.py::"
        "test_t6_end_transaction_retry_is_idempotent_but_cannot_change_the_outcome",
    ),
]

TRANSACTION_MUTANTS = [mutant._replace(design=RUNS) for mutant in _MUTANTS]
