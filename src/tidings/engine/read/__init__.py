"""The read path: from an offset to the bytes of its batch. The glossary defines its terms.

`cursor` is the interface for reading many partitions, and the only one for the broker and the
library. Behind it, a `reader` returns the `batches` of one partition, and repeats a read after its
`failures`. `readers` chooses the `local` or the `remote` implementation. Both keep `streams` with
the batches that consumers will fetch next.

`locator` looks batches up in memory, or in the `sections` of `index_pages`. For many partitions,
`shared_searches` load those pages together, and `shared_walks` leave `runs` of index entries.
`joining` lets small adjacent batches be read as one batch, with the loops in `joined_entries`.
`record_bytes` gets the bytes of batches from the `blob_cache`, and verifies the bytes.
`footprint` estimates how much memory cached values use.
"""
