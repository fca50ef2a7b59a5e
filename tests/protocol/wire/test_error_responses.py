"""Error responses that reject a whole request, for every API and version."""

from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import read_response, request_frame
from tidings.kafka.apis import APIS, Api
from tidings.kafka.server.request_handler import response
from tidings.protocol.wire.codec import decode, read_prefix
from tidings.protocol.wire.error_responses import refusing
from tidings.protocol.wire.schema import Entity, fields_of, request_class

ERROR_CODE = ErrorCode.illegal_sasl_state

SAMPLES = {"string": "a", "bytes": b"x", "int8": 1, "int32": 1}


def sample_values(entity: Entity) -> dict[str, Any]:
    """Return values with one item in each array."""
    values: dict[str, Any] = {}
    for field in fields_of(entity):
        value = sample_values(field.entity) if field.entity else SAMPLES.get(field.kind)
        if value is not None:
            values[field.name] = [value] if field.is_array else value
    return values


def error_response(api: Api, version: int, values: dict[str, Any]) -> Entity:
    """Return the decoded error response to a request with the given values."""
    frame = request_frame(api.module, version, values)
    request = decode(api.module, version, frame).body
    body = refusing(api.module, version, request, ERROR_CODE, "why")
    return read_response(api.module, version, b"".join(response(api, read_prefix(frame), body)))


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.module)
def test_every_api_version_has_an_error_response(api: Api) -> None:
    for version in range(api.lowest, api.highest + 1):
        values = sample_values(request_class(api.module, version))
        assert repr(ERROR_CODE) in repr(error_response(api, version, values)), version


def test_error_response_echoes_requested_topics_and_groups() -> None:
    by_module = {api.module: api for api in APIS}
    (topic,) = error_response(by_module["metadata"], 12, {"topics": [{"name": "news"}]}).topics
    assert (topic.name, topic.error_code) == ("news", ERROR_CODE)
    (group,) = error_response(by_module["delete_groups"], 2, {"groups_names": ["g"]}).results
    assert (group.group_id, group.error_code) == ("g", ERROR_CODE)
    partitions = [{"partition_index": 3}]
    topics = [{"name": "news", "partitions": partitions}]
    (topic,) = error_response(by_module["list_offsets"], 7, {"topics": topics}).topics
    assert (topic.name, topic.partitions[0].partition_index) == ("news", 3)
