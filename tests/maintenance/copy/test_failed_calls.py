"""A failed disk write does not keep its buffer alive."""

import asyncio
import gc
import weakref

import pytest

from tidings.stores.threads import Threads


class Data:
    """Stands in for a large buffer, and supports weak references."""


async def put(threads: Threads, data: Data) -> None:
    def write() -> None:
        raise OSError(f"the disk has no room for {data}")

    await threads.call(write)


def test_failed_call_releases_its_data() -> None:
    async def main() -> None:
        threads, data = Threads("tests"), Data()
        reference = weakref.ref(data)
        with pytest.raises(OSError, match="no room"):
            await put(threads, data)
        del data
        await threads.close()
        assert reference() is None

    # Brokers rarely run the cycle collector, so reference counting must free the data.
    gc.disable()
    try:
        asyncio.run(main())
    finally:
        gc.enable()
