"""The Protobuf format. `schema` is its entry point.

- `compiler` runs protoc, and `text` writes .proto files.
- `compatibility` compares schemas, and `order` normalizes their order.
- `reader` decodes messages, `writer` encodes them, and `varints` reads message indexes.
- `scalars` describes the messages that stand for a decimal, date or time.
"""
