"""Decides when runs start, and which of them overlap.

The `scheduler` executes each `experiment`, and the `plan_queue` keeps the runs with trouble in
order. `neighbors` lets runs overlap if their `footprint` shows that they cannot interfere. `ports`
replaces the fixed ports that runs or instances would share.
"""
