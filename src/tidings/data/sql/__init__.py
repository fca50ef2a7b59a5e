"""SQL on topics, with DuckDB.

`session` runs a query. `duck` hides how the versions of DuckDB differ. For each topic in the query,
`table` makes columns while DuckDB asks for them. It uses `reading`, which reads from a `source`,
within the `bounds` that the query's filters leave. `registered` reads what registered schemas
wrote. `names` has the
names of topics and fields, and `answers` writes the rows. `opening` loads DuckDB in a thread.

Queries of others run in a process of their own: `apart` starts a `child`, and answers its
`messages`.
"""
