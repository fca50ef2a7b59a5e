"""Topics as Iceberg tables.

Each committed record of a topic with `table.enable=true` appears in its table exactly once. A
table's only shared state is one document (`tidings.core.table_documents`).

- `writer` runs on every broker. It finds table-enabled topics and schedules their writes.
- `table` implements commits, and `cleanup` deletes files that no snapshot needs. Both access the
  file formats only through the `format` port.
- `files` stores files as blobs, `addresses` maps them to URLs, and `committed_records` reads a
  topic.
- `worker` implements the port in a child process, so the broker never imports PyIceberg or pyarrow.
- `catalog` serves Iceberg's REST API to readers, and table files over the S3 protocol.
- `lag` computes how far a table is behind. `metrics` and `status` report it.
"""
