"""Kafka over HTTP, compatible with Confluent's REST Proxy (API v2) and Redpanda's HTTP Proxy.

`application` routes requests to these handlers:

- `topics` describes the cluster, and `producer` writes the records that `produce_body` decodes.
  `record_budget` bounds the records of all such requests.
- `instances` creates and subscribes consumer instances, and `positions` assigns, seeks and commits.
- `records` returns records, from an instance or directly from a partition.

`consumers` holds the instances and sends their heartbeats. `formats` and `schemas` convert keys and
values. `messages` has request bodies, responses and errors.
"""
