"""The contents of records, which the broker itself treats as bytes.

- `schemas` parses Avro, Protobuf and JSON schemas, checks their compatibility and decodes values.
- `columns` converts records to Arrow tables and Parquet files.
- `sql` runs DuckDB queries on topics.
"""
