"""A scrub leaves no byte of a trimmed slot in SQLite's files, while other calls go on."""

import asyncio
from random import Random

import pytest

from tests.support.engine.erasure import mark, marks_in
from tests.support.stores.real_loop import open_sqlite_order, run_real
from tidings.ports import Appended
from tidings.stores import threads
from tidings.stores.sqlite import scrubbing


def entry_of(slot):
    return mark("slot", slot) * Random(slot).choice((1, 30, 400, 450, 800, 3000))


def stored(folder):
    return marks_in(b"".join(path.read_bytes() for path in folder.glob("*[!m]")), "slot")


@pytest.mark.parametrize("is_busy", [False, True])
def test_scrub_removes_trimmed_slots_and_keeps_the_rest(tmp_path, monkeypatch, is_busy):
    monkeypatch.setattr(scrubbing, "STEP_BYTES", 50_000)
    monkeypatch.setattr(threads, "BACKGROUND_SHARE", 1)

    async def main():
        async with open_sqlite_order(tmp_path / "journal") as order, asyncio.TaskGroup() as tasks:
            for slot in range(end := 300):
                await order.append(slot, entry_of(slot))
                if slot == 200:
                    await order.trim(below := 200)
                    for number in range(100):
                        await order.swap_cell(f"cell {number}", None, b"value" * 9)
            assert min(stored(tmp_path)) < 200
            scrub = tasks.create_task(order.scrub())
            while is_busy and not scrub.done():
                assert await order.append(end, entry_of(end)) == Appended()
                assert await order.read(end, 1) == [entry_of(end)]
                end += 1
                await order.trim(below := below + 1)
            await scrub
            assert min(stored(tmp_path)) >= 200
            assert await order.read(below, 1000) == list(map(entry_of, range(below, end)))
            await order.trim(end)
            await order.scrub()
            assert not stored(tmp_path)
        async with open_sqlite_order(tmp_path / "journal") as order:
            assert await order.append(end, b"next") == Appended()
            assert await order.read_cell("cell 99") == b"value" * 9

    run_real(main())
