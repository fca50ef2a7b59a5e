"""How a connection divides the bytes that it receives among its requests."""

import asyncio
from unittest.mock import Mock

import pytest

from tidings.client.connection import _Stream
from tidings.errors import Unavailable

RESPONSES = [b"first", b"2nd.", b"x" * 300]
DATA = b"".join(len(response).to_bytes(4) + response for response in RESPONSES)


def open_stream():
    stream, transport = _Stream("broker", is_encrypted=False), Mock(is_closing=lambda: False)
    transport.abort = lambda: stream.connection_lost(None)
    stream.connection_made(transport)
    return stream


@pytest.mark.parametrize("size", [1, 3, 4, 9, 10, len(DATA)])
def test_responses_do_not_depend_on_how_they_arrive_or_are_awaited(size):
    async def exchange():
        stream = open_stream()
        receivers = [stream.send(b"request") for _ in RESPONSES]
        for start in range(0, len(DATA), size):
            stream.data_received(DATA[start : start + size])
        return [await receive() for receive in reversed(receivers)]

    assert asyncio.run(exchange()) == RESPONSES[::-1]


def test_lost_connection_keeps_the_complete_responses_and_fails_the_others():
    async def exchange():
        stream = open_stream()
        first, second = stream.send(b"request"), stream.send(b"request")
        stream.data_received(DATA[:15])
        stream.connection_lost(None)
        assert await first() == RESPONSES[0]
        await second()

    with pytest.raises(ConnectionResetError):
        asyncio.run(exchange())


def test_cancelled_request_does_not_pass_its_response_to_the_next():
    async def exchange():
        stream = open_stream()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await stream.send(b"request")()
        second = stream.send(b"request")
        stream.data_received(DATA[:17])
        return await second()

    assert asyncio.run(exchange()) == RESPONSES[1]


@pytest.mark.parametrize("data", [b"SSH-2.0", b"\0\0\0\0", b"\xff\xff\xff\xff"])
def test_invalid_size_fails_the_request(data):
    async def exchange():
        stream = open_stream()
        receive = stream.send(b"request")
        stream.data_received(data)
        await receive()

    with pytest.raises(Unavailable, match="does not speak the Kafka protocol"):
        asyncio.run(exchange())
