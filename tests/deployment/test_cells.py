"""The one way to change a shared cell."""

import asyncio

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.deployment.cells import LOST_RESPONSES_MAX, SWAPS_MAX, update_cell
from tidings.errors import Indeterminate, Unavailable
from tidings.stores.memory import MemoryOrderStore


class Store(MemoryOrderStore):
    """Swaps take time, and the first ones have scripted outcomes."""

    def __init__(self, *outcomes: str) -> None:
        super().__init__()
        self.outcomes = list(outcomes)

    async def swap_cell(self, name: str, old: bytes | None, new: bytes) -> bool:
        await asyncio.sleep(0.005)
        outcome = self.outcomes.pop(0) if self.outcomes else "answered"
        is_set = outcome in ("answered", "response lost") and await super().swap_cell(
            name, old, new
        )
        if outcome in ("request lost", "response lost"):
            raise Indeterminate("timed out")
        return is_set


def adding(letter: int):
    return lambda cell: bytes(sorted({*(cell or b""), letter}))


@on_virtual_time
async def test_concurrent_changes_all_take_effect() -> None:
    store = Store()
    async with asyncio.TaskGroup() as tasks:
        for letter in range(40):
            tasks.create_task(update_cell(store, "cell", adding(letter)))
    assert await store.read_cell("cell") == bytes(range(40))


@pytest.mark.parametrize("outcome", ["request lost", "response lost", "race lost"])
@on_virtual_time
async def test_failed_swap_is_settled_by_the_next_read(outcome) -> None:
    store = Store(outcome)
    assert await update_cell(store, "cell", adding(7)) == await store.read_cell("cell") == b"\x07"


@pytest.mark.parametrize(
    ("outcome", "count"), [("request lost", LOST_RESPONSES_MAX), ("race lost", SWAPS_MAX)]
)
@on_virtual_time
async def test_attempts_are_bounded(outcome, count) -> None:
    store = Store(*[outcome] * (count + 1))
    with pytest.raises(Unavailable):
        await update_cell(store, "cell", adding(7))
    assert store.outcomes == [outcome]
