"""`tidings copy --from kafka://…`: copies a Kafka cluster with its offsets, while its clients run.

- `copier` runs the rounds of a copy, and decides when it ends.
- `source` reads a `snapshot` of the cluster, and its records. `groups` reads its groups, and
  `configs` translates its configs. `visibility` finds out whether ACLs can hide topics.
- `records` copies partitions, in the form that `batches` gives them. `tombstones` proves that
  compaction has hidden no deletion from the copy. `schema_writes` finds the records that
  Redpanda's schema registry ignores.
- `metadata` writes and compares topics, groups, ACLs and quotas.
- `destination_log` appends to the log on the destination, and reads it back.
- `account` says what was copied, what was left out, and what the first start will delete. The
  `accountant` computes it, with the open `transactions` and the other `leftovers`.
"""
