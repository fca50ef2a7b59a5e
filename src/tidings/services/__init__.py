"""Optional HTTP services that run beside a broker. The broker never imports them.

- `console` is the web interface of a cluster.
- `registry` is a schema registry that is compatible with Confluent's.
- `rest_proxy` produces and consumes records over HTTP.
- `iceberg` writes topics as Iceberg tables and serves their catalog.

The console and the REST proxy are Kafka clients. `access` pools their connections for each of the
`visitors`, and `in_process` connects them to the broker that hosts them.
"""
