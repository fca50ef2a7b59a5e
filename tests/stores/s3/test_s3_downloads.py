"""Downloads on a slow link, and requests that get no response."""

import asyncio
from itertools import chain, repeat

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.stores.s3.downloads import Downloads

MB = 1_000_000
PACKET_BYTES = 50_000
TIMEOUT_S = 15.0


class Server:
    """Responds after 0.1 s, and sends all bodies over one link."""

    def __init__(self, bytes_per_s, hangs=()):
        self.bytes_per_s = bytes_per_s
        self.hangs = chain(hangs, repeat(False))
        self.link = asyncio.Lock()
        self.downloads = Downloads(TIMEOUT_S)
        self.request_count = 0
        self.asked_bytes = MB

    async def send(self, *, hangs):
        self.request_count += 1
        await asyncio.sleep(10**6 if hangs or next(self.hangs) else 0.1)
        return Response(self)

    async def get(self, *, hangs=False):
        """Download 1 MB, and return the time of completion."""
        _, data = await self.downloads.get(lambda: self.send(hangs=hangs), self.asked_bytes)
        assert len(data) == MB
        return asyncio.get_running_loop().time()

    async def get_many(self, count):
        async with asyncio.TaskGroup() as tasks:
            downloads = [tasks.create_task(self.get()) for _ in range(count)]
        return [download.result() for download in downloads]


class Response:
    range = (0, MB)

    def __init__(self, server):
        self._server = server

    async def stream(self, _chunk_bytes):
        for _ in range(MB // PACKET_BYTES):
            async with self._server.link:
                await asyncio.sleep(PACKET_BYTES / self._server.bytes_per_s)
            yield bytes(PACKET_BYTES)

    async def bytes_async(self):
        return b"".join([chunk async for chunk in self.stream(0)])


@pytest.mark.parametrize("bytes_per_s", [MB, MB / 40])
@on_virtual_time
async def test_downloads_on_a_slow_link_complete_one_after_another(bytes_per_s):
    server = Server(bytes_per_s)
    ends_s = await server.get_many(40)
    assert min(ends_s) < 3 * MB / bytes_per_s
    assert max(ends_s) < 44 * MB / bytes_per_s
    assert server.request_count == 40


@on_virtual_time
async def test_window_opens_on_a_fast_link():
    assert max(await Server(1000 * MB).get_many(200)) < 1


@pytest.mark.parametrize("hung_count", [1, 3])
@on_virtual_time
async def test_request_without_a_response_is_hedged(hung_count):
    server = Server(100 * MB, [True] * hung_count)
    assert await server.get() < TIMEOUT_S / 2
    assert server.request_count == 1 + hung_count


@on_virtual_time
async def test_hung_downloads_time_out_and_let_others_pass():
    server = Server(100 * MB)

    async def hang():
        with pytest.raises(TimeoutError):
            await server.get(hangs=True)

    async with asyncio.TaskGroup() as tasks:
        for _ in range(40):
            tasks.create_task(hang())
        await asyncio.sleep(0.01)
        assert await server.get() < 5
    assert server.downloads._flying_bytes == 0


@on_virtual_time
async def test_download_times_out_if_its_body_stalls():
    with pytest.raises(TimeoutError):
        await Server(PACKET_BYTES / (TIMEOUT_S + 1)).get()


@on_virtual_time
async def test_ranges_far_beyond_the_ends_of_their_blobs_do_not_close_the_window():
    server = Server(1000 * MB)
    server.asked_bytes = 100 * MB
    assert max(await server.get_many(40)) < 1
