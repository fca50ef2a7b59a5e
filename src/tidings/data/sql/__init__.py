"""Runs SQL queries on topics with DuckDB.

`session` runs the `steps` of a query, and `async_session` creates a session off the event loop.
`duckdb_compat` hides the differences between DuckDB versions. `syntax` and `names` quote topics and
fields. `query_tables` registers each topic in a query as one of the `views`, whose `table` converts
records while DuckDB scans it. A table fetches records from a `source` through `reader`, within the
`bounds` of the query's plan. `latest` finds the last record of each key, also in `change_events`.
`floats` keeps arithmetic in double precision. `projection` casts the result's columns, and
`results` writes the rows.

Untrusted queries run in another process: `query_process` starts a `child`, and serves its
`messages`.
"""
