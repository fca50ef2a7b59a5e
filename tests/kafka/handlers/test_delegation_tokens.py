"""Delegation token requests fail as on a Kafka broker with tokens disabled."""

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import broker_on, call, call_as
from tests.support.kafka.topics_log import TopicsLog
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.apis import APIS, Api
from tidings.protocol.security.principal import Client


@pytest.mark.parametrize(
    "api", [api for api in APIS if "token" in api.module], ids=lambda api: api.module
)
@on_virtual_time
async def test_token_request_is_rejected_in_every_version(api: Api) -> None:
    broker = broker_on(TopicsLog())
    errors = {
        Client("127.0.0.1"): ErrorCode.delegation_token_request_not_allowed,
        Client("127.0.0.1", "User:alice"): ErrorCode.delegation_token_auth_disabled,
    }
    for version in range(api.lowest, api.highest + 1):
        for client, error in errors.items():
            assert (await call_as(client, broker, api.module, version)).error_code is error


@on_virtual_time
async def test_token_request_with_maximum_lifetime_is_rejected_without_overflow() -> None:
    response = await call(
        broker_on(TopicsLog()), "create_delegation_token", 3, max_lifetime=2**63 - 1
    )
    assert response.error_code is ErrorCode.delegation_token_request_not_allowed
