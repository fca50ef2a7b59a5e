"""What lets the container image replace Apache Kafka's: its programs, and Kafka's configuration.

- `scripts` installs a script at each path where Kafka's images have a program.
- `entry_point` starts the broker or another command, and `health_check` probes the broker.
- `configuration` translates Kafka's properties and variables to the settings of `tidings serve`.
- `tools` stands in for the tools that health checks, init containers and start scripts run.
- `saved_users` passes the users that a start script creates to the broker.
"""
