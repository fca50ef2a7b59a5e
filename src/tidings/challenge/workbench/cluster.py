"""Starts, initializes, kills, pauses, restarts and stops the nodes of a run."""

import asyncio
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

from tidings.challenge.workbench.client import NodeConnection, RequestFailed
from tidings.challenge.workbench.network import Network
from tidings.challenge.workbench.node_logs import NodeLog, read_node_log
from tidings.challenge.workbench.processes import (
    NodeFailed,
    NodeProcess,
    first_failure,
    start_process,
)
from tidings.challenge.workbench.replies import InitOk
from tidings.challenge.workbench.settings import INIT_TIMEOUT_S, Settings
from tidings.system.shielding import shielded

LOGS: Final = "node-logs"
"""The subfolder of the store folder that holds each node's stderr."""


class NodeState(Enum):
    """The state of a node."""

    DOWN = auto()
    STARTING = auto()
    RUNNING = auto()
    PAUSED = auto()


class NodeCluster:
    """The nodes of a run. Always call `stop` at the end."""

    def __init__(
        self, settings: Settings, network: Network, echo: Callable[[str], None] | None
    ) -> None:
        self._settings = settings
        self._network = network
        self._echo = echo
        self._logs: dict[str, BinaryIO] = {}
        self._processes: dict[str, NodeProcess] = {}
        self._failure: asyncio.Future[NodeFailed] = asyncio.get_running_loop().create_future()
        self.states = dict.fromkeys(settings.node_ids, NodeState.DOWN)
        self.muted: dict[str, str] = {}
        """Maps each muted node (whose output is ignored) to the closed client it replied to."""
        self.on_muted: Callable[[], None] | None = None
        """Called when `muted` has changed."""

    def in_state(self, *states: NodeState) -> list[str]:
        """Return the nodes whose state is in `states`, in order."""
        return [node_id for node_id, state in self.states.items() if state in states]

    async def start(self) -> None:
        """Start every node that is down, and wait until each has replied with `init_ok`.

        Raises:
            NodeFailed: A node did not start, or did not reply in time.
        """
        try:
            async with asyncio.TaskGroup() as group:
                for node_id in self.in_state(NodeState.DOWN):
                    # Its name must exist before any process can write a message.
                    self._network.detach_node(node_id)
                    group.create_task(self._start_node(node_id))
        except ExceptionGroup as failures:
            raise first_failure(failures) from None

    async def kill(self, node_id: str) -> None:
        """Crash a node. The network keeps some messages for its successor."""
        self.states[node_id] = NodeState.DOWN
        self._network.detach_node(node_id)
        await self._processes[node_id].kill()

    def pause(self, node_id: str) -> None:
        """Suspend a node's process. Messages to it are queued."""
        self.states[node_id] = NodeState.PAUSED
        self._processes[node_id].group.pause(is_paused=True)

    def resume(self, node_id: str) -> None:
        """Resume a paused node."""
        self.states[node_id] = NodeState.RUNNING
        self._processes[node_id].group.pause(is_paused=False)

    async def watch(self) -> None:
        """Wait until a node fails.

        Raises:
            NodeFailed: A node exited, or wrote an invalid line.
        """
        raise await shielded(self._failure)

    def read_logs(self) -> dict[str, NodeLog]:
        """Return excerpts from what each node has printed to stderr so far."""
        return {node_id: read_node_log(Path(log.name)) for node_id, log in self._logs.items()}

    async def drain(self) -> None:
        """Diagnose request timeouts; see `NodeProcess.drain`. Afterwards, only `stop` is valid."""
        async with asyncio.TaskGroup() as group:
            for node_id, process in self._processes.items():
                if self.states[node_id] is not NodeState.PAUSED:
                    group.create_task(process.drain())

    async def stop(self) -> None:
        """Stop all processes, and wait for them to exit."""
        try:
            async with asyncio.TaskGroup() as group:
                for process in self._processes.values():
                    group.create_task(process.stop())
        finally:
            for log in self._logs.values():
                log.close()

    async def _start_node(self, node_id: str) -> None:
        self.states[node_id] = NodeState.STARTING
        self.unmute(node_id)
        process = NodeProcess(
            node_id,
            send=self._network.send,
            fail=self._fail,
            mute=partial(self.mute, node_id),
            diagnostics=self._network.diagnostics,
            log=self._log(node_id),
            echo=self._echo,
        )
        await start_process(process, self._settings.command)
        self._processes[node_id] = process
        self._network.attach_node(node_id, process.receive)
        await self._initialize(process)
        self._network.deliver_backlog(node_id)
        if self.states[node_id] is NodeState.STARTING:
            self.states[node_id] = NodeState.RUNNING

    async def _initialize(self, process: NodeProcess) -> None:
        """Send `init`, which is always a node's first message, and await the reply."""
        connection = NodeConnection(self._network, process.node_id, self._network.diagnostics)
        body = {
            "type": "init",
            "node_id": process.node_id,
            "node_ids": list(self._settings.node_ids),
        }
        try:
            await connection.request(body, InitOk, timeout_s=INIT_TIMEOUT_S)
        except RequestFailed as error:
            reason = str(error).removeprefix("init: ")
            text = f"node {process.node_id} did not answer its init with init_ok: {reason}"
            raise NodeFailed(process.with_stderr(text)) from None
        finally:
            connection.close()

    def _log(self, node_id: str) -> BinaryIO:
        if node_id not in self._logs:
            directory: Path = self._settings.store / LOGS
            directory.mkdir(exist_ok=True)
            self._logs[node_id] = (directory / f"{node_id}.log").open("ab", buffering=0)
        return self._logs[node_id]

    def mute(self, node_id: str, client: str) -> None:
        """Record that a node's output is ignored because it replied to a closed client."""
        self.muted[node_id] = client
        self._notify_muted()

    def unmute(self, node_id: str) -> None:
        """Record that a node has a new process, whose output is read again."""
        if self.muted.pop(node_id, None) is not None:
            self._notify_muted()

    def _notify_muted(self) -> None:
        if self.on_muted is not None:
            self.on_muted()

    def _fail(self, failure: NodeFailed) -> None:
        if not self._failure.done():
            self._failure.set_result(failure)
