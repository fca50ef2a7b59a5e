"""Only users who may alter the cluster can request or follow an erasure pass."""

from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call_as
from tests.support.kafka.guarded_broker import ALICE, allow, guarded_broker
from tests.support.virtual_time import on_virtual_time
from tidings.protocol.erasure import ERASURE_RESOURCE
from tidings.protocol.security.acls import Operation, ResourceType


async def codes(broker, name=""):
    resource = {"resource_type": ERASURE_RESOURCE, "resource_name": name}
    altered = await call_as(
        ALICE,
        broker,
        "incremental_alter_configs",
        1,
        resources=[{**resource, "configs": []}],
        validate_only=False,
    )
    described = await call_as(
        ALICE,
        broker,
        "describe_configs",
        1,
        resources=[{**resource, "configuration_keys": None}],
        include_synonyms=False,
    )
    return [altered.responses[0].error_code, described.results[0].error_code]


@on_virtual_time
async def test_erasure_needs_the_right_to_alter_the_cluster():
    async with guarded_broker() as broker:
        await allow(broker, Operation.ALTER_CONFIGS, ResourceType.CLUSTER)
        assert await codes(broker) == [ErrorCode.cluster_authorization_failed] * 2
        assert "erasure-request" not in broker.log.state.shared.by_name
        await allow(broker, Operation.ALTER, ResourceType.CLUSTER)
        assert await codes(broker) == [ErrorCode.none] * 2
        for unknown in "0", "9" * 19, "newest":
            assert await codes(broker, unknown) == [ErrorCode.none, ErrorCode.invalid_request]
