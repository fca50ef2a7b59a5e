"""A small Kafka client for the command line. It works with any broker.

`tidings produce` calls `producer`, which gets the leader of a partition from `cluster` and sends
the request over a `connection`.

- `consumer` reads topics, `topic_source` reads them for queries, and `admin`
  manages topics and groups.
- `record_lines` has records as JSON, and `file_loader` sends the rows of data files.
- `record_filter` selects records by conditions and full-text `search`.
- `checked_coordinator` asks the coordinators of groups from within another broker.
- `share_offsets` has the positions of share groups.
- `group_reader` is a member of a consumer group, for the REST proxy.
- For the console, `topic_search` searches topics by time, `topics` describes many of them,
  `record_counts` counts their records, and `group_details` describes the members and offsets of a
  group.
- `acls` manages ACLs, `users` users with a password, `quotas` quotas, and `configs` the
  configs of topics and brokers.
- `schemas` decodes records by the cluster's schema registry, whose topic `schema_topic` reads.
- `transactions` lists, describes and aborts transactions.
- `metrics_client` reads the metrics pages of our brokers, for `brokers` and `overview`.
- `security` has the settings for TLS and logins, and `authentication` logs in.
- `errors` translates the errors of brokers. `rights` asks what the user may do.
"""
