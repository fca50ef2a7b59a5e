"""Kafka over plain HTTP, with the routes that Confluent's REST Proxy and Redpanda's have in common.

`application` finds the handler of a request. `producing` writes records and `topics` describes
topics. `reading` and `positions` have the requests to consumer instances. `consumers` keeps these,
and sends their heartbeats between requests.

- `schemas` writes and reads with the schemas of the registry.
- `formats` reads and writes the records in requests and responses: JSON, base64 or Avro.
- `messages` has the other parts of requests and responses, and the errors.
"""
