"""Runs SQL queries on topics with DuckDB.

`session` runs the `steps` of a query, and `async_session` creates a session off the event loop.
`duckdb_compat` hides the differences between DuckDB versions. `syntax` and `names` quote topics and
fields. `query_tables` registers each topic in a query as one of the `views`, whose `table` converts
records while DuckDB scans it. A table fetches records from a `source` through `reader`, within the
`bounds` of the query's plan. `latest` finds the last record of each key, also in `change_events`.
`floats` keeps arithmetic in double precision. `projection` casts the result's columns, and
`results` writes the rows. `parameters` binds the values of placeholders. A query fails if one of
its `used_fields` has a value that became null, and `remedies` finds the hints that avoid that.

Untrusted queries run in another process: `query_process` starts a `child`, and serves its
`messages`.

The life of a query:

1. `session` passes the query to DuckDB. `query_tables` registers each topic, with column types that
   it infers from a sample of the records.
2. `bounds` takes the ranges of offsets and times from DuckDB's plan.
3. `reader` fetches the committed batches in these ranges, and `tidings.data.columns.converter`
   converts them to rows. Like every other reader, it gets the schema of a record from
   `tidings.data.schemas.decoding`.
"""
