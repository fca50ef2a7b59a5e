"""Members that take one record at a time, and get no others."""

import asyncio
from random import Random
from unittest import mock

import pytest

from tests.kafka.groups.test_sharing import ACCEPT, RELEASE, A, Member, append, with_share_group
from tidings.core.partition import Partition
from tidings.errors import Unavailable
from tidings.kafka.groups.share_read_ahead import AHEAD_OFFSETS_MAX
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.compaction_keys import KeyedBatches

ONE = {"max_records": 1, "share_acquire_mode": 1}


@with_share_group()
async def test_each_batch_is_read_once(broker):
    for _ in range(3):
        await append(broker, b"a", b"b", b"c", b"d")
    members, taken = [Member(broker, name) for name in "mn"], []
    with mock.patch.object(broker.log._reader, "fetch", wraps=broker.log._reader.fetch) as fetch:
        for number in range(12):
            done = [(number - 2, number - 2, ACCEPT)] if number >= 2 else []
            taken += await members[number % 2].acquire(*done, **ONE)
    assert taken == [(offset, offset, 1) for offset in range(12)]
    assert [call.args[1] for call in fetch.call_args_list] == [0, 4, 8]


async def take_singly(member, count, first=0, **limits):
    for offset in range(first, first + count):
        done = [(offset - 1, offset - 1, ACCEPT)] if offset else []
        assert await member.acquire(*done, **ONE, **limits) == [(offset, offset, 1)]


@pytest.mark.parametrize("limits", [{}, {"max_bytes": 1}])
def test_single_jobs_are_read_together_and_each_once(limits):
    @with_share_group()
    async def test(broker):
        for _ in range(1000):
            await append(broker, b"job")
        reader, sizes = broker.log._reader, []

        async def fetch(*args, fetch=reader.fetch, **options):
            sizes.append(len(batches := await fetch(*args, **options)))
            return batches

        with mock.patch.object(reader, "fetch", fetch):
            await take_singly(Member(broker), 1000, **limits)
        assert (sum(sizes), max(sizes)) == (1000, AHEAD_OFFSETS_MAX)
        assert len(sizes) < 30

    test()


@with_share_group()
async def test_fetch_takes_its_records_from_the_window_and_from_the_log(broker):
    for _ in range(30):
        await append(broker, b"job")
    await take_singly(Member(broker), 2)
    assert await Member(broker, "other").acquire(max_records=20) == [(2, 21, 1)]


@with_share_group()
async def test_window_keeps_to_the_size_limit_of_a_fetch(broker):
    for _ in range(100):
        await append(broker, bytes(100))
    await take_singly(Member(broker), 40)
    assert await Member(broker, "other").acquire(max_records=9, max_bytes=400) == [(40, 41, 1)]


@with_share_group()
async def test_job_is_delivered_although_the_next_ones_cannot_be_read(broker):
    for _ in range(10):
        await append(broker, b"job")
    reader = broker.log._reader

    async def fetch(name, offset, *args, fetch=reader.fetch, **options):
        if offset > 1:
            raise Unavailable("down")
        return await fetch(name, offset, *args, **options)

    with mock.patch.object(reader, "fetch", fetch):
        await take_singly(Member(broker), 2)


@with_share_group(lambda: {"batch_format": KeyedBatches()})
async def test_window_does_not_outlive_a_compaction(broker):
    for value in (*[b"first"] * 2, *[b"erased"] * 2, b"newest"):
        records = [RecordFields(0, b"key", value, [])]
        await broker.log.append(A, encode_batch(records, Compression.NONE))
    member = Member(broker)
    await take_singly(member, 2)
    assert not await member.acknowledge((1, 1, ACCEPT))
    configs = {"cleanup.policy": "compact", "segment.ms": "1", "max.compaction.lag.ms": "1"}
    broker.log.set_topic_defaults(configs)
    await asyncio.sleep(600)
    assert await Member(broker, "other").acquire(**ONE) == [(4, 4, 1)]


@with_share_group()
async def test_acknowledgements_that_arrive_together_share_one_save(broker):
    for _ in range(5):
        await append(broker, b"job")
    members = [Member(broker, name) for name in "abcde"]
    for member in members:
        await member.acquire(**ONE)
    await asyncio.sleep(1)
    with mock.patch.object(broker.log, "save_documents", wraps=broker.log.save_documents) as save:
        async with asyncio.TaskGroup() as tasks:
            requests = (one.acknowledge((n, n, ACCEPT)) for n, one in enumerate(members))
            outcomes = [*map(tasks.create_task, requests)]
    assert not any(outcome.result() for outcome in outcomes)
    save.assert_called_once()


@with_share_group()
async def test_released_record_of_an_earlier_batch_comes_with_that_batch(broker):
    await append(broker, b"early")
    await append(broker, b"late", b"later")
    first = Member(broker)
    assert await first.acquire(**ONE) == [(0, 0, 1)]
    assert await Member(broker, "other").acquire(**ONE) == [(1, 1, 1)]
    assert b"early" in (await first.fetch((0, 0, RELEASE), **ONE)).records


@with_share_group()
async def test_fetch_reads_past_the_records_that_others_hold(broker):
    for _ in range(6):
        await append(broker, b"a")
    first = Member(broker)
    assert await first.acquire(**ONE) == [(0, 0, 1)]
    assert await Member(broker, "other").acquire(max_records=3) == [(1, 3, 1)]
    assert await first.acquire((0, 0, RELEASE), max_records=2) == [(0, 0, 2), (4, 4, 1)]


@with_share_group()
async def test_batch_is_read_again_from_a_replaced_state(broker):
    await append(broker, b"a", b"b")
    member, partitions = Member(broker), broker.log.state.partitions
    await member.acquire(**ONE)
    former, partitions[A] = partitions[A], Partition()
    for name in Partition.__slots__:
        setattr(partitions[A], name, getattr(former, name))
    with mock.patch.object(broker.log._reader, "fetch", wraps=broker.log._reader.fetch) as fetch:
        assert await member.acquire(**ONE) == [(1, 1, 1)]
    fetch.assert_called_once()


@with_share_group(lambda: {"batch_format": KeyedBatches()})
async def test_record_that_compaction_has_removed_is_not_delivered(broker):
    async def write(*values):
        records = [RecordFields(0, b"key", value, []) for value in values]
        await broker.log.append(
            A, encode_batch(records, Compression.NONE), record_count=len(values)
        )

    await write(b"first", b"erased")
    member = Member(broker)
    assert await member.acquire(**ONE) == [(0, 0, 1)]
    assert not await member.acknowledge((0, 0, ACCEPT))
    await write(b"newest")
    configs = {"cleanup.policy": "compact", "segment.ms": "1", "max.compaction.lag.ms": "1"}
    broker.log.set_topic_defaults(configs)
    await asyncio.sleep(600)
    assert broker.log.state.partitions[A].compacted_offset == 3
    assert b"erased" not in (await Member(broker, "other").fetch(**ONE)).records


@pytest.mark.parametrize("compression", Compression)
def test_delivery_carries_only_its_own_record(compression):
    @with_share_group()
    async def test(broker):
        rng = Random(1)
        records = [
            RecordFields(n, b"%d" % n, rng.randbytes(900), (("h", b"v"),)) for n in range(1000)
        ]
        await append(broker, b"first")
        await broker.log.append(A, encode_batch(records, compression), len(records))
        member = Member(broker)
        await member.acquire(**ONE)
        for number in range(3):
            response = await member.fetch((number, number, ACCEPT), **ONE)
            assert [tuple(one) for one in decode_batch(response.records)] == [
                (number, records[number])
            ]
            assert len(response.records) < 1000

    test()


@with_share_group()
async def test_delivery_of_a_compressed_record_stays_compressed_if_that_is_smaller(broker):
    records = [RecordFields(0, None, bytes(1_000_000), ())] * 2
    await broker.log.append(A, encode_batch(records, Compression.ZSTD), 2)
    response = await Member(broker).fetch(**ONE)
    assert [one.fields for one in decode_batch(response.records)] == records[:1]
    assert len(response.records) < 10_000
