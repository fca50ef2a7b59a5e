"""Creates the files of tables, in a child process of the broker.

Converting records in a thread would delay the broker's clients. `process` is the child's side,
`client` the broker's, and `messages` has their messages. The child stores nothing, so a new one can
replace it at any time.

- `appending` adds records, which `rows` extracts from stored batches and `tidings.data.columns`
  converts. `rebuilding` rewrites all rows with other types, and `upkeep` merges and drops files.
- `types` maps column types to Iceberg schemas, and `data_files` writes Parquet.
- `snapshots` commits files to `manifests` and `metadata`, which `table_io` holds in memory.
"""
