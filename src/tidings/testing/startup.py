"""Starts a test broker, with settings that suit tests."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import reachable_host, read_host
from tidings.inputs.paths import read_place
from tidings.kafka.settings import BrokerSettings
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.patches import explaining_fake_files

if TYPE_CHECKING:
    from tidings.testing.security import SecureBroker, Security

_NODE_ID_MAX = 2**31 - 1

INITIAL_REBALANCE_DELAY_MS = 50
"""Apache Kafka's default is 3000 ms. 10 ms is often too short for kafka-python to get metadata.

The broker waits longer for a kafka-python client that it recognizes by its client id.
"""

TEST_SETTINGS: dict[str, Any] = {
    "retention_ms": -1,
    "compaction_interval_ms": 200,
    "group_session_timeout_min_ms": 1,
    "group_initial_rebalance_delay_ms": INITIAL_REBALANCE_DELAY_MS,
    "group_consumer_heartbeat_interval_ms": 200,
}
"""Tests write old records, use short session timeouts, and wait for assignments and for compaction.

A group's first rebalance waits briefly, because kafka-python joins before it has metadata, assigns
no partitions, and may not check again for minutes.
"""


class Options(NamedTuple):
    """The arguments of `tidings.testing.broker`."""

    data: str | os.PathLike[str] | None
    partitions: int
    auto_create_topics: bool
    port: int
    node_id: int
    host: str
    advertised_host: str | None
    security: Security | str | None


@contextmanager
def started[ThreadT: BrokerThread](
    options: Options, new_thread: Callable[[BrokerSettings, Path | None], ThreadT]
) -> Iterator[tuple[ThreadT, str, SecureBroker | None]]:
    """Run a broker until the block ends; yield the arguments for its `BrokerHandle`."""
    _check_ranges(options.port, options.node_id)
    advertised = None if options.advertised_host is None else read_host(options.advertised_host)
    settings = BrokerSettings(
        node_id=options.node_id,
        host=options.host,
        port=options.port,
        advertised_host=advertised,
        num_partitions=options.partitions,
        auto_create_topics=options.auto_create_topics,
        **TEST_SETTINGS,
        shutdown_patience_s=0,
    )
    reachable = advertised or reachable_host(options.host)
    with ExitStack() as stack:
        secure = None
        if options.security is not None:
            # This module is imported late, because most tests do not need it.
            from tidings.testing.security import SecureBroker  # noqa: PLC0415

            secure = SecureBroker(options.security, reachable)
            stack.callback(secure.close)
            settings = secure.secured(settings)
        thread = new_thread(settings, None if options.data is None else read_place(options.data))
        with explaining_fake_files():
            thread.start()
        stack.callback(thread.stop)
        yield thread, reachable, secure


def _check_ranges(port: int, node_id: int) -> None:
    """Raise InvalidRequest for a port or node id that is out of range."""
    if not 0 <= port < 2**16:
        raise InvalidRequest(f"port={port} is out of range: 0 to 65535, where 0 picks a free port")
    if not 0 <= node_id <= _NODE_ID_MAX:
        raise InvalidRequest(f"node_id={node_id} is out of range: 0 to {_NODE_ID_MAX}")
