"""The read path: from an offset to the bytes of its batch. The glossary defines its terms.

`reader` looks up `batches` in memory, or in the `sections` of `index_pages`. `joining` lets small
adjacent batches be read as one batch. `record_bytes` gets the bytes of batches from the
`blob_cache`, and verifies the bytes.

`streams` hold the batches that consumers will fetch next. `read_ahead` fills a stream before the
next request arrives, and `background_reads` fills a stream for a request that must not wait.
`watch` wakes the requests that wait for records.

`cache` keeps other values in memory, and `footprint` estimates how much memory these values use.
"""
