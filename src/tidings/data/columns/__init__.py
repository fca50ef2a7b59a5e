"""Converts records to typed columns for queries, exports and Iceberg tables.

`batches` turns stored record batches into binary Arrow arrays, and `converter` turns those arrays
into rows. The key and the value each have a `column`, which works in three steps:

1. It decodes records, with `json_records` or with the schemas in `registered`.
2. `inference` derives a type from their `type_counts`, with `widening` for declared types. `types`
   is the type model. A table widens a field later, along the `type_order`.
3. `coercion` fits one value into the type, and notes the fields that do not fit. Regular JSON
   takes a faster bulk path through `arrays`, with the same result. `lost_values` finds the values
   that became null.

Avro and Protobuf skip these steps where their schema declares the type: `registered` builds their
columns directly.

`connect` reads the logical types of Kafka Connect, `units` decodes their values, and `envelopes`
handles its embedded schemas. `export` creates an Arrow table or a Parquet file, and `cells` turns
stored rows back into values, which `conversions` gives their original form and `originals` their
bytes.
"""
