"""Keys and values that were written with a registered schema.

`schemas` finds the schema of a record, and `declared` derives column types from it. `cursors` reads
numbers and strings from many records at once, with pyarrow's functions instead of a loop; `avro`
and `protobuf` use it to follow a schema. Records that they cannot read are decoded one at a time.
"""
