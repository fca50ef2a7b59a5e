"""The read path: from an offset to the bytes of its batch.

`reader` finds batches in memory or in the `sections` of `index_pages`, where `joining` lets small
ones be read as one. `record_bytes` takes their bytes from `fresh_blobs` or the `blob_cache`, which
`read_ahead` fills for consumers that catch up. `background_reads` runs reads for requests that must
not wait for a remote store, and `watch` wakes requests that wait for records.
`cache` keeps other values in memory, and `footprint` estimates how much memory they use.
"""
