"""Tools that work on stored data directly.

- `copy` backs up, restores and moves a log.
- `kafka_copy` copies a Kafka cluster into a new log.
- `verify` checks a data folder or a cluster's stores for damage.
- `cluster` opens a cluster's stores for `copy` and `verify`.
"""
