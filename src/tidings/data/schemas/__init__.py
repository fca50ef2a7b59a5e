"""Schemas of records, and the topic that stores them. Only protoc does I/O.

- `topic_records` has the records of the topic `_schemas`, and `catalog` the state that follows from
  them.
- `guids` names schemas by their content.
- `parsed` is the interface of all formats, and `formats` finds the format of a schema.
- `avro`: `avro_types` reads schemas, `avro_schema_writer` writes them, `avro_compatibility`
  compares them. `avro_reader` reads values for programs, and `avro_json` for people, who may change
  them.
- `json_text` reads and writes JSON within bounds.
- `json_schema`: `json_loader` reads schemas into `json_parts`. Its readers are `json_classic` for
  early drafts and `json_modern` for later ones; `json_reader` and `java_patterns` have what they
  share. `json_rules` compares them as other
  registries do. `json_containment` proves that every old value fits, with the help of `json_node`,
  `json_limits` and `json_equality`. `json_patterns` matches regular expressions.
- `protobuf`; `proto_compiler` runs protoc, `proto_text` writes .proto files, `proto_built_in` has
  those that need no reference. `proto_compatibility` compares them, `proto_order` makes those the
  same that differ only in their order, `proto_json` and `varints` read messages.
- `decoding` turns the bytes of a record into a value, and `encoding` turns JSON into bytes.

The formats require the `registry` extra.
"""
