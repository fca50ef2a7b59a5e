"""Reads values and text files that people write.

The command line, the environment, TOML files and the library share these readers, so that all
accept the same forms. Each reader raises `InvalidRequest` with a text that names the value and a
correct form.

- `addresses`: HOST:PORT, and lists of them.
- `conditions`: `value.total > 100`.
- `lines`: the lines of a file or pipe, with any line endings.
- `paths`: files, folders and `memory:`.
- `private`: files that other users of the machine must not read.
- `properties`: Java's properties files.
- `quantities`: `64MiB`, `7d`.
- `rows`: CSV, JSON and Parquet files.
- `text`: files with a byte-order mark, or in UTF-16.
- `times`: `2026-01-31T12:00`.
- `type_hints`: `value.total:double`.
- `urls`: names and passwords in URLs.

`visible` is for the way back: it makes text of clients safe for terminals and log lines.
"""
