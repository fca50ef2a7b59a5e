"""Metrics, health and readiness; docs/operations.md has their meaning.

`service` puts counters around a broker and serves them on the pages of `http`, in the format of
`tidings.web.prometheus`.

- `requests`, `stores` and `appends` count while the broker works.
- `state` reads gauges when the page is requested.
- `blob_probe` checks at intervals whether the blob store can be used.
"""
