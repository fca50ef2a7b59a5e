"""The request for the state of a share group's jobs."""

import msgspec
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_queues import create_queue, worker
from tests.kafka.groups.test_sharing import append
from tests.support.kafka.broker_in_memory import call_as
from tests.support.kafka.guarded_broker import ADMIN, ALICE, allow, guarded_broker
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import new_memory
from tidings.inputs.queues import MEMBER_LOCKS
from tidings.protocol.security.acls import Operation, ResourceType
from tidings.protocol.share_status import RUNNING_JOBS_MAX, SHARE_STATUS_RESOURCE, ShareStatus


async def status_of(broker, client=ADMIN, version=4):
    resource = {"resource_type": SHARE_STATUS_RESOURCE, "resource_name": "a"}
    resources = [{**resource, "configuration_keys": None}]
    response = await call_as(client, broker, "describe_configs", version, resources=resources)
    (result,) = response.results
    if result.error_code is not ErrorCode.none:
        return result.error_code
    return msgspec.json.decode(result.configs[0].value, type=ShareStatus)


@on_virtual_time
async def test_client_sees_only_the_group_and_topics_that_it_may_describe():
    async with guarded_broker() as broker:
        await create_queue(broker)
        await append(broker, b"job")
        assert await status_of(broker, ALICE) is ErrorCode.group_authorization_failed
        await allow(broker, Operation.DESCRIBE, ResourceType.GROUP, "a")
        assert await status_of(broker, ALICE) == ShareStatus([], [], None, None)
        await allow(broker, Operation.DESCRIBE, ResourceType.TOPIC, "a")
        status = await status_of(broker, ALICE)
        assert (status.waiting, status.letter_count) == (1, None)
        await allow(broker, Operation.DESCRIBE, ResourceType.TOPIC, "dlq.a")
        assert (await status_of(broker, ALICE)).letter_count == 0
        assert await status_of(broker, version=3) is ErrorCode.invalid_request


@on_virtual_time
async def test_all_running_jobs_are_counted_but_their_list_is_bounded():
    async with working_broker(new_memory()) as broker:
        await create_queue(broker, group={MEMBER_LOCKS: "0"})
        await append(broker, *[b"job"] * (RUNNING_JOBS_MAX + 5))
        await worker(broker).acquire()
        status = await status_of(broker)
        assert status.running == RUNNING_JOBS_MAX + 5
        assert [job.offset for job in status.running_jobs] == list(range(RUNNING_JOBS_MAX))
