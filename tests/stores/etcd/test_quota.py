"""Reads the quota from a recorded response. Only `make sweeps` runs an etcd that reports it."""

import asyncio
from unittest.mock import AsyncMock

from tidings.ports import Room
from tidings.stores.etcd import EtcdAddress
from tidings.stores.etcd.quota import Quota

STATUS_RESPONSE = bytes.fromhex(
    "0a1908b9e2cdd4c88da9c01e109489d8dcdad5ecaf8701180120021205332e372e331880a001"
    "209489d8dcdad5ecaf8701280430023804488080015a05332e372e30608090a10f6a00"
)
"""From etcd 3.7.3, whose JSON gateway showed dbSize 20480, dbSizeInUse 16384, and the quota."""


def test_quota_comes_from_the_status_response() -> None:
    client = AsyncMock(call=AsyncMock(return_value=STATUS_RESPONSE))
    room = asyncio.run(Quota(client, EtcdAddress(())).room())
    assert room == Room(32_000_000 - 16_384, 32_000_000, is_quota=True)
