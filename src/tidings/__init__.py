"""A Kafka-compatible log that orders writes by compare-and-swap and writes record data only once.

A request enters through a front end: `kafka` (the broker), `embedded` (the library behind `open`)
or the Maelstrom node in `challenge`. It becomes a call to the `engine`, which folds the journal
with `core` and reaches its `stores` through `ports`. `store_wrappers` wraps any store.

- `cli` has the commands, and `client` is the Kafka client that they use.
- `services` has the console, the schema registry, the REST proxy and Iceberg tables.
- `data` has schemas, columns and SQL. `maintenance` copies and verifies stored data.
- `testing` has tools for testing applications, and `simulator` runs whole clusters from a seed.
- `trouble` finds bugs in applications by injecting faults. `pytest_plugin` offers it and the test
  broker to pytest.
- `topics` has Kafka's rules for topics, `protocol` its wire format, and `deployment` opens the
  stores.
- `inputs` parses what users type, `web` serves HTTP, and `system` has helpers for the process.
- `types`, `errors` and `crc` are used by every layer. `clock` is the system's wall clock.
- `pacing` yields to the event loop during long work, and `compiled` loads the compiled modules.
- `image` has the container image's programs, and `kafka_config` reads Kafka's configuration.
"""

from __future__ import annotations

from tidings import compiled as compiled  # It must come before the modules that it replaces.

TYPE_CHECKING = False  # as typing has it, which need not be imported for it

if TYPE_CHECKING:
    import os
    from contextlib import AbstractAsyncContextManager

    from tidings.embedded import EmbeddedLog

__version__ = "0.8.0"


def open(  # noqa: A001 -- as of gzip and tarfile; nobody imports it by itself
    path_or_url: str | os.PathLike[str],
) -> AbstractAsyncContextManager[EmbeddedLog]:
    """Open a log inside this process: `async with tidings.open("data") as log: …`.

    `path_or_url` is `"memory:"`, or the path or `file:` URL of a data folder. See
    docs/guides/library.md for examples.

    Raises:
        Unavailable: Another process has the folder open, or it cannot be used.
        InvalidRequest: The folder belongs to another program, or the URL is not supported.
        Corrupt: The stored data is damaged, or was written by a later version.
    """
    # A node of the challenge imports tidings, too, and must start fast.
    from tidings.embedded import open_log  # noqa: PLC0415

    return open_log(path_or_url)
