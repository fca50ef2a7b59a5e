"""The settings of `tidings serve`, and the value types for all options.

- `resolution` resolves a setting from the command line, the environment or the other `sources`:
  a config file, or an Apache Kafka configuration, which `tidings.kafka_config` translates.
- `serve` lists all settings, including those defined in `cluster`, `console`, `registry`,
  `rest_proxy`, `security`, `tables` and `topics`. `ignored_settings` warns of those without effect.
- `http_addresses` and `memory` adapt defaults to a container.
- `listeners` parses listener lists. `listener_overrides` reads per-listener overrides, and
  `security_builder` builds the TLS and SASL settings.
- `values` has the click parameter types, built on `tidings.inputs`.
"""
