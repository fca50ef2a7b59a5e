"""Tools for testing programs that use Tidings. They work without a test framework.

**A broker in a test.** `broker` is the way in. `pytest_plugin` offers it as fixtures, with the
hooks in `pytest_promises`.

- `startup` starts the broker in its `broker_thread`, and a test controls it with a `broker_handle`.
- `quarantine` keeps out clients of earlier tests, `schema_registry` serves the broker's schemas,
  and `reset_endpoint` empties it over HTTP. `patches` protects the broker from a test's mocks.
- `faults` and `full_disk` let a test inject faults.
- `security` manages users and their client settings. `authority` issues certificates and tokens.
- `real_broker` adds `expect`, `judge`, `supervise` and `history` to the handle, and attaches
  `tidings.trouble` to the thread as its `extension`. No other module imports trouble.

**Tests of stores**: the suites in `contract`.

**Virtual time**: an event loop in `loop`, and its `clock`.
"""

from __future__ import annotations

TYPE_CHECKING = False  # like typing.TYPE_CHECKING, without importing typing

if TYPE_CHECKING:
    import os
    from contextlib import AbstractContextManager

    from tidings.testing.real_broker import RunningBroker
    from tidings.testing.security import Security


def broker(
    *,
    data: str | os.PathLike[str] | None = None,
    partitions: int = 1,
    auto_create_topics: bool = True,
    port: int = 0,
    node_id: int = 1,
    host: str = "127.0.0.1",
    advertised_host: str | None = None,
    security: Security | str | None = None,
) -> AbstractContextManager[RunningBroker]:
    """Run a real Kafka-compatible broker in this process until the block ends.

    It has its own thread and event loop, so several can run side by side. It stores its data in
    memory, or in the folder `data`, and never deletes records by age.

    Args:
        data: A data folder, as for `tidings serve`. A reset deletes its records.
        partitions: The partition count of topics that are created without one.
        auto_create_topics: Whether a topic is created when a client requests it.
        port: The port to listen on; 0 picks a free one.
        node_id: The broker's id, as clients see it.
        host: The address to listen on. With `"0.0.0.0"`, containers can connect as well.
        advertised_host: The name by which clients reach the broker, if that is not `host`.
        security: `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`, or a `tidings.testing.security.Security`
            that also names the users. `RunningBroker.client` returns client settings.

    Raises:
        Unavailable: The data folder is unusable, or open in another process.
        InvalidRequest: The address cannot be bound, a value is out of range, `security` needs
            a library that is not installed, or the test has replaced threads or sockets.
    """
    # Importing another part of this package must not load the broker.
    from tidings.testing.patches import prepare_process  # noqa: PLC0415

    prepare_process()
    from tidings.testing.real_broker import running_broker  # noqa: PLC0415
    from tidings.testing.startup import Options  # noqa: PLC0415

    options = Options(
        data=data,
        partitions=partitions,
        auto_create_topics=auto_create_topics,
        port=port,
        node_id=node_id,
        host=host,
        advertised_host=advertised_host,
        security=security,
    )
    return running_broker(options)
