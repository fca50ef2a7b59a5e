"""Records as Arrow tables, for DuckDB, Polars and pandas.

`batches` turns stored record batches into raw columns, and `contents` turns keys and values into
columns with types, many records at once: `objects` reads JSON, and `registered` decodes by schemas.
`kinds` says which type fits several values, and `shapes` finds it for values in Python.

For an export, `builder` makes the columns. Their types are known only after the last record, so
the records wait in a `spool` until then. `gathering` feeds it from an event loop, and `parquet`
writes a file.
"""
