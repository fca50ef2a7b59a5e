"""The settings of `tidings serve`, and the values of all options.

- `resolution` finds a setting in its option, the environment or one of the other `sources`: a file,
  or the configuration of Apache Kafka, which `kafka` translates.
- `serve` lists the settings, with those of `cluster`, `console`, `registry`,
  `rest_proxy`, `security` and `tables`.
- `listeners` parses lists of listeners. `single_listeners` reads settings for one of them, and
  `security_builder` combines those of security.
- `values` has click's types of values, on top of `tidings.inputs`.
- `page` writes docs/settings.md.
"""
