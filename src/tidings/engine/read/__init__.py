"""The read path: from an offset to the bytes of its batch.

`reader` finds `batches` in memory or in the `sections` of `index_pages`, where `joining` lets small
ones be read as one. `record_bytes` takes their bytes from the `blob_cache`, and verifies them.
`streams` hold what consumers fetch next. `read_ahead` fills them before a request, and
`background_reads` for a request that must not wait. `watch` wakes requests that wait for records.
`cache` keeps other values in memory, and `footprint` estimates how much memory they use.
"""
