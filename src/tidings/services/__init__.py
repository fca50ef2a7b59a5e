"""Optional HTTP services that run alongside a broker. The broker never imports them.

- `console` is the web interface of a cluster.
- `registry` is a schema registry that is compatible with Confluent's.
- `rest_proxy` produces and consumes records over HTTP.
- `iceberg` writes topics as Iceberg tables and serves their catalog.

The console and the REST proxy are Kafka clients. `visitors` identifies the sender of a request,
`connection_pool` pools connections per visitor, and `in_process` connects both services to their
own broker.
"""
