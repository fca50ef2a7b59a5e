"""What an instance commits automatically when its group rebalances or refuses the commit."""

import pytest
from kio.schema.errors import ErrorCode

from tests.support.virtual_time import on_virtual_time
from tidings.client.errors import BrokerRefused
from tidings.services.rest_proxy.consumers import Instance, InstanceSettings

KEPT, REVOKED, REASSIGNED = (("t", number) for number in range(3))


class Reader:
    """A group reader that records its commits, and refuses them with `error`."""

    def __init__(self):
        self.positions, self.committed, self.error = {}, {}, None
        self.seek = self.positions.update
        self.is_closed = False

    async def commit(self, offsets):
        if self.error:
            raise BrokerRefused("group", self.error)
        self.committed |= offsets

    async def leave(self):
        pass

    def close(self):
        self.is_closed = True


def instance_after_a_poll():
    settings = InstanceSettings(None, starts_at_end=False, auto_commits=True, wait_s=0, min_bytes=0)
    instance = Instance(Reader(), settings)
    instance.advance({KEPT: 5, REVOKED: 6, REASSIGNED: 7})
    return instance


@on_virtual_time
async def test_partition_that_had_another_owner_is_not_committed():
    instance = instance_after_a_poll()
    del instance.reader.positions[REVOKED]
    instance.reader.positions[REASSIGNED] = 9
    await instance.auto_commit()
    assert instance.reader.committed == {KEPT: 5}


@on_virtual_time
async def test_commit_of_an_expelled_member_is_dropped():
    instance = instance_after_a_poll()
    instance.reader.error = ErrorCode.unknown_member_id
    await instance.auto_commit()
    instance.reader.error = None
    await instance.auto_commit()
    assert instance.reader.committed == {}


@on_virtual_time
async def test_other_refusal_is_reported_and_the_commit_is_repeated():
    instance = instance_after_a_poll()
    instance.reader.error = ErrorCode.group_authorization_failed
    with pytest.raises(BrokerRefused):
        await instance.auto_commit()
    instance.reader.error = None
    await instance.auto_commit()
    assert instance.reader.committed == {KEPT: 5, REVOKED: 6, REASSIGNED: 7}


@on_virtual_time
async def test_instance_disconnects_although_its_last_commit_fails():
    instance = instance_after_a_poll()
    instance.reader.error = ErrorCode.group_authorization_failed
    await instance.close()
    assert instance.reader.is_closed
