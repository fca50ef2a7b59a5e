"""The commands for operators.

`health`, `top` and `cluster` observe running brokers. `copy`, `verify` and `adopt` work on stored
data, which `store_options` selects. `cost` estimates a bill from `prices.toml`.
"""
