"""Appends, puts, trims and deletes as fast as possible, printing each completed operation.

    store_until_killed.py FOLDER

Every printed operation must be durable.
"""

import asyncio
import sys
from pathlib import Path
from random import Random

from tidings.ports import Appended, Trimmed
from tidings.stores.folder import Folder, open_folder
from tidings.types import Slot

WINDOW_SLOTS = 40
"""The number of recent slots and blobs to keep."""


def entry_of(slot: int) -> bytes:
    """Return a slot's entry. Most are small, and a few span many pages."""
    return Random(f"entry {slot}").randbytes(100_000 if slot % 7 == 0 else 200)


def blob_of(slot: int) -> bytes:
    return Random(f"blob {slot}").randbytes(50_000)


def name_of(slot: int) -> str:
    """Return a blob name. Most names are stored in packs."""
    return f"blob/{slot}" if slot % 3 == 0 else f"data/n/{slot}"


def report(*words: object) -> None:
    print(*words, flush=True)  # noqa: T201 - the test reads this output


async def fill(folder: Folder) -> None:
    slot = await find_end(folder)
    while True:
        await folder.blobs.put(name_of(slot), blob_of(slot))
        assert await folder.order.append(Slot(slot), entry_of(slot)) == Appended()
        report("appended", slot)
        slot += 1
        below = slot - WINDOW_SLOTS
        if below > 0 and slot % 10 == 0:
            await folder.order.trim(Slot(below))
            report("trimmed", below)
            for old in range(max(0, below - 10), below):
                await folder.blobs.delete(name_of(old))
                report("deleted", old)


async def find_end(folder: Folder) -> int:
    slot = 0
    while (entries := await folder.order.read(Slot(slot), 64)) != []:
        slot += 1 if isinstance(entries, Trimmed) else len(entries)
    return slot


async def main() -> None:
    async with open_folder(Path(sys.argv[1]), Random(1)) as folder:
        report("open")
        await fill(folder)


if __name__ == "__main__":
    asyncio.run(main())
