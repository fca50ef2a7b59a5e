"""A schema registry backed by the log, serving the REST API that common serializers use.

`service` reads the topic `_schemas` to its end, `routes` calls the handler of a request, and
`service` appends the records that the handler returns. If another broker appended first, it repeats
all three steps. The registry therefore needs no leader.

- `requests` defines requests, replies and errors; `contexts` rewrites URLs with a context prefix;
  `state` is the registry state that handlers receive.
- Handlers: `queries`, `registration`, `compatibility`, `deletion`, `levels`. `bodies` parses the
  schemas that clients send.
- `application` is the HTTP layer, and `web_part` integrates it into a broker.
- `remote` gives the console access to other clusters' registries.
"""
