"""The console: a web page that shows a Kafka cluster and changes it.

`application` answers the page's requests. It is an ordinary Kafka client (see
`tidings.services.access`), so it works with any Kafka broker.

- `topics`, `records`, `groups`, `transactions`, `brokers`, `acls`, `users` and `quotas` have the
  handlers for these. `schemas` passes them on to a schema registry. `configs` has what topics and
  brokers share.
- `sql` answers queries on topics.
- `tables` tells of a topic's Iceberg table.
- `record_views` formats the records that a search selects. `producing` appends a record, and
  `upload` the rows of a file.
- `content` turns keys and values into readable text.
- `registered` decodes records by the schemas of the cluster's registry.
- `fresh` caches slow results, and `lag_history` records the lag of groups while the console is
  open.
- `safety` adds security headers, and `answers` has the common parts of responses.
- `page` has the files that the browser loads, and `files` serves them.
"""
