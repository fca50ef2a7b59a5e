"""Measures how much of etcd's quota is left.

A full etcd refuses all writes, also those that trim the journal, until an operator frees space that
the journal still needs. So the engine keeps a reserve, as it does on a disk.

etcd reports its quota in the Status response from version 3.6 on, and before that only as a metric.
"""

import asyncio
import logging
import math
import re
import ssl
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from tidings.errors import Indeterminate, Unavailable
from tidings.ports import AccessDenied, Room
from tidings.stores.etcd.address import EtcdAddress
from tidings.stores.etcd.client import EtcdClient
from tidings.stores.etcd.messages import Fields
from tidings.system.shielding import shielded

logger = logging.getLogger(__name__)

STATUS = "/etcdserverpb.Maintenance/Status"
_SIZE, _SIZE_IN_USE, _QUOTA = 3, 9, 12

FRAGMENTATION_MAX = 2
"""The assumed bound on the size of etcd's file as a multiple of its pages in use, while it grows.

The quota limits the size of the file, which never shrinks. etcd uses free pages again, but a large
value needs adjacent ones, so the file also grows while it has free pages. A journal of entries with
rising sizes makes the file 1.3 times as large as its pages in use.
"""

REFRESH_S = 30.0
"""How often the metric is read. An operator may have raised the quota."""

TIMEOUT_S = 2.0

METRICS_BYTES_MAX = 4 * 1024 * 1024

_METRIC = re.compile(rb"^etcd_server_quota_backend_bytes ([\d.e+]+)$", re.MULTILINE)


class Quota:
    """The quota of one etcd cluster."""

    def __init__(self, client: EtcdClient, address: EtcdAddress) -> None:
        self._client = client
        self._address = address
        self._metric_bytes = 0
        self._refreshing: asyncio.Future[None] | None = None
        self._refresh_s = -math.inf
        self._denied_until_s = -math.inf

    async def room(self) -> Room | None:
        """Return the unused part of the quota, or None if etcd does not tell this client.

        Raises:
            Unavailable: No member responded.
        """
        loop = asyncio.get_running_loop()
        if loop.time() < self._denied_until_s:
            return None
        try:
            status = Fields(await self._client.call(STATUS, b"", may_repeat=True))
        except AccessDenied:
            self._denied_until_s = loop.time() + REFRESH_S
            return None
        except Indeterminate as error:
            raise Unavailable(str(error)) from error
        quota_bytes = status.number(_QUOTA) or await self._quota_from_metrics()
        if not 0 < quota_bytes < 2**63:
            return None
        taken_bytes = min(status.number(_SIZE), FRAGMENTATION_MAX * status.number(_SIZE_IN_USE))
        return Room(max(0, quota_bytes - taken_bytes), quota_bytes, is_quota=True)

    async def _quota_from_metrics(self) -> int:
        """Writes wait for this, so only the first call waits for the metric."""
        loop, previous = asyncio.get_running_loop(), self._refreshing
        if previous is None or (previous.done() and loop.time() >= self._refresh_s):
            self._refresh_s = loop.time() + REFRESH_S
            self._refreshing = loop.run_in_executor(None, self._refresh)
            if previous is None:
                with suppress(TimeoutError):
                    async with asyncio.timeout(TIMEOUT_S):
                        await shielded(self._refreshing)
        return self._metric_bytes

    def _refresh(self) -> None:
        for member in self._address.members:
            try:
                with closing(self._connection(member)) as connection:
                    connection.request("GET", "/metrics")
                    match = _METRIC.search(connection.getresponse().read(METRICS_BYTES_MAX))
                if match:
                    self._metric_bytes = int(float(match[1]))
                    return
            except (OSError, HTTPException, ValueError) as error:
                logger.debug("cannot read the quota of etcd at %s: %s", member, error)

    def _connection(self, member: str) -> HTTPConnection:
        if not self._address.is_encrypted:
            return HTTPConnection(member, timeout=TIMEOUT_S)
        paths = self._address.paths
        context = ssl.create_default_context(cafile=paths.get("ca"))
        if "cert" in paths:
            context.load_cert_chain(paths["cert"], paths["key"])
        return HTTPSConnection(member, timeout=TIMEOUT_S, context=context)
