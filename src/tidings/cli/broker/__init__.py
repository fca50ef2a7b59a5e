"""The commands that run a broker.

`serve` runs one, and `serve_output` reports its addresses. `console` runs only the web console, for
any Kafka cluster.
"""
