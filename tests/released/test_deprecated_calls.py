"""A front end that was written for d14e2d2c, with any value as the name of a connection."""

import asyncio

from tests.engine.write.test_uploader import FIRST, LARGE, PUT_S, SMALL, cluster_node
from tests.support.engine.single_node import read_all
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import Append, Inline
from tidings.engine.log import NewBatch
from tidings.engine.write.request import Sender


@on_virtual_time
async def test_batch_follows_an_upload_of_its_partition_until_that_is_stored():
    same, other = (Append(FIRST._replace(partition=p), 1, Inline(SMALL)) for p in (0, 1))
    async with cluster_node() as node:
        log = node.log
        keys = log.upload_keys
        log.successors.note_first("client", log.successors.next_arrival())
        large = log.append_soon([NewBatch(FIRST, LARGE)], senders=["client"])
        for delay_s in (0, PUT_S / 2):
            await asyncio.sleep(delay_s)
            assert len(keys | keys) == 1
            assert log.follows_upload([other, same], "client")
            assert not log.follows_upload([other], "client")
        await log.append_soon([same], senders=["client"])
        assert large.done()
        log.successors.forget("client")
        assert not keys
        assert not log.follows_upload([same], "client")
        assert await read_all(log, FIRST) == [LARGE, SMALL]


@on_virtual_time
async def test_waiting_batch_of_a_closed_connection_is_dropped():
    async with cluster_node() as node:
        sent = node.log.append_soon([NewBatch(FIRST, LARGE)], senders=[sender := Sender()])
        await asyncio.sleep(PUT_S / 2)
        node.log.successors.note_closed(sender, lambda: True)
        await node.send(SMALL)
        assert sent.exception()
        assert await read_all(node.log, FIRST) == [SMALL]
