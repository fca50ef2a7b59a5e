"""The timeouts of a call while the process is paused. All times are virtual."""

import asyncio

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.errors import Indeterminate
from tidings.stores.etcd import EtcdAddress
from tidings.stores.etcd.client import EtcdClient

TIMEOUT_S = 5.0


class PausedClient(EtcdClient):
    """A client whose timers are late, and whose members need no connection."""

    def __init__(self, lateness_s: float, response_s: float) -> None:
        super().__init__(EtcdAddress.parse("etcd://127.0.0.1:1,127.0.0.1:2"), timeout_s=TIMEOUT_S)
        loop = asyncio.get_running_loop()
        self._has_response = asyncio.Event()
        loop.call_later(response_s, self._has_response.set)
        call_at = loop.call_at
        loop.call_at = lambda due_at, *rest, **named: call_at(due_at + lateness_s, *rest, **named)

    async def _log_in(self, _index: int) -> bool:
        return True

    async def _send_once(self, *_request) -> bytes:
        await self._has_response.wait()
        return b"response"


@pytest.fixture(autouse=True)
def no_channels(monkeypatch) -> None:
    monkeypatch.setattr("tidings.stores.etcd.client.Channels", lambda address, **_: address.members)


@on_virtual_time
async def test_pause_does_not_count_against_a_member() -> None:
    client = PausedClient(lateness_s=0.4, response_s=1.0)
    assert await client.call("method", b"") == b"response"


@pytest.mark.parametrize(("lateness_s", "response_s"), [(0.1, 1.0), (0.4, TIMEOUT_S + 1)])
@on_virtual_time
async def test_silent_member_is_avoided_by_the_deadline_of_the_call(lateness_s, response_s) -> None:
    client = PausedClient(lateness_s, response_s)
    with pytest.raises(Indeterminate, match="did not respond in time"):
        await client.call("method", b"")
    assert client._members.in_order() == [1, 0]
