"""Runs `tidings` with HTTP services that crash on every SIGUSR1.

Their background tasks also fail once. Each server prints a line when it starts and when it crashes.
"""

import asyncio
import os
import signal
import socket

from tidings.cli import main
from tidings.services.console.lag_history import LagHistory
from tidings.services.rest_proxy.consumers import Consumers
from tidings.web import supervision
from tidings.web.server import HttpServer

run_server = HttpServer._run_open
crash_events = []


def crash_servers() -> None:
    while crash_events:
        crash_events.pop().set()


async def run_until_signal(listening, connection) -> None:
    if listening.family == socket.AF_INET6:
        await run_server(listening, connection)  # It ends with the IPv4 socket of its server.
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, crash_servers)
    crash_events.append(crash := asyncio.Event())
    os.write(1, b"serving\n")
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(run_server(listening, connection))
            await crash.wait()
            raise RuntimeError("a bug in the server")
    finally:
        os.write(1, b"crashed\n")


def fail_once(service_class) -> None:
    run = service_class.run
    failures = [RuntimeError("a bug in the background")]

    async def run_after_failure(self) -> None:
        if failures:
            raise failures.pop()
        await run(self)

    service_class.run = run_after_failure


supervision.RESTART_DELAY_S = 0
HttpServer._run_open = staticmethod(run_until_signal)
fail_once(LagHistory)
fail_once(Consumers)
main()
