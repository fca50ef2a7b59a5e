"""Helpers for tests that search the stores for deleted records."""

import asyncio
import re

from tidings.engine.calls.base import eraser_of
from tidings.engine.log import Log


def mark(label: str, number: int) -> bytes:
    return b"<%s %d>" % (label.encode(), number)


def marks_in(data: bytes, label: str) -> set[int]:
    return set(map(int, re.findall(rb"<%s (\d+)>" % label.encode(), data)))


async def erase(log: Log) -> None:
    """Run exactly one erasure pass."""
    before, eraser = log.state.shared.by_name.get("erasure"), eraser_of(log)
    is_done = asyncio.Event()

    def observe(*_: object) -> None:
        if not is_done.is_set() and log.state.shared.by_name.get("erasure") != before:
            eraser.set_max_lag(-1)
            is_done.set()

    log.journal.observers.append(observe)
    eraser.set_max_lag(0)
    await is_done.wait()
