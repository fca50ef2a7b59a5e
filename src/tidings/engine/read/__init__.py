"""The read path: from an offset to the bytes of its batch.

`reader` finds batches in memory or in the `sections` of `index_pages`, and `record_bytes` loads
their bytes. From remote stores, `read_ahead` loads them early for sequential readers, and
`background_reads` for requests that must not wait. From local ones, `joining` lets small batches be
read as one, and small fetches leave a `surplus` for the next. `watch` wakes requests that wait for
records.
`cache` and `fresh_blobs` keep bytes in memory, and `footprint` estimates how much memory they use.
"""
