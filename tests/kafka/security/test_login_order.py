"""Fuzz the login with random request sequences and bytes, without a network."""

import asyncio
import random
from collections.abc import Sequence

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.kafka.broker_in_memory import request_frame
from tests.support.kafka.memory_transport import MemoryTransport
from tests.support.kafka.single_broker import single_broker
from tests.support.sweeps import sample
from tidings.errors import InvalidRequest
from tidings.kafka.security.authenticator import Authenticator
from tidings.kafka.security.login import Login
from tidings.kafka.server.authentication import LOGIN_BYTES_MAX, log_in
from tidings.kafka.server.guest import Guest
from tidings.kafka.server.request_handler import Pending
from tidings.protocol.login.exchange import LoginRefused
from tidings.protocol.security.settings import LoginSettings
from tidings.protocol.wire.codec import Buffers
from tidings.testing.loop import run


class StubPasswords:
    """A password checker that accepts only alice."""

    async def verify(self, name: str, password: str) -> bool:
        await asyncio.sleep(0)
        return (name, password) == ("alice", "secret")


def handshake_frame(mechanism: str, version: int = 1) -> bytes:
    return request_frame("sasl_handshake", version, {"mechanism": mechanism})


def authenticate_frame(message: bytes) -> bytes:
    return request_frame("sasl_authenticate", 2, {"auth_bytes": message})


CORRECT, WRONG = b"\0alice\0secret", b"\0alice\0wrong"

REQUESTS = {
    "versions": request_frame("api_versions", 0, {}),
    "metadata": request_frame("metadata", 12, {"topics": None}),
    "PLAIN handshake": handshake_frame("PLAIN"),
    "PLAIN handshake v0": handshake_frame("PLAIN", 0),
    "SCRAM handshake": handshake_frame("SCRAM-SHA-256"),
    "unsupported handshake": handshake_frame("GSSAPI"),
    "correct password": authenticate_frame(CORRECT),
    "wrong password": authenticate_frame(WRONG),
    "raw correct password": CORRECT,
    "raw wrong password": WRONG,
}


def should_authenticate(names: Sequence[str]) -> bool:
    """Return whether this request sequence authenticates a client under Kafka's rules."""
    handshake = ""
    rejections = 0
    for name in names:
        match name, handshake:
            case "versions", "":
                pass
            case "unsupported handshake", "" if rejections < 2:
                rejections += 1
            case "PLAIN handshake" | "PLAIN handshake v0" | "SCRAM handshake", "":
                handshake = name
            case ("correct password", "PLAIN handshake") | (
                "raw correct password",
                "PLAIN handshake v0",
            ):
                return True
            case _:
                return False
    return False


async def login_after(stream: bytes, size: int) -> Login:
    """Send `stream` in chunks of `size` bytes and disconnect; return the login state."""
    async with single_broker() as broker:
        authenticator = Authenticator(
            broker.log,
            users=broker.users,
            passwords=StubPasswords(),  # type: ignore[arg-type] # a stub
            settings=LoginSettings(),
            clock=broker.clock,
            rng=random.Random(1),
        )
        await authenticator.prepare()
        guest = Guest(LOGIN_BYTES_MAX)
        guest.connection_made(MemoryTransport(guest))

        async def answer(_pending: Pending) -> Buffers:
            return (b"",)

        async def send() -> None:
            for position in range(0, len(stream), size):
                guest.data_received(stream[position : position + size])
                await asyncio.sleep(0)
            guest.connection_lost(None)

        login = Login(authenticator)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(send())
            try:
                await log_in(guest, login, broker.settings, answer)
            except LoginRefused, InvalidRequest, EOFError:
                assert login.session is None
            else:
                assert login.session is not None
        return login


def framed(frame: bytes) -> bytes:
    return len(frame).to_bytes(4, "big") + frame


@given(st.lists(st.sampled_from(sorted(REQUESTS)), max_size=8), st.sampled_from([1, 7, 100_000]))
@example(["versions", "unsupported handshake", "PLAIN handshake", "correct password"], 7)
@example(["PLAIN handshake v0", "raw correct password"], 1)
@example(["PLAIN handshake", "metadata", "correct password"], 100_000)
@settings(max_examples=sample(35, sweep=150))
def test_login_succeeds_only_for_a_valid_request_sequence(names: list[str], size: int) -> None:
    stream = b"".join(framed(REQUESTS[name]) for name in names)
    login = run(login_after(stream, size))
    assert (login.session is not None) == should_authenticate(names)
    assert login.session is None or login.session.user == "alice"


@given(st.binary(max_size=200), st.integers(0, 3), st.integers(1, 50))
@settings(max_examples=sample(35, sweep=150))
def test_random_bytes_never_authenticate(data: bytes, prefix_count: int, size: int) -> None:
    prefix = [
        framed(REQUESTS[name]) for name in ("versions", "SCRAM handshake", "correct password")
    ]
    assert run(login_after(b"".join(prefix[:prefix_count]) + data, size)).session is None


async def read_all(guest: Guest) -> None:
    while True:
        await guest.read_frame()


def test_oversized_input_before_login_closes_the_connection() -> None:
    async def main() -> None:
        guest = Guest(100)
        transport = MemoryTransport(guest)
        guest.connection_made(transport)
        guest.data_received(bytes(101))
        assert transport.state == "aborted"
        await asyncio.sleep(0)
        with pytest.raises(EOFError):
            await read_all(guest)

    run(main())
