"""Decoding and re-encoding a request changes only the edited fields."""

import uuid
from datetime import timedelta

import pytest

from tests.support.trouble.raw_client import API, batch_of, frame_of
from tidings.kafka.server.request_handler import Pending
from tidings.protocol.wire.codec import read_prefix
from tidings.trouble.wire import messages

TOPIC = {"name": "orders", "topic": "orders", "topic_id": uuid.UUID(int=7)}
BODIES = {
    "fetch": {"max_wait": 500, "topics": [{**TOPIC, "partitions": [{"fetch_offset": 3}]}]},
    "produce": {
        "transactional_id": "billing",
        "timeout": 500,
        "topic_data": [{**TOPIC, "partition_data": [{"index": 1, "records": batch_of(b"1")}]}],
    },
    "list_offsets": {"topics": [{**TOPIC, "partitions": [{"timestamp": -2}]}]},
}


@pytest.mark.parametrize("client_id", [None, "", "billing"])
@pytest.mark.parametrize("module", BODIES)
def test_request_round_trip_in_every_version(module, client_id) -> None:
    api = API[module]
    for version in range(api.lowest, api.highest + 1):
        frame = frame_of(module, version, client_id, BODIES[module])
        pending = Pending(api, read_prefix(frame), frame)
        assert messages.with_body(pending, messages.read_request(pending).body).frame == frame


def test_edit_ignores_fields_missing_from_version() -> None:
    frame = frame_of("fetch", 4, "billing", BODIES["fetch"])
    pending = Pending(API["fetch"], read_prefix(frame), frame)
    body = messages.read_request(pending).body
    edited = messages.replace(body, max_wait=timedelta(0), session_epoch=-1)
    expected = frame_of("fetch", 4, "billing", {**BODIES["fetch"], "max_wait": 0})
    assert messages.with_body(pending, edited).frame == expected
