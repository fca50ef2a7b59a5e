"""Creates table files in a child process of the broker.

Converting records in a thread would delay the broker's clients. `process` is the child side,
`client` is the broker side, and `messages` defines their protocol. The child has no persistent
state, so it can be replaced at any time.

- `append` adds records, which `rows` extracts from stored batches and `tidings.data.columns`
  converts. `rebuild` rewrites all rows with new types, and `upkeep` merges and drops files.
- `widening` rewrites a table for the `narrow_fields` that numbers do not fit.
- `readings` records how rows were read. With that, `recovery` and `stored_values` turn them back
  into records.
- `types` maps column types to Iceberg schemas, and `data_files` writes Parquet.
- `snapshots` commits files to `manifests` and `metadata`, which `table_io` holds in memory.
"""
