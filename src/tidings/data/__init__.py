"""Interprets record contents, which the broker itself treats as opaque bytes.

- `schemas` parses Avro, Protobuf and JSON schemas, checks their compatibility and decodes values.
- `columns` converts records to Arrow tables and Parquet files.
- `sql` runs DuckDB queries on topics.
"""
