"""The programs that let the container image replace Apache Kafka's.

- `scripts` installs a script at each path where Kafka's images have a program.
- `entry_point` starts the broker or another command, and `health_check` probes the broker.
- `tools` stands in for the tools that health checks, init containers and start scripts run.

`tidings.kafka_config` reads Kafka's configuration, also outside the image.
"""
