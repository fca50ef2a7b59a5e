"""Refuses a blob store that ignores ranges, because consumers could not read its records back."""

import asyncio

from tidings.deployment.ownership import WrongBlobStore
from tidings.errors import Unavailable
from tidings.ports import BlobStore, RangeIgnored


async def check_ranges(blobs: BlobStore, name: str, timeout_s: float) -> bool:
    """Read one byte of a larger blob, and return whether the store has served it in time.

    Raises:
        WrongBlobStore: The store has returned more than that range.
    """
    try:
        async with asyncio.timeout(timeout_s):
            return await blobs.get_range(name, 1, 1) is not None
    except RangeIgnored as error:
        raise WrongBlobStore(str(error)) from error
    except Unavailable, TimeoutError:
        return False
