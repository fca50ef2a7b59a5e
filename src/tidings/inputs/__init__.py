"""Parses user-written values and text files.

The command line, the environment, TOML files and the library share these parsers, so they all
accept the same syntax. Each parser raises `InvalidRequest` with a message that quotes the value and
shows a valid form.

- `addresses`: HOST:PORT, and lists of them.
- `binary`: data that must not be cut into lines.
- `conditions`: `value.total > 100`.
- `config_files`: the one reader of configuration files and secrets, with their limits.
- `config_type`: the definition of a Kafka config, and the parser of its values.
- `container_network`: the routing table of a container.
- `deleting_configs`: the topic configs that can delete records, and which value deletes less.
- `line_splitting`: the loops that split many lines, and their keys.
- `lines`: the lines of a file or pipe, with any line endings.
- `numbers`: partition counts and other whole numbers.
- `paths`: files, folders and `memory:`.
- `file_permissions`: files that other users of the machine must not read.
- `float32`: numbers that a schema declares as 32-bit floats.
- `properties`: Java's properties files.
- `quantities`: `64MiB`, `7d`.
- `query_hints`: `/*+ types(value.total:double) */`.
- `queues`: the configs that make a job queue.
- `quotas`: `10MiB/s`.
- `record_formats`: `key:long`.
- `rows`: CSV, JSON and Parquet files.
- `setting_keys`: `log.retention.ms` and `log-retention-ms`.
- `text`: files with a byte-order mark, or in UTF-16.
- `times`: `2026-01-31T12:00`.
- `topic_configs`: the table of topic configs, and the typed config of a topic.
- `type_hints`: `value.total:double`.
- `urls`: credentials in URLs.
- `zones`: the subnets of each zone.

Two modules handle output. `escaping` escapes client-supplied text for terminals and log lines, and
`text_tables` aligns columns.
"""
