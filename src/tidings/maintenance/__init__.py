"""Tools that work on stored data directly.

- `copy` backs up, restores and moves a log.
- `verify` checks a data folder for damage.
"""
