"""Record schemas and the topic that stores them. The only I/O in this package is running protoc.

- `topic_records` defines the records of the `_schemas` topic, and `catalog` builds the registry
  state from them.
- `guids` derives a schema's GUID from its content.
- `parsed_schema` is the interface that all formats implement, and `formats` dispatches to them.
- `avro`: `avro_types` parses schemas, `avro_schema_writer` serializes them, and
  `avro_compatibility` compares them. `avro_reader` decodes values, `avro_writer` encodes them, and
  `avro_logical` converts logical types. `avro_example` builds an example value.
- `json_text` parses and serializes schemas within limits, and `json_values` parses records.
- `json_schema`: `json_loader` parses schemas into `json_parts`, using `json_classic` for early
  drafts and `json_modern` for later ones; both share `json_reader` and `java_patterns`.
  `json_rules` compares schemas as other registries do. `json_containment` proves that every old
  value is still valid, using `json_node` and `json_equality`. `json_patterns`
  matches regular expressions.
- `protobuf`: `proto_compiler` runs protoc, and `proto_text` writes .proto files.
  `proto_compatibility` compares
  schemas, `proto_order` normalizes their order, and `varints` reads message indexes.
  `proto_reader` decodes messages, `proto_writer` encodes them, and `proto_scalars` describes those
  that stand for a decimal, date or time.
- `decoding` turns the bytes of a record into a value, with the schema from `lookup`. It names
  `record_types`, and `renames` the `fields` that later versions rename.
  `serdes` decodes the formats of Kafka's own serializers, and `wire_layouts` compares the versions
  that may have written a record without an id.
- `encoding` turns JSON into bytes. `literals` keeps the digits of that JSON's numbers.

The formats require the `registry` extra.
"""
