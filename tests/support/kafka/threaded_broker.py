"""A broker with a SASL listener on its own thread, for blocking clients."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from tests.support.kafka.secure_broker import secure_broker
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import LoginSettings

SASL = SecurityProtocol.SASL_PLAINTEXT


class Addresses(NamedTuple):
    """The broker's listener addresses."""

    login: str
    open: str
    """The listener without authentication."""


@contextmanager
def threaded_broker(*users: tuple[str, str], **settings: Any) -> Iterator[Addresses]:
    """Run a broker with these (user, password) pairs until the block ends."""
    addresses: list[Addresses] = []
    stop_callbacks: list[Callable[[], None]] = []
    is_ready = threading.Event()

    async def serve() -> None:
        login = LoginSettings(first_users=users)
        async with secure_broker(SASL, login=login, **settings) as running:
            listeners = [running.address_of(name) for name in (SASL.value, "")]
            addresses.append(
                Addresses(*(f"{listener.host}:{listener.port}" for listener in listeners))
            )
            should_stop = asyncio.Event()
            loop = asyncio.get_running_loop()
            stop_callbacks.append(lambda: loop.call_soon_threadsafe(should_stop.set))
            is_ready.set()
            await should_stop.wait()

    def run() -> None:
        try:
            asyncio.run(serve())
        finally:
            is_ready.set()

    thread = threading.Thread(target=run, name="broker")
    thread.start()
    try:
        is_ready.wait()
        assert addresses, "the broker did not start"
        yield addresses[0]
    finally:
        for stop in stop_callbacks:
            stop()
        thread.join()
