"""A small Kafka client for the command line. It works with any broker.

`tidings produce` calls `producer`, which looks up a partition's leader in `cluster` and sends the
request over a `connection`. The stub file `messages.pyi` has the types of requests and responses.

- `consumer` reads topics, `topic_source` reads them for queries, and `admin` manages topics and
  groups. `fetch_order` rotates the partitions of Fetch requests.
- `marked_reader` reads past open transactions.
- `record_lines` converts records to and from JSON, and `kcat_lines` repairs the JSON of kcat.
- `loading` sends many records to a topic.
- `resending` sends dead letters back, and keeps their account.
- `idempotence` lets the producer retry, and keep several batches of a partition in flight.
- `record_filter` selects records by conditions and full-text `search`. `filter_fields` checks the
  types of the fields in those conditions.
- `checked_coordinator` sends requests to group coordinators from inside another broker.
- `share_offsets` reads and sets share group offsets, and `share_status` describes their jobs.
- `queues` finds the job queues.
- `group_reader` is a consumer group member for the REST proxy.
- For the console, `topic_search` searches topics by time, `topics` describes topics in bulk,
  `record_counts` counts their records, and `group_details` describes a group's members and offsets.
- `acls` manages ACLs, `users` manages SCRAM users, `quotas` manages client quotas, and `configs`
  manages topic, broker and group configs.
- `changes` plans the changes that can destroy something.
- `positions` finds the offsets for a time or another position.
- `schemas` decodes records with the cluster's schema registry, and `schema_topic` reads the
  registry's topic.
- `transactions` lists, describes and aborts transactions.
- `erasure` requests an erasure pass from Tidings, and `erasure_remainders` says what it leaves.
- `metrics_client` reads the metrics pages of Tidings brokers, for `brokers` and `overview`.
- `security` holds the TLS and login settings, and `authentication` performs the login.
- `printed_commands` builds the commands that messages advise.
- `errors` translates broker errors. `authorized_operations` queries the user's permissions, and
  `visibility` whether they hide a part of a list.
"""
