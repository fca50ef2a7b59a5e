"""Record batches: the format in which producers send records and consumers receive them.

- `record_batch` reads and writes the header, and stamps offsets and timestamps.
- `walk` parses and validates the records of a batch. All modules that read records use it.
- `columns` encodes and decodes many records, and `records` has them as objects. `headers` encodes
  the names of their headers.
- `arrow_buffers` copies records into Arrow's layout, and `keys` finds the newest one of each key.
- `stamping` joins batches into the records field of a Fetch response.
- `fetched` splits that field into batches.
- `gaps` builds batches that cover offsets without records.
- `slices` builds a batch with only some records of another.
- `record_times` finds records by timestamp.
- `compression` compresses and decompresses, with a size limit.
- `partitioning` chooses the partition of a key, as Kafka's producers do.
"""
