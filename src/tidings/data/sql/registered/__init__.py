"""Columns of keys and values that registered schemas wrote, many at once.

`cursors` reads numbers and texts out of many values at the same time, with pyarrow's functions
instead of a loop. `avro` and `protobuf` know what comes after what, and `columns` finds the schema.
What these do not understand is decoded one by one, as for an export; see
`tidings.data.columns.contents`.
"""
