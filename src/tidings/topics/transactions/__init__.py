"""The coordination of transactions, for brokers and embedded logs.

Requests of transactional producers go from the handlers to `transaction_coordinator`, which turns
them into operations of the journal. The fold decides (`tidings.core.transactions`), so any broker
can serve any producer. `markers` creates the control batches that end a transaction in each
partition. `timeouts` finds transactions that have been open for too long.

The life of a transaction:

1. InitProducerId raises the producer's epoch. That fences the former producer, and aborts its open
   transaction.
2. Each batch is bound to the transaction that is open when the batch arrives. Its records get their
   offsets at once, but `tidings.core.isolation` stops `read_committed` consumers at the first open
   transaction. Offsets that the transaction commits stay pending.
3. EndTxn becomes one operation, `EndTransaction`, which places all markers and commits the offsets.
   So no node ever sees half of a commit.
4. If EndTxn never arrives, the preferred broker of the transactional id aborts the transaction.
"""
