"""Reads a store that answers quickly, and whose files the operating system caches.

`reader` gets batches with `direct_reads`, if the store supports them. The `prefetcher` fills
`streams` with the batches of a consumer's next response.
"""
