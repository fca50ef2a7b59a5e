"""Client metrics subscriptions are stored but unused, as in Kafka without a telemetry plugin."""

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.handlers.test_configs import (
    APPEND,
    CLIENT_METRICS,
    DELETE,
    SET,
    alter,
    change,
    resource,
    value_of,
)
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time

DYNAMIC, DEFAULT = 7, 5


def subscription(*changes):
    return resource(*changes, kind=CLIENT_METRICS, name="producers")


async def list_subscriptions(broker):
    response = await call(broker, "list_config_resources", 0)
    return [item.resource_name for item in response.config_resources]


@on_virtual_time
async def test_subscription_is_created_described_listed_and_deleted():
    async with single_broker() as broker:
        creation = subscription(change("metrics", SET, "a."), change("match", SET, "client_id=x.*"))
        assert await alter(broker, creation, validate_only=True) == [ErrorCode.none]
        assert await list_subscriptions(broker) == []
        await alter(broker, creation)
        await alter(broker, subscription(change("metrics", APPEND, "b.")))
        assert await list_subscriptions(broker) == ["producers"]
        assert await value_of(broker, CLIENT_METRICS, "producers", "metrics") == ("a.,b.", DYNAMIC)
        interval = await value_of(broker, CLIENT_METRICS, "producers", "interval.ms")
        assert interval == ("300000", DEFAULT)
        await alter(
            broker, subscription(*(change(key, DELETE, None) for key in ("metrics", "match")))
        )
        assert await list_subscriptions(broker) == []


@pytest.mark.parametrize(
    ("name", "value"),
    [("colour", "red"), ("interval.ms", "99"), ("match", "client_id"), ("match", "user=alice")],
)
@on_virtual_time
async def test_invalid_subscription_is_rejected(name, value):
    async with single_broker() as broker:
        errors = await alter(broker, subscription(change(name, SET, value)))
        assert errors == [ErrorCode.invalid_request]
        assert await list_subscriptions(broker) == []
