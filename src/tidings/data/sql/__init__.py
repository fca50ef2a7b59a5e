"""Runs SQL queries on topics with DuckDB.

`session` runs queries, and `async_session` creates a session off the event loop. `duckdb_compat`
hides the differences between DuckDB versions. Each topic in a query is a `table`, which converts
records while DuckDB scans it. A table fetches records from a `source` through `reader`, within the
`bounds` of the query's filters. `names` quotes topics and fields, and `results` writes the rows.

Untrusted queries run in another process: `query_process` starts a `child`, and serves its
`messages`.
"""
