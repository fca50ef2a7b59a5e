"""Judges a history of a Kafka-style log, with the anomalies of Jepsen's kafka workload.

`kafka` has `check`. It reads a `history` (`edn` for those of Jepsen) into `operations`, and works
out each key's `version_order`. `evidence` is what the judges share.

- `records` judges lost and duplicate records, `polls` and `sends` their order, by `steps`.
- `cycles` finds operations that precede themselves; `components` has the graph algorithms.
- `lag` measures how late polls were.
- `verdict` says which anomalies make a history invalid.
"""
