"""`tidings copy --from kafka://…`: copies a Kafka cluster with its offsets, while its clients run.

- `copier` runs the rounds of a copy, and decides when it is complete.
- `source` reads a `snapshot` of the cluster, and its records. `configs` translates its configs.
- `records` copies partitions, in the form that `batches` gives them. `tombstones` proves that
  compaction has hidden no deletion from the copy.
- `metadata` writes and compares topics, groups, ACLs and quotas.
- `destination_log` runs a log on the destination.
- `leftovers` lists what the operator has to bring over.
"""
