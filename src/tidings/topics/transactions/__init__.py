"""The coordination of transactions, for brokers and embedded logs.

Requests of transactional producers go from the handlers to `transaction_coordinator`, which turns
them into operations of the journal. The fold decides (`tidings.core.transactions`), so any broker
can serve any producer. `early_additions` lets older clients go on before
their partitions are written. `markers` makes the control batches that end a transaction in each
partition. `time_outs` finds transactions that are open for too long. `refused_batches` keeps the
first batches of a producer in order.
"""
