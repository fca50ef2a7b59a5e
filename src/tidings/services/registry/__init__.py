"""A schema registry on the log, with the REST API of the common serializers.

`service` reads the topic `_schemas` to its end, `routes` calls the handler of a request, and
`service` appends the records that the handler returns. If another broker appended first, it repeats
all three steps. So the registry needs no leader.

- `requests` has requests, replies and refusals; `contexts` reads URLs that begin with a context;
  `state` is what handlers get.
- The handlers: `queries`, `registration`, `compatibility`, `deletion`, `levels`. `bodies` has the
  schemas that clients send.
- `application` speaks HTTP, and `web_part` is how a broker serves it.
- `remote` has the registries of other clusters, for the console.
"""
