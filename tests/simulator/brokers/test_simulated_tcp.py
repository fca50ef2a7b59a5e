"""Simulated connections fail like TCP connections, and processes pause as a whole."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, cast

import pytest

from tidings.simulator.brokers.process import SimulatedProcess, new_process_loop
from tidings.simulator.brokers.tcp import GIVE_UP_S, TcpNetwork
from tidings.simulator.cluster_plan import ClusterPlan
from tidings.simulator.faults.tcp_fault_model import TcpFaultModel
from tidings.simulator.trace import Trace

PORT = 9092
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class TwoHosts:
    """Two simulated processes: a client on host a, and a server on host b."""

    def __init__(self, **chances: float) -> None:
        self.loop = new_process_loop()
        plan = ClusterPlan(design="cluster", seed=1, latency="uniform", latency_s=0.01)
        plan.chances = {name.replace("_", "-"): chance for name, chance in chances.items()}
        trace = Trace(is_kept=False)
        self.network = TcpNetwork(self.loop, TcpFaultModel(plan, trace), trace)
        self.a, self.b = SimulatedProcess("a"), SimulatedProcess("b")
        self.accepted: list[Streams] = []
        # Keep references, because the streams are never closed.
        self._connected: list[Streams] = []

    def run(self, scenario: Callable[[TwoHosts], Awaitable[None]]) -> None:
        try:
            self.loop.run_until_complete(self._run(scenario))
        finally:
            self.loop.cancel_all()
            self.loop.close()

    async def _run(self, scenario: Callable[[TwoHosts], Awaitable[None]]) -> None:
        async with asyncio.TaskGroup() as tasks:
            await tasks.create_task(self._listen(), context=self.b.context)
            await tasks.create_task(cast("Any", scenario(self)), context=self.a.context)

    async def _listen(self) -> None:
        listening = cast("Any", self.network.listen("b", PORT))
        await asyncio.start_server(lambda *streams: self.accepted.append(streams), sock=listening)

    async def connect(self) -> tuple[Streams, Streams]:
        """Connect a to b, and return the streams of both ends."""
        streams = await asyncio.open_connection("b", PORT)
        self._connected.append(streams)
        await asyncio.sleep(0.1)
        return streams, self.accepted[-1]


def test_bytes_arrive_in_order_despite_segment_faults() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (_, writer), (reader, _) = await hosts.connect()
        sent = b"".join(number.to_bytes(4, "big") for number in range(300))
        for position in range(0, len(sent), 10):
            writer.write(sent[position : position + 10])
        assert await reader.readexactly(len(sent)) == sent

    TwoHosts(message_lost=0.3, message_slow=0.3).run(scenario)


def test_network_delivers_pending_bytes_after_partition_heals() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (_, writer), (reader, _) = await hosts.connect()
        hosts.network.cut["a", "b"] = None
        writer.write(b"late")
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(GIVE_UP_S / 2):
                await reader.readexactly(4)
        hosts.network.cut.clear()
        hosts.network.repair()
        assert await reader.readexactly(4) == b"late"

    TwoHosts().run(scenario)


def test_only_writer_times_out_during_lasting_network_partition() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (a_reader, writer), (b_reader, _) = await hosts.connect()
        hosts.network.cut["a", "b"] = None
        writer.write(b"never")
        with pytest.raises(TimeoutError):
            await a_reader.read(1)
        assert not b_reader.at_eof()
        assert b_reader.exception() is None

    TwoHosts().run(scenario)


def test_process_exit_resets_its_connections() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (a_reader, _), _ = await hosts.connect()
        hosts.b.is_over = True
        hosts.network.end(hosts.b, vanishes=False)
        with pytest.raises(ConnectionResetError):
            await a_reader.read(1)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("b", PORT)

    TwoHosts().run(scenario)


def test_connection_to_vanished_host_stays_half_open_until_host_returns() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (a_reader, writer), _ = await hosts.connect()
        hosts.b.is_over = True
        hosts.network.end(hosts.b, vanishes=True)
        await asyncio.sleep(100)
        assert a_reader.exception() is None
        hosts.network.come_back("b")
        writer.write(b"are you there")
        with pytest.raises(ConnectionResetError):
            await a_reader.read(1)

    TwoHosts().run(scenario)


def test_close_delivers_pending_data() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (_, writer), (reader, _) = await hosts.connect()
        writer.write(b"bye")
        writer.close()
        assert await reader.read() == b"bye"

    TwoHosts().run(scenario)


def test_connection_reset_affects_both_ends() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (a_reader, writer), (b_reader, _) = await hosts.connect()
        writer.write(b"lost")
        for reader in (a_reader, b_reader):
            with pytest.raises(ConnectionResetError):
                await reader.readexactly(4)

    TwoHosts(connection_reset=1.0).run(scenario)


def test_write_after_connection_loss_raises_runtime_error() -> None:
    """The error type matches uvloop's."""

    async def scenario(hosts: TwoHosts) -> None:
        (a_reader, writer), (_, b_writer) = await hosts.connect()
        b_writer.transport.abort()
        b_writer.write(b"swallowed")
        with pytest.raises(ConnectionResetError):
            await a_reader.read(1)
        with pytest.raises(RuntimeError):
            writer.write(b"too late")

    TwoHosts().run(scenario)


def test_drain_blocks_while_peer_is_not_reading() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        (_, writer), (reader, _) = await hosts.connect()
        hosts.b.is_stopped = True
        writer.write(bytes(200_000))
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(100):
                await writer.drain()
        hosts.loop.resume(hosts.b)
        await reader.readexactly(200_000)
        await writer.drain()

    TwoHosts().run(scenario)


def test_run_can_end_while_a_process_is_paused() -> None:
    async def scenario(hosts: TwoHosts) -> None:
        paused_task = hosts.loop.create_task(asyncio.sleep(1), context=hosts.b.context)
        await asyncio.sleep(0)
        hosts.b.is_stopped = True
        await asyncio.sleep(5)
        assert not paused_task.done()

    TwoHosts().run(scenario)


def test_paused_process_does_nothing_until_resumed() -> None:
    ticks: list[float] = []

    async def tick() -> None:
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(1)
            ticks.append(loop.time())

    async def scenario(hosts: TwoHosts) -> None:
        ticking = hosts.loop.create_task(tick(), context=hosts.b.context)
        await asyncio.sleep(2.5)
        hosts.b.is_stopped = True
        await asyncio.sleep(10)
        assert len(ticks) == 2
        hosts.loop.resume(hosts.b)
        await asyncio.sleep(0.1)
        assert [round(time_s, 1) for time_s in ticks] == [1.0, 2.0, 12.5]
        ticking.cancel()

    TwoHosts().run(scenario)
