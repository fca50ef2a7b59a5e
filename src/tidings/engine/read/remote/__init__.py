"""Reads a store in which each request is slow, and costs money.

`reader` gets batches through the blob cache. `read_ahead` fills `streams` before the next request
arrives, `background_reads` fills them for a request that must not wait, and `horizon` keeps the
streams of a consumer together.
"""
