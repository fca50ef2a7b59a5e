"""The Avro format. `schema` is its entry point.

- `types` parses schemas, `schema_writer` serializes them, and `compatibility` compares them.
- `reader` decodes values, `writer` encodes them, and `logical` converts logical types.
- `example` builds an example value.
"""
