"""Makes the files of tables, in a child process of the broker.

`process` is the child's side and `client` the broker's; `frames` are what they say. The child is a
process because converting records would hold up clients, even from a thread. It keeps nothing: a
new one can take its place at any time.

- `rows` turns stored batches into columns, and `columns` gives keys and values their types.
- `shapes` has these types, and the rules by which they grow; `types` translates them for Iceberg
  and Arrow.
- `schemas` reads what registered schemas wrote, and `schema_shapes` has the types of these.
- `data_files` writes Parquet, `manifests` lists such files, and `metadata` has snapshots and
  schemas. `table_io` holds the files, and `maker` puts it all together.
"""
