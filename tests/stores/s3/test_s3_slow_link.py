"""The timeout of an S3 put adapts to the link speed."""

import asyncio

import obstore
import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.errors import Unavailable
from tidings.stores.s3 import S3BlobStore

SEGMENT = bytes(16 * 1024 * 1024)


@on_virtual_time
async def test_put_timeout_grows_on_slow_link_and_resets_on_fast_link(monkeypatch):
    duration_s = 40

    async def put_async(*_arguments, **_options):
        await asyncio.sleep(duration_s)

    monkeypatch.setattr(obstore, "put_async", put_async)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    store = S3BlobStore("s3://bucket/path?region=us-east-1&endpoint=http://127.0.0.1:1", "journal")
    with pytest.raises(Unavailable, match="within 15 s"):
        await store.put("segment", SEGMENT)
    await store.put("segment", SEGMENT)
    duration_s = 1
    await store.put("segment", SEGMENT)
    duration_s = 40
    with pytest.raises(Unavailable, match="within 15 s"):
        await store.put("segment", SEGMENT)
