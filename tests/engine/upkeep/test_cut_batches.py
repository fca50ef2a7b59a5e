"""A pass removes purged records from a batch that still has live ones."""

import asyncio

import pytest

from tests.engine.upkeep.test_eraser import inline_or_in_blobs, new_stores, readable, stored
from tests.engine.upkeep.test_requested_erasure import erase_now
from tests.support.engine.compacted_topic import (
    EAGER_COMPACTION,
    ROUND_S,
    LoopClock,
    append,
    batch_of,
    read,
)
from tests.support.engine.erasure import erase, mark
from tests.support.engine.single_node import A, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.entry import InTransaction, ProducerStamp
from tidings.engine.log import NewBatch
from tidings.engine.upkeep.erasure_pass import Kept
from tidings.protocol.batches.record_batch import (
    TRANSACTIONAL,
    Compression,
    has_valid_crc,
    read_header,
    rewritten,
)
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.compaction_keys import KeyedBatches
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.types import TopicPartition


def marked(first, count=3):
    return [(b"%d" % number, mark("a", number)) for number in range(first, first + count)]


@inline_or_in_blobs
@pytest.mark.parametrize("configs", [{}, EAGER_COMPACTION])
@on_virtual_time
async def test_each_pass_erases_exactly_the_records_below_the_log_start(inline_bytes_max, configs):
    stores = new_stores(inline_bytes_max)
    async with running(log := stores.log()):
        await log.create_topic("a", configs=configs)
        for first in range(0, 90, 3):
            await append(log, *marked(first))
        await asyncio.sleep(2 * ROUND_S)
        records = await read(log)
    for start in (1, 2, 3, 43, 44, 88, 89):
        async with running(log := stores.log()):
            await log.delete_records(A, start)
            await erase(log)
            assert stored(stores) == set(range(start, 90))
            assert await read(log, start=start) == records[start:]
            assert (log.state.log_start_offset(A), log.state.end_offset(A)) == (start, 90)


@on_virtual_time
async def test_second_pass_copies_nothing():
    stores = new_stores()
    async with running(log := stores.log()):
        await log.create_topic("a")
        await append(log, *marked(0))
        await log.delete_records(A, 1)
        await erase(log)
        put_count = len(stores.puts)
        await erase(log)
        assert not [put for put in stores.puts[put_count:] if mark("a", 2) in put.data]


@on_virtual_time
async def test_only_the_partitions_with_a_cut_batch_get_an_extent():
    stores = new_stores()
    names = [TopicPartition("a", index) for index in range(30)]
    async with running(log := stores.log()):
        await log.create_topic("a", len(names))
        for name in names:
            await append(log, *marked(10 * name.partition), name=name)
            await append(log, *marked(10 * name.partition + 3), name=name)
        await erase(log)
    async with running(log := stores.log(index_entries_max=0)):
        for name in names:
            await log.delete_records(name, 3 + name.partition % 2)
        await erase(log)
        assert [name for name in names if log.state.partitions[name].extents] == names[1::2]
        live = [await readable(log, name) for name in names]
        assert stored(stores) == set().union(*live)


@on_virtual_time
async def test_retry_of_the_cut_batch_is_still_a_duplicate():
    stores = new_stores()
    async with running(log := stores.log()):
        await log.create_topic("a")
        producer_id = await log.allocate_producer_id()
        batch = NewBatch(A, batch_of(marked(0)), 3, ProducerStamp(producer_id, 0, 0))
        await log.append_all([batch])
        await log.delete_records(A, 2)
        await erase(log)
        assert stored(stores) == {2}
        following = NewBatch(A, batch_of(marked(3)), 3, ProducerStamp(producer_id, 0, 3))
        assert await log.append_all([batch, following]) == [0, 3]


@pytest.mark.parametrize("is_commit", [True, False])
@on_virtual_time
async def test_batch_of_an_open_transaction_is_named_and_goes_after_its_end(is_commit):
    stores = new_stores()
    async with running(log := stores.log()):
        await log.create_topic("a")
        coordinator = TransactionCoordinator(log, LoopClock())
        registration = await coordinator.register("t", 10**6)
        producer = registration.producer_id, registration.epoch
        fields = [RecordFields(0, key, value, ()) for key, value in marked(0)]
        data = encode_batch(fields, Compression.NONE, (*producer, 0), TRANSACTIONAL)
        claim = InTransaction("t", *producer, joins=True)
        await log.append_all([NewBatch(A, data, 3, ProducerStamp(*producer, 0), transaction=claim)])
        await log.delete_records(A, 1)
        assert (await erase_now(log)).kept == {"a": Kept(has_open_transaction=True)}
        await coordinator.end("t", producer, is_commit=is_commit)
        assert not (await erase_now(log)).kept
        assert stored(stores) == await readable(log) == ({1, 2} if is_commit else set())


@on_virtual_time
async def test_batch_that_cannot_be_decoded_is_named():
    stores = new_stores()
    whole = batch_of(marked(0))
    data = rewritten(whole, read_header(whole), attributes=1, max_timestamp_ms=0)
    async with running(log := stores.log()):
        await log.create_topic("a")
        await log.append(A, data, 3)
        await log.delete_records(A, 1)
        for _ in range(2):
            assert (await erase_now(log)).kept == {"a": Kept(has_opaque_batch=True)}
        await log.delete_records(A, 3)
        assert not (await erase_now(log)).kept
        assert not stored(stores)


@pytest.mark.parametrize("compression", Compression)
def test_cut_batch_keeps_its_header_and_its_other_records(compression):
    fields = [RecordFields(1000 + n, b"key", b"%d" % n, (("h", b"%d" % n),)) for n in range(5)]
    data = encode_batch(fields, compression, (7, 1, 40))
    rest = KeyedBatches().without_first(data, 2)
    assert has_valid_crc(rest)
    assert list(decode_batch(rest)) == list(decode_batch(data))[2:]
    before, after = read_header(data)._asdict(), read_header(rest)._asdict()
    assert {name for name in before if before[name] != after[name]} == {
        "length_bytes",
        "crc",
        "record_count",
    }
    assert KeyedBatches().without_first(rest, 2) is rest
