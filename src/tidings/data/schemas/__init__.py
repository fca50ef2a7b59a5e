"""Record schemas and the topic that stores them. The only I/O in this package is running protoc.

- `topic_records` defines the records of the `_schemas` topic, and `catalog` builds the registry
  state from them.
- `guids` derives a schema's GUID from its content.
- `parsed_schema` is the interface that all formats implement, and `formats` dispatches to them.
- The formats are `avro`, `json_schema` and `protobuf`.
- `json_text` parses and serializes schemas within limits, and `json_values` parses records.
- `decoding` turns the bytes of a record into a value, with the schema from `lookup`. It names
  `record_types`, and `renames` the `fields` that later versions rename.
  `serdes` decodes the formats of Kafka's own serializers, and `wire_layouts` compares the versions
  that may have written a record without an id.
- `encoding` turns JSON into bytes. `literals` keeps the digits of that JSON's numbers.

The formats require the `registry` extra.
"""
