"""The Kafka broker: serves Kafka's wire protocol from a log.

The modules, from the outermost layer to the innermost. Each imports only those below it:

- `serve` assembles a broker and runs it. `table_retention` delays the deletion of records until
  the table of their topic has them. `declared_topics` creates topics at startup, and `queues`
  creates a queue.
  `retention_defaults` applies the retention that is stored with the data.
- `metrics` serves metrics and health checks.
- `cluster` joins several brokers into a cluster, and `web` hosts the HTTP services.
- `server` accepts connections, splits the stream into requests and sends responses in order.
- `apis` lists the APIs and their versions, and `handlers` has a function for each. The stub
  file `messages.pyi` has the types of their requests and responses.
- `job_counts` counts the jobs of share groups by state.
- `broker` holds the state that all handlers share.
- `groups` coordinates consumer, streams and share groups.
- `configs` has broker and group configs, `security` authenticates and authorizes clients, and
  `state` has sessions and caches.
- `settings` declares every setting, with the help of `declarations` and `connection_limits`.
- `errors` maps exceptions to Kafka's error codes, `partitions` resolves
  topic names and ids, and `known_brokers` lists the brokers that clients are told about.
"""

from tidings.protocol.schema_library import import_without_hypothesis

import_without_hypothesis()
