"""Work that takes no virtual time is a livelock only once it has stopped making progress."""

import asyncio

import pytest

from tidings.simulator.brokers.process import ProcessLoop
from tidings.testing import loop as virtual_loop
from tidings.testing.loop import LivelockError


def test_livelock_is_reported_only_after_the_last_progress(monkeypatch):
    monkeypatch.setattr(virtual_loop, "STEPS_MAX", 10)
    loop, backlog = ProcessLoop(), list(range(100))

    async def poll_forever():
        while True:
            await asyncio.sleep(0)
            if backlog:
                backlog.pop()
                loop.note_progress()

    with pytest.raises(LivelockError):
        loop.run_until_complete(poll_forever())
    assert backlog == []
    loop.cancel_all()
    loop.close()
