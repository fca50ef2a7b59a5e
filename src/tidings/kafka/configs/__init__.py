"""Broker and group configs under their Kafka names. Topic configs are in `inputs.topic_configs`.

- `broker_configs` lists the broker configs.
- `cluster_configs` stores the broker configs that clients change at run time.
- `broker_loggers` exposes log levels as configs.
- `group_configs` lists the configs of groups, and `client_metrics` those of metrics subscriptions.
- `config_documents` stores both.
"""
