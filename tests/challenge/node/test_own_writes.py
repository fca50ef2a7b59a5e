"""A client reads its own writes when it polls the same node."""

from typing import Any

import msgspec
import pytest

from tests.support.challenge.simulated_cluster import simulate
from tidings.challenge.node.designs.journal import JournalDesign
from tidings.challenge.workbench.settings import Fault


@pytest.mark.guarantee(name="node-own-writes")
def test_poll_after_acknowledged_send_returns_the_record(monkeypatch: pytest.MonkeyPatch) -> None:
    matches = []
    send = JournalDesign.send

    async def send_and_poll(self: JournalDesign, key: str, message: Any) -> int:
        offset = await send(self, key, message)
        polled = await self.poll({key: offset})
        first_offset, data = polled[key][0]
        matches.append((first_offset, msgspec.json.decode(data)) == (offset, message))
        return offset

    monkeypatch.setattr(JournalDesign, "send", send_and_poll)
    verdict, _ = simulate("journal", 1, latency_ms=10, faults=(Fault.PARTITION,), rate=50)
    assert verdict.valid
    assert len(matches) > 100
    assert all(matches)
