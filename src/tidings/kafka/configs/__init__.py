"""Broker and group configs, by Kafka's names. Topic configs are in `tidings.topics.configs`.

- `broker_configs` lists the broker configs.
- `cluster_configs` stores the broker configs that clients change at run time.
- `broker_loggers` exposes log levels as configs.
- `group_configs` stores the configs of groups.
- `configs_page` generates docs/configs.md.
"""
