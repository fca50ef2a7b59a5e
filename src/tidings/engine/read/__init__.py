"""The read path: from an offset to the bytes of its batch. The glossary defines its terms.

`reader` returns `batches`, which `locator` looks up in memory, or in the `sections` of
`index_pages`. `joining` lets small adjacent batches be read as one batch. `record_bytes` gets the
bytes of batches from the `blob_cache`, and verifies the bytes. `direct_reads` does so for a store
that needs no cache.

`streams` hold the batches that consumers will fetch next. The `prefetcher` fills them from a local
store. For a remote store, `read_ahead` fills a stream before the next request arrives,
`background_reads` fills it for a request that must not wait, and `horizon` keeps the streams of a
consumer together. `watch` wakes the requests that wait for records.

`cache` keeps other values in memory, and `footprint` estimates how much memory these values use.
"""
