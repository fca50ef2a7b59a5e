"""Reads keys and values that were written with a registered schema, or in a named format.

`schemas` finds a record's schema. `avro` and `protobuf` map it once to `parts`, with `well_known`
for Protobuf's scalar messages, and `declared_types` derives column types from those. `bulk` binds
the parts to a column's type: `wire` splits many payloads into arrays, and `casts` converts them.
`groups` finds the records that share a schema, and `serdes` maps the formats that need none.
`versions` compares a subject's schemas, and gives fields their latest names.
"""
