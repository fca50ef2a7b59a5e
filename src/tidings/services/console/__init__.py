"""The web console for viewing and managing a Kafka cluster.

`application` handles the browser's requests. It is an ordinary Kafka client (see
`tidings.services.connection_pool`), so it works with any Kafka broker.

- `topics`, `records`, `groups`, `transactions`, `brokers`, `acls`, `users`, `quotas`, `tables` and
  `sql` have the request handlers. `schemas` forwards requests to a schema registry. `configs`
  describes topic and broker configs.
- `changes` asks before a change destroys something. `topic_changes` and `group_changes` parse
  such changes for the planners of `tidings.client.changes`.
- `live` reads new records. `record_views` formats the records that a search selects, and `content`
  renders their keys and values. `schema_decoding` decodes keys and values that have a schema.
- `producer` sends one record, `upload` sends the rows of a file, and `resending` sends or
  discards existing records. `guarding` reads the user's choices for all three.
- `cache` caches slow results. `group_lag` reads a group's lag, and `lag_history` samples it while
  the console is open.
- `responses` has helpers for requests and responses.
- `page` has the static files, with a folder of scripts for each page. `files` serves them.
"""
