"""The relay of the tests. A connection that it leaked would fail an unrelated test."""

import asyncio
import gc
import socket

import pytest

from tests.support.servers.relay import Relay
from tests.support.stores.real_loop import run_real
from tidings.inputs.addresses import read_address


def own_warnings(recwarn) -> list[str]:
    """Return all warnings but the one that uvloop 0.22 causes on Python 3.14."""
    texts = [str(warning.message) for warning in recwarn]
    return [text for text in texts if "'asyncio.iscoroutinefunction' is deprecated" not in text]


@pytest.mark.extended
@pytest.mark.parametrize("iteration_count", range(1, 4))
def test_connection_that_arrives_during_shutdown_is_closed(iteration_count, recwarn) -> None:
    async def main() -> None:
        async with Relay(f"127.0.0.1:{server.getsockname()[1]}").listening() as firewall:
            client.connect(read_address(firewall.address))
            for _ in range(iteration_count):
                await asyncio.sleep(0)

    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        run_real(main())
        gc.collect()
    assert own_warnings(recwarn) == []


def test_lost_connection_is_closed_after_both_ends_have_left(recwarn) -> None:
    async def main() -> None:
        async with Relay(f"127.0.0.1:{server.getsockname()[1]}").listening() as firewall:
            tasks = asyncio.all_tasks()
            with socket.create_connection(read_address(firewall.address)):
                accepted, _ = await asyncio.get_running_loop().run_in_executor(None, server.accept)
                firewall.lose_connections()
                accepted.close()
            while handlers := asyncio.all_tasks() - tasks:
                await asyncio.wait(handlers)  # noqa: TID251 -- their results do not matter

    with socket.create_server(("127.0.0.1", 0)) as server:
        run_real(main())
    assert own_warnings(recwarn) == []
