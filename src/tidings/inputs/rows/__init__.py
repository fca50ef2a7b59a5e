"""Reads data files as rows, each of which becomes one JSON document.

`formats` detects the format of a file and opens it with `delimited` (CSV), `json_rows` or
`parquet`. For CSV, `cells` splits lines, `layout` finds the delimiter and the header, `headers`
tells a header from data, and `columns` infers the types. `objects` joins columns to documents.
`model` has the types that all readers share.
"""
