"""The broker survives malformed requests by responding or by closing the connection."""

from contextlib import closing

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.kafka.broker_in_memory import read_response
from tests.support.kafka.fuzzed_broker import FuzzedBroker, framed, requests
from tests.support.sweeps import sample

REQUESTS = requests()
API_VERSIONS = next(data for data in REQUESTS if data[4:8] == b"\0\x12\0\0")


@pytest.fixture(scope="module")
def world():
    with closing(FuzzedBroker()) as hostile_world:
        yield hostile_world


def assert_still_serves(world: FuzzedBroker) -> None:
    response = read_response("api_versions", 0, world.send([API_VERSIONS]).sent)
    assert len(response.api_keys) > 5


def test_broker_survives_an_empty_request_of_every_api_version(
    world: FuzzedBroker,
) -> None:
    for data in REQUESTS:
        world.send([data])
    assert_still_serves(world)


@settings(deadline=None, max_examples=sample(50, sweep=200))
@given(chunks=st.lists(st.binary(max_size=200), max_size=5))
def test_broker_survives_random_bytes(world: FuzzedBroker, chunks: list[bytes]) -> None:
    world.send(chunks)
    assert_still_serves(world)


@settings(deadline=None, max_examples=sample(50, sweep=200))
@given(head=st.sampled_from(REQUESTS), tail=st.binary(max_size=100), cut=st.integers(0, 30))
def test_broker_survives_random_request_bodies(
    world: FuzzedBroker, head: bytes, tail: bytes, cut: int
) -> None:
    world.send([framed(head[4 : max(12, len(head) - cut)] + tail)])
    assert_still_serves(world)


@settings(deadline=None, max_examples=sample(50, sweep=200))
@given(data=st.data())
def test_broker_survives_corrupted_requests(world: FuzzedBroker, data: st.DataObject) -> None:
    stream = bytearray(b"".join(data.draw(st.lists(st.sampled_from(REQUESTS), max_size=4))))
    for position in data.draw(st.lists(st.integers(0, max(0, len(stream) - 1)), max_size=4)):
        if stream:
            stream[position] = data.draw(st.integers(0, 255))
    world.send([bytes(stream)])
    assert_still_serves(world)
