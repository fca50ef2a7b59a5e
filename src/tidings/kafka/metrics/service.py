"""Instruments a broker and serves its metrics."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from ipaddress import ip_address
from typing import TYPE_CHECKING

from tidings.clock import SystemClock
from tidings.engine.log import Log
from tidings.errors import TidingsError, Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.cluster.membership import ClusterMembership
from tidings.kafka.metrics.appends import AppendMetrics
from tidings.kafka.metrics.groups import GroupMetrics
from tidings.kafka.metrics.http import PlainResponse, pages_application
from tidings.kafka.metrics.requests import RequestMetrics
from tidings.kafka.metrics.state import families
from tidings.kafka.metrics.stores import StoreMetrics
from tidings.kafka.security.rights import DESCRIBE_CLUSTER
from tidings.kafka.server.connections import Connections
from tidings.kafka.web.guard import Protection, WebAddress, protection
from tidings.ports import room_of
from tidings.system.loopback import ServerSocket
from tidings.web.lazy_server import serving
from tidings.web.prometheus import CONTENT_TYPE, render
from tidings.web.supervision import supervised

if TYPE_CHECKING:
    from tidings.kafka.cluster.blob_probe import BlobProbe
    from tidings.kafka.cluster.presence import Presence

READY_TIMEOUT_S = 2.0
"""The timeout for the order store in a readiness check."""

SLOW_STORE_S = 5.0
"""An order store that misses that timeout is only slow if it has responded within this time."""

DISK_TIMEOUT_S = 0.5
"""How long a scrape waits for the free disk space, before it reports the previous value."""


class Metrics:
    """A broker's request and store metrics. This object is created before the broker."""

    def __init__(self) -> None:
        self.requests = RequestMetrics(time.perf_counter)
        self.stores = StoreMetrics(time.perf_counter, SystemClock().now_ms)

    @asynccontextmanager
    async def serve(
        self,
        listening: ServerSocket,
        broker: Broker,
        connections: Connections,
        around: ClusterMembership,
    ) -> AsyncIterator[WebAddress]:
        """Serve the metrics until the block ends; yield the address.

        If clients have to authenticate, remote access requires a user who may describe the cluster.
        It also requires HTTPS if the broker has a certificate.
        """
        appends = AppendMetrics(around.peers.node_id)
        groups = GroupMetrics(broker)
        broker.holds.observe = self.requests.observe_hold
        connections.produce_rounds.observe = self.requests.observe_round

        async def metrics() -> PlainResponse:
            # The disk may hang, and a scrape must still report that.
            with suppress(TimeoutError, Unavailable):
                async with asyncio.timeout(DISK_TIMEOUT_S):
                    await room_of(broker.order)
            all_families = [
                *families(broker, connections),
                *await groups.families(),
                *around.families(),
                *self.requests.families(),
                *appends.families(),
                *self.stores.families(),
            ]
            return PlainResponse(200, render(all_families), CONTENT_TYPE)

        async def health() -> PlainResponse:
            return PlainResponse(200, b"ok\n")

        async def serves() -> PlainResponse:
            return serving_status(broker)

        async def ready() -> PlainResponse:
            return await readiness(
                broker, around.blob_probe, may_upload=around.may_upload, presence=around.known
            )

        pages = {"/metrics": metrics, "/healthz": health, "/readyz": ready, "/servingz": serves}
        host, port = listening.getsockname()[:2]
        is_guarded = broker.settings.is_secure and not ip_address(host).is_loopback
        is_operator = partial(broker.authorizer.allows, right=DESCRIBE_CLUSTER)
        guard = protection(broker, host, is_operator) if is_guarded else Protection()
        async with (
            serving(listening, partial(pages_application, pages), **guard._asdict()),
            supervised("the append metrics", partial(_begin, broker.log, appends)),
        ):
            yield WebAddress(host, port, guard.tls is not None)


async def _begin(log: Log, appends: AppendMetrics) -> None:
    """Start counting entries after recovery, so that replayed entries are excluded."""
    await log.wait_until_recovered()
    log.journal.observers.append(appends.observe)


def serving_status(broker: Broker) -> PlainResponse:
    """Return whether the broker has read the journal and accepts clients."""
    if not broker.log.has_recovered:
        return PlainResponse(503, b"reading the journal\n")
    if broker.brokers.is_dropped:
        return PlainResponse(503, b"the other brokers have dropped this one\n")
    return PlainResponse(200, b"ok\n")


async def readiness(
    broker: Broker,
    probe: BlobProbe | None = None,
    *,
    may_upload: bool = True,
    presence: Presence | None = None,
) -> PlainResponse:
    """Return whether the broker has read the journal and can use both stores."""
    if not broker.log.has_recovered:
        return serving_status(broker)
    try:
        async with asyncio.timeout(READY_TIMEOUT_S):
            await broker.log.barrier()
    except TimeoutError:
        # A barrier takes several round trips. The heartbeats show whether the store responds.
        if presence is None or presence.read_age_s > SLOW_STORE_S:
            return PlainResponse(
                503, b"the order store did not respond within %d s\n" % READY_TIMEOUT_S
            )
    except TidingsError as error:
        return PlainResponse(503, f"the order store is not responding: {error}\n".encode())
    if probe is not None and probe.trouble is not None:
        return PlainResponse(503, f"the blob store is unavailable: {probe.trouble}\n".encode())
    if not may_upload:
        return PlainResponse(503, b"the other brokers have not confirmed the blob store yet\n")
    return serving_status(broker)
