"""Record batches: the format in which producers send records and consumers receive them.

- `record_batch` reads and writes the header, and stamps offsets and timestamps.
- `walk` validates the records of a batch; `_walk.c` is its compiled version.
- `records` reads and writes single records; `varints` encodes their integers.
- `stamping` joins batches into the records field of a Fetch response.
- `fetched` splits that field into batches.
- `gaps` builds batches that cover offsets without records.
- `record_times` finds records by timestamp.
- `compression` compresses and decompresses, with a size limit.
- `partitioning` chooses the partition of a key, as Kafka's producers do.
"""
