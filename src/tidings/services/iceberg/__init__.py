"""Topics as Iceberg tables.

A topic with `table.enable=true` has a table, whose rows are the topic's committed records, each
once. The brokers share little about a table: a document (`tidings.core.table_documents`), which is
the only truth about it.

- `writer` runs on every broker. It notices such topics, and decides when which broker writes.
- `table` has the protocol of commits, and `cleaning` deletes files that no snapshot names. Neither
  knows what a table's files look like: `format` is the port for that.
- `files` stores them as blobs, and `committed` reads the records of a topic.
- `worker` implements the port. It is a child process with PyIceberg and pyarrow, which the broker
  itself never imports.
- `catalog` answers readers: Iceberg's REST interface, and the files as an object store has them.
- `lag` says how far a table is behind; `metrics` and the console, by `status`, tell it to people.
"""
