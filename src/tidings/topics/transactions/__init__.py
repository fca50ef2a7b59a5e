"""The coordination of transactions, for brokers and embedded logs.

Requests of transactional producers go from the handlers to `transaction_coordinator`, which turns
them into operations of the journal. The fold decides (`tidings.core.transactions`), so any broker
can serve any producer. `markers` creates the control batches that end a transaction in each
partition. `timeouts` finds transactions that have been open for too long. `lost_additions` lets
transactions continue after an upgrade.
"""
