"""SQL on topics, with DuckDB.

`session` runs a query, and `opening` creates one off the event loop. `duck` hides the differences
between DuckDB's versions. Each topic in a query is a `table`, which converts records while DuckDB
scans it. It gets them through `reader` from a `source`, within the `bounds` of the query's
filters. `names` quotes topics and fields, and `results` writes the rows.

Untrusted queries run in another process: `query_process` starts a `child`, and serves its
`messages`.
"""
