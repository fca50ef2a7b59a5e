"""Reads the quota from a recorded response. Only `make sweeps` runs an etcd that reports it."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from tidings.ports import Room
from tidings.stores.etcd import EtcdAddress
from tidings.stores.etcd.messages import _number
from tidings.stores.etcd.quota import Quota

STATUS_RESPONSE = bytes.fromhex(
    "0a1908b9e2cdd4c88da9c01e109489d8dcdad5ecaf8701180120021205332e372e331880a001"
    "209489d8dcdad5ecaf8701280430023804488080015a05332e372e30608090a10f6a00"
)
"""From etcd 3.7.3, whose JSON gateway showed dbSize 20480, dbSizeInUse 16384, and the quota."""


def test_quota_comes_from_the_status_response() -> None:
    client = AsyncMock(call=AsyncMock(return_value=STATUS_RESPONSE))
    room = asyncio.run(Quota(client, EtcdAddress(())).room())
    assert room == Room(32_000_000 - 20_480, 32_000_000, is_quota=True)


@pytest.mark.parametrize(
    ("size_mb", "in_use_mb", "free_mb"),
    [
        # etcd 3.4 raised its alarm at these sizes, although 77 MB of its file were free.
        (700, 623, 0),
        # After a compaction, the file has room for the next journal.
        (700, 5, 690),
    ],
)
def test_free_pages_count_only_if_they_outnumber_those_in_use(size_mb, in_use_mb, free_mb) -> None:
    fields = {3: size_mb, 9: in_use_mb, 12: 700}
    status = b"".join(_number(field, mb * 10**6) for field, mb in fields.items())
    client = AsyncMock(call=AsyncMock(return_value=status))
    room = asyncio.run(Quota(client, EtcdAddress(())).room())
    assert room == Room(free_mb * 10**6, 700 * 10**6, is_quota=True)
