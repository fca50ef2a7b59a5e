"""Helper programs for the container image.

- `entry_point` starts the broker or another command, and installs the image's wrapper scripts.
- `kafka_tools` stands in for the tools that Kafka's health checks and init containers run.
"""
