"""The commands for operators.

`health`, `top` and `cluster` observe running brokers. `copy`, `verify` and `adopt` work on stored
data, which `store_options` selects. `copy_result` words the end of a copy, and `copy_from_kafka`
has the options and the prompt for a Kafka source. `erase` has running brokers remove deleted
records. `cost` estimates a bill from `prices.toml`.
"""
