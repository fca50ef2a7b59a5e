"""Every scenario that has shaped the pool's rule for opening connections, on virtual time.

The driver is replaced by a model of the server's address. `test_poolers` has real poolers.
"""

import asyncio
import math
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from random import Random

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.errors import Unavailable
from tidings.stores.postgres import servers
from tidings.stores.postgres.address import PostgresAddress
from tidings.stores.postgres.bootstrap import BLOB_TIMEOUT_S, CONNECTIONS_MAX, ORDER_TIMEOUT_S
from tidings.stores.postgres.connections import Connections
from tidings.stores.postgres.pool import Pool

HANDSHAKE_ROUND_TRIPS = 7
POOLER_TIMEOUT_S = 120

REFUSED = "refused"
SILENT = "silent"
"""Handshakes that begin during the outage never complete."""
LOST_AFTER_LOGIN = "lost after login"
"""Handshakes complete, but those connections never get a response."""
PAUSED = "paused"
"""Handshakes complete, and queries wait for the end of the outage."""
REPLACED = "replaced"
"""The first host is a pooler whose server is gone for good. The second one is promoted."""


@dataclass(frozen=True)
class Scenario:
    fault: str | None
    outage_s: float
    round_trip_s: float
    wait_s_max: float
    """From the end of the outage to the first call."""
    sockets_max: int
    """The most that are open at one time until then."""


SCENARIOS = {
    "logins run one at a time": Scenario(None, 0, 0.01, 0.2, 1),
    "a login outlasts its call": Scenario(None, 0, 1.5, 16, 7),
    "a login outlasts all other attempts": Scenario(None, 0, 4, 41, 11),
    "a restart": Scenario(REFUSED, 10, 0.01, 0.5, 1),
    "a silent failover": Scenario(SILENT, 15, 0.01, 2.5, 9),
    "a long silent failover": Scenario(SILENT, 201, 0.01, 2.5, 11),
    "a silent failover to a slow server": Scenario(SILENT, 45, 1.5, 18, 11),
    "a failover just after a login": Scenario(LOST_AFTER_LOGIN, 8, 0.01, 10, 2),
    "a pooler is paused": Scenario(PAUSED, 30, 0.01, 0.2, 2),
    "a pooler is paused for long": Scenario(PAUSED, 400, 0.01, 0.2, 8),
    "a pooler's server is replaced": Scenario(REPLACED, 21, 0.01, 3, 3),
}


class Address:
    def __init__(self, scenario: Scenario) -> None:
        self.scenario = scenario
        self.socket_count = self.sockets_max = self.abandoned_count = 0

    @property
    def remaining_s(self) -> float:
        return self.scenario.outage_s - asyncio.get_running_loop().time()

    async def connect(self, url, **options):
        fault = self.scenario.fault if self.remaining_s > 0 else None
        if self.scenario.fault == REPLACED:
            fault = LOST_AFTER_LOGIN if "first" in url else fault and REFUSED
        connection = Connection(self, fault)
        self.socket_count += 1
        self.sockets_max = max(self.sockets_max, self.socket_count)
        try:
            async with asyncio.timeout(options["timeout"]):
                await asyncio.sleep(HANDSHAKE_ROUND_TRIPS * self.scenario.round_trip_s)
                if fault == SILENT:
                    await asyncio.Event().wait()
        except BaseException:
            connection.terminate()
            raise
        if fault == REFUSED:
            connection.terminate()
            raise ConnectionRefusedError
        return connection


class Connection:
    def __init__(self, address: Address, fault: str | None) -> None:
        self._address, self._fault, self._is_closed = address, fault, False

    async def read_status(self, *_):
        address = self._address
        if self._fault == LOST_AFTER_LOGIN:
            await asyncio.Event().wait()
        if self._fault == PAUSED:
            address.abandoned_count += 1
            await asyncio.sleep(min(address.remaining_s, POOLER_TIMEOUT_S))
            address.abandoned_count -= 1
            if address.remaining_s > 0.001:
                raise ConnectionResetError("query_wait_timeout")
        await asyncio.sleep(3 * address.scenario.round_trip_s)
        return defaultdict(lambda: None, default_transaction_isolation="read committed")

    def get_server_pid(self) -> None:
        return None

    def is_closed(self) -> bool:
        return self._is_closed

    def terminate(self) -> None:
        self._address.socket_count -= not self._is_closed
        self._is_closed = True


@pytest.mark.parametrize("call_timeout_s", [ORDER_TIMEOUT_S, BLOB_TIMEOUT_S])
@pytest.mark.parametrize("name", SCENARIOS)
@on_virtual_time
async def test_pool_connects_soon_with_few_attempts(name, call_timeout_s, monkeypatch):
    address = Address(scenario := SCENARIOS[name])
    monkeypatch.setattr(servers.asyncpg, "connect", address.connect)
    monkeypatch.setattr(servers, "_read_status", Connection.read_status)
    monkeypatch.setattr(servers.Servers, "_set_socket_options", lambda *_: None)
    hosts = "first.invalid,second.invalid" if scenario.fault == REPLACED else "first.invalid"
    primary = servers.Servers(PostgresAddress.parse(f"postgres://user@{hosts}/log"))
    wait_s, sockets_max = math.inf, 0

    async def call(_session) -> None:
        nonlocal wait_s, sockets_max
        if wait_s == math.inf:
            wait_s, sockets_max = -address.remaining_s, address.sockets_max

    async def keep_calling() -> None:
        while wait_s == math.inf and address.remaining_s > -100:
            with suppress(Unavailable):
                await connections.read(call)
            await asyncio.sleep(0.1)

    async with asyncio.TaskGroup() as tasks:
        pool = Pool(primary, Random(1), tasks, count_max=CONNECTIONS_MAX, timeout_s=call_timeout_s)
        connections = Connections(pool, count_max=4, timeout_s=ORDER_TIMEOUT_S)
        for caller in [tasks.create_task(keep_calling()) for _ in range(4)]:
            await caller
        # Attempts that are dead end once a younger one has succeeded, and idle connections expire.
        await asyncio.sleep(16 + 10 * scenario.round_trip_s)
        remaining_count = address.socket_count
        connections.close()
    assert wait_s <= scenario.wait_s_max
    assert sockets_max <= scenario.sockets_max
    assert (address.abandoned_count, remaining_count) == (0, 0)
