"""Checks a history of a Kafka-style log for the anomalies of Jepsen's kafka workload.

The entry point is `check` in `kafka`. It parses a `history` (`edn` is Jepsen's format) into
`operations`, and infers each key's `version_order`. `evidence` is the index that all checks share.

- `records` finds lost and duplicate records. `polls` and `sends` check their order, using `steps`.
- `cycles` finds dependency cycles, using the graph algorithms in `components`.
- `lag` measures how far polls were behind.
- `verdict` defines which anomalies make a history invalid.
- `commits` checks committed offsets, which Jepsen does not.
"""
