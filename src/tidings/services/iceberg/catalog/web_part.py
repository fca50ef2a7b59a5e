"""Adds the catalog and the table writer to a broker.

Neither is imported until the broker has a table.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from tidings.kafka.broker import Broker
from tidings.kafka.web.guard import WebAddress
from tidings.kafka.web.parts import WebPart

if TYPE_CHECKING:
    from starlette.types import ASGIApp

NAME = "Iceberg catalog"

CHECK_INTERVAL_S = 1.0
"""The interval at which a broker without tables checks for its first table."""

DOCUMENTS = "table"
"""The common prefix of all table-related document names."""


def catalog_part(
    host: str,
    port: int,
    *,
    option: str,
    takes_any_port: bool,
    around: tuple[str, str],
    direct: Mapping[str, str] | None,
) -> WebPart:
    """Return the `WebPart` that serves the catalog on a broker.

    `around` is the prefix and suffix of file addresses. If `direct` is given, readers fetch files
    straight from the store with their own credentials and the client properties in `direct`.
    """

    def application(broker: Broker) -> ASGIApp:
        # The catalog is imported when the first reader connects, so that the broker starts faster.
        from tidings.services.iceberg.catalog.application import catalog_application  # noqa: PLC0415

        return catalog_application(broker, *around, direct=direct)

    return WebPart(
        NAME,
        host,
        port,
        option,
        lambda broker, _listeners: partial(application, broker),
        takes_any_port=takes_any_port,
        beside=partial(_write, around),
        knows_logins=True,
    )


async def _write(url_affixes: tuple[str, str], broker: Broker, address: WebAddress) -> None:
    """Write the tables of a broker until cancelled."""
    host = f"[{address.host}]" if ":" in address.host else address.host
    broker.catalog = f"http{'s' if address.is_encrypted else ''}://{host}:{address.port}"
    await _first_table(broker)
    # The writer is imported only for the first table, so that the broker starts faster.
    from tidings.services.iceberg.files import read_file  # noqa: PLC0415
    from tidings.services.iceberg.metrics import families  # noqa: PLC0415
    from tidings.services.iceberg.worker.client import WorkerProcess  # noqa: PLC0415
    from tidings.services.iceberg.writer import Writer  # noqa: PLC0415

    log, clock = broker.log, broker.clock
    process = WorkerProcess(log, partial(read_file, log, broker.blobs), clock, url_affixes)
    is_preferred = partial(_is_preferred, broker)
    writer = Writer(log, broker.blobs, clock, process, is_preferred, rng=broker.rng)
    metrics = partial(families, log, clock, writer)
    broker.more_metrics.append(metrics)
    try:
        await writer.run()
    finally:
        broker.more_metrics.remove(metrics)


async def _first_table(broker: Broker) -> None:
    """Wait until the broker has a table."""
    await broker.log.wait_until_recovered()
    while True:
        if _has_tables(broker):
            return
        await asyncio.sleep(CHECK_INTERVAL_S)


def _has_tables(broker: Broker) -> bool:
    """Whether there are tables to write, or files of deleted tables to clean up."""
    state = broker.log.state
    return any(broker.log.config_of(topic).table_enable for topic in state.topics.values()) or any(
        name.startswith(DOCUMENTS) for name in state.shared.by_name
    )


def _is_preferred(broker: Broker, topic: str) -> bool:
    return broker.brokers.preferred(f"table/{topic}") == broker.settings.node_id
