"""Topics as Iceberg tables.

A topic with `table.enable=true` has a table with each of its committed records, exactly once. The
only shared state of a table is one document (`tidings.core.table_documents`).

- `writer` runs on every broker. It finds such topics, and decides which broker writes when.
- `table` implements commits, and `cleanup` deletes files that no snapshot needs. Neither knows the
  file formats: `format` is the port for them.
- `files` stores files as blobs, `addresses` maps them to URLs, and `committed` reads a topic.
- `worker` implements the port in a child process, so the broker never imports PyIceberg or pyarrow.
- `catalog` serves readers: Iceberg's REST API, and the files with S3's protocol.
- `lag` computes how far a table is behind. `metrics` and `status` report it.
"""
