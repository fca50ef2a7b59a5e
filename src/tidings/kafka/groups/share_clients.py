"""Recognizes the members of share groups by their client ids, on any broker.

Only a partition's one leader holds its record locks, so share consumers must not be sent to the
brokers of their zone. Their Metadata requests look like all others, but a group is saved before its
members get partitions (H1), so the journal names them.
"""

import asyncio
import math
from contextlib import suppress
from functools import partial

from tidings.core.membership.document import (
    ConsumerMemberDocument,
    ShareGroupDocument,
    decode_group,
    is_packed,
)
from tidings.engine.log import Log
from tidings.errors import Corrupt
from tidings.pacing import Pace, slices
from tidings.topics.workers import Workers

SCAN_INTERVAL_S = 0.5
"""The minimum time between two scans of all groups. A new member retries until it is found."""

DECODED_BYTES_MAX = 16 * 1024
"""Larger documents of groups are decoded on a thread."""


class ShareClients:
    """The client ids of all members of share groups."""

    def __init__(self, log: Log, workers: Workers) -> None:
        self._log = log
        self._workers = workers
        # The version of each group's document at the last scan.
        self._versions: dict[str, int] = {}
        # Only share groups with members.
        self._client_ids: dict[str, frozenset[str]] = {}
        self._scanned_s = -math.inf
        self._scanning = asyncio.Lock()

    async def include(self, client_id: str | None) -> bool:
        """Whether a member of a share group has this client id."""
        loop = asyncio.get_running_loop()
        async with self._scanning:
            if loop.time() >= self._scanned_s + SCAN_INTERVAL_S:
                await self._scan()
                self._scanned_s = loop.time()
        return any((client_id or "") in client_ids for client_ids in self._client_ids.values())

    async def _scan(self) -> None:
        versions: dict[str, int] = {}
        pace = Pace()
        async for names in slices(list(self._log.state.groups)):
            for name in names:
                group = self._log.state.groups.get(name)
                if group is None or not group.document:
                    continue
                versions[name] = group.version
                if group.version != self._versions.get(name):
                    members = await stored_members(group.document, self._workers)
                    self._client_ids[name] = frozenset(member.client_id for member in members)
                    await pace.step()
        self._versions = versions
        self._client_ids = {
            name: client_ids
            for name, client_ids in self._client_ids.items()
            if client_ids and name in versions
        }


async def stored_members(document: bytes, workers: Workers) -> list[ConsumerMemberDocument]:
    """Return the members in the document of a share group; none for any other document."""
    if len(document) > DECODED_BYTES_MAX or (document and is_packed(document)):
        return await workers.run(partial(_members, document))
    return _members(document)


def _members(document: bytes) -> list[ConsumerMemberDocument]:
    # The coordinator reports a damaged group. It must not fail the requests of other clients.
    with suppress(Corrupt):
        group = decode_group(document)
        if isinstance(group, ShareGroupDocument):
            return group.members
    return []
