"""A request that is changed before it is handled says all else as before."""

from datetime import timedelta
from typing import Any

import pytest
from request_bytes import frame_of

from tidings.kafka.apis import API_OF_KEY
from tidings.kafka.server.request_handler import Pending
from tidings.protocol.wire.codec import decode, read_prefix
from tidings.testing.trouble import frames

PRODUCE, FETCH = 0, 1


def pending(key: int, version: int, client_id: str | None, values: dict[str, Any]) -> Pending:
    frame = frame_of(key, version, client_id, values)
    return Pending(API_OF_KEY[key], read_prefix(frame), frame)


@pytest.mark.parametrize("client_id", [None, "", "billing"])
@pytest.mark.parametrize("version", [4, 11, 12, 15, 17])
def test_fetch_without_waiting_says_all_else_as_before(version: int, client_id: str | None) -> None:
    values = {"max_wait": 500, "min_bytes": 1, "max_bytes": 2**20, "topics": []}
    asked = pending(FETCH, version, client_id, values)
    found = decode("fetch", version, frames.without_waiting(asked).frame)
    assert found.client_id == client_id
    assert found.body.max_wait == timedelta(0)
    assert (found.body.min_bytes, found.body.max_bytes) == (1, 2**20)


@pytest.mark.parametrize("transactional_id", [None, "", "billing"])
@pytest.mark.parametrize("version", [3, 8, 9, 12])
def test_produce_with_acknowledgement_says_all_else_as_before(
    version: int, transactional_id: str | None
) -> None:
    values = {"transactional_id": transactional_id, "acks": 0, "timeout": 500, "topic_data": []}
    asked = pending(PRODUCE, version, "shop", values)
    found = decode("produce", version, frames.with_acknowledgement(asked).frame)
    assert (found.client_id, found.body.acks) == ("shop", 1)
    assert found.body.transactional_id == transactional_id
    assert found.body.timeout == timedelta(seconds=0.5)
