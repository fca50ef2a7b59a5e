"""Stand-ins for the Kafka tools that health checks, init containers and start scripts run.

They honor or refuse each option, property and variable that Kafka's tools read, and print what
those print. `make clients` compares them on the same command lines.

- `acls`, `configs`, `console_consumer`, `console_producer`, `consumer_groups`, `storage` and
  `topics` have one tool each, and `cluster` has the tools of health checks.
- `message_format` serves the consumer, and `group_offsets` and `group_tables` the tool for groups.
- All share `command` for parsing, `connection` for the cluster, and `client_properties`.
"""

from importlib import import_module

import click

TOOL_MODULES = {
    "cub": "cluster",
    "kafka-acls": "acls",
    "kafka-broker-api-versions": "cluster",
    "kafka-cluster": "cluster",
    "kafka-configs": "configs",
    "kafka-console-consumer": "console_consumer",
    "kafka-console-producer": "console_producer",
    "kafka-consumer-groups": "consumer_groups",
    "kafka-storage": "storage",
    "kafka-topics": "topics",
}
"""Maps each tool to its module, which is imported only when the tool runs."""


def load_tool(name: str) -> click.Command:
    """Return the command for one of `TOOL_MODULES`."""
    module = import_module(f"{__name__}.{TOOL_MODULES[name]}")
    command: click.Command = getattr(module, name.replace("-", "_"))
    return command
