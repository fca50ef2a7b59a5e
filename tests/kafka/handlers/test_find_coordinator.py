from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import broker_on, call
from tests.support.kafka.topics_log import TopicsLog
from tidings.kafka.apis import API_OF_KEY
from tidings.testing.loop import run

FIND_COORDINATOR = API_OF_KEY[10]


def find_coordinator(version: int, **values: Any) -> Any:
    return run(call(broker_on(TopicsLog()), "find_coordinator", version, **values))


@pytest.mark.parametrize("version", range(4))
def test_coordinator_of_a_group_is_this_broker(version: int) -> None:
    coordinator = find_coordinator(version, key="readers")
    assert coordinator.error_code == ErrorCode.none
    assert (coordinator.node_id, coordinator.host, coordinator.port) == (1, "broker.test", 9092)


@pytest.mark.parametrize("version", range(4, FIND_COORDINATOR.highest + 1))
def test_batched_lookup_returns_this_broker_for_each_group(version: int) -> None:
    response = find_coordinator(version, coordinator_keys=["a", "b"])
    assert [coordinator.key for coordinator in response.coordinators] == ["a", "b"]
    for coordinator in response.coordinators:
        assert coordinator.error_code == ErrorCode.none
        assert (coordinator.node_id, coordinator.host, coordinator.port) == (1, "broker.test", 9092)


def test_coordinator_of_a_transactional_id_is_this_broker() -> None:
    coordinator = find_coordinator(2, key="payments", key_type=1)
    assert (coordinator.error_code, coordinator.node_id) == (ErrorCode.none, 1)


def test_unknown_coordinator_type_is_rejected() -> None:
    (coordinator,) = find_coordinator(6, coordinator_keys=["g:t:0"], key_type=2).coordinators
    assert (coordinator.error_code, coordinator.key) == (ErrorCode.invalid_request, "g:t:0")
