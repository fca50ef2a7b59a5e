"""The dead letters of share groups, and the delay before a redelivery."""

import asyncio
from contextlib import suppress
from functools import partial
from random import Random
from unittest import mock

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_sharing import (
    ACCEPT,
    GROUP,
    LOCK_S,
    REJECT,
    RELEASE,
    A,
    Member,
    append,
    with_share_group,
)
from tests.support.batch_builders import batch_of
from tests.support.kafka.broker_in_memory import call
from tests.support.stores.scripted import ScriptedOrder
from tidings.core.sharing import decode_share_partition
from tidings.errors import Conflict, Indeterminate
from tidings.inputs.topic_configs import DEAD_LETTERS_ENABLE as ENABLE
from tidings.kafka.groups.share_upkeep import SWEEP_INTERVAL_S
from tidings.protocol.batches.gaps import rebased
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.letter_headers import CHECKSUM, TIMESTAMP, identifying_headers
from tidings.topics.share_documents import ShareKey
from tidings.types import TopicPartition

NAME = "errors.deadletterqueue.topic.name"
COPY = "errors.deadletterqueue.copy.record.enable"
SWEEP_S = SWEEP_INTERVAL_S + 1


async def set_configs(broker, configs, kind=GROUP, name="q"):
    changes = [{"name": n, "config_operation": 0, "value": v} for n, v in configs.items()]
    resource = {"resource_type": kind, "resource_name": name, "configs": changes}
    response = await call(
        broker, "incremental_alter_configs", 1, resources=[resource], validate_only=False
    )
    return response.responses[0]


async def enable(broker, *, copies=False, topic=None):
    await broker.log.create_topic("dlq.a", configs={ENABLE: "true", **(topic or {})})
    outcome = await set_configs(broker, {NAME: "dlq.a", COPY: str(copies).lower()})
    assert outcome.error_code is ErrorCode.none


async def letters(broker, topic="dlq.a"):
    await asyncio.sleep(1)
    found, name = [], TopicPartition(topic, 0)
    while batches := await broker.log.fetch(name, len(found), 2**20):
        found += [record for batch in batches for _, record in decode_batch(batch.data)]
    return found


async def lettered(broker, topic="dlq.a"):
    return [int(dict(one.headers)["__dlq.errors.offset"]) for one in await letters(broker, topic)]


def stored(broker):
    key = ShareKey("q", broker.log.state.topics["a"].topic_id, 0)
    return broker.sharing.partitions.stored(key).content


def start_offset(broker):
    return decode_share_partition(stored(broker)).start_offset


async def reject_all(broker, member=None):
    member = member or Member(broker)
    for first, last, _ in await member.acquire():
        assert await member.acknowledge((first, last, REJECT)) is ErrorCode.none
    return member


def forget_memory(broker):
    for live in broker.sharing.partitions:
        live.give_up()


@with_share_group(delivery_count_limit="2")
async def test_rejected_and_exhausted_records_get_kafkas_headers(broker):
    await enable(broker)
    await append(broker, b"good", b"rejected", b"poison")
    member = Member(broker)
    await member.acquire()
    assert await member.acquire((0, 2, ACCEPT + REJECT + RELEASE)) == [(2, 2, 2)]
    assert await member.acquire((2, 2, RELEASE)) == []
    rejected, exhausted = await letters(broker)
    assert (rejected.key, rejected.value) == (None, None)
    assert list(rejected.headers[:6]) == [
        ("__dlq.errors.topic", b"a"),
        ("__dlq.errors.partition", b"0"),
        ("__dlq.errors.offset", b"1"),
        ("__dlq.errors.group", b"q"),
        ("__dlq.errors.delivery.count", b"1"),
        ("__dlq.errors.message", b"Offset rejected by client."),
    ]
    assert [value for _, value in exhausted.headers[2:6]] == [
        *(b"2", b"q", b"2"),
        b"Offset delivery count exceeded the threshold.",
    ]
    assert start_offset(broker) == 3


@pytest.mark.parametrize("copies", [False, True])
def test_letter_identifies_its_record_and_only_a_copy_has_its_headers(copies):
    @with_share_group()
    async def test(broker):
        await enable(broker, copies=copies)
        job = RecordFields(7, b"key", b"value", [("own", b"1"), ("__dlq.errors.group", b"earlier")])
        await broker.log.append(A, encode_batch([job], Compression.NONE), 1)
        await reject_all(broker)
        (letter,) = await letters(broker)
        assert [*letter.headers[:-8]] == [("own", b"1")] * copies
        assert [*letter.headers[-2:]] == identifying_headers(job)
        assert letter.headers[-2] == (TIMESTAMP, b"7")

    test()


@pytest.mark.parametrize(("size_bytes", "value"), [(1000, bytes(9)), (260, None)])
def test_letter_loses_parts_until_it_fits(size_bytes, value):
    @with_share_group()
    async def test(broker):
        await enable(broker, copies=True, topic={"max.message.bytes": str(size_bytes)})
        noise = Random(1).randbytes(5000)
        job = RecordFields(7, None, value or noise, [("own", noise)])
        await broker.log.append(A, encode_batch([job], Compression.NONE), 1)
        await reject_all(broker)
        assert [(one.value, len(one.headers)) for one in await letters(broker)] == [(value, 8)]

    test()


@with_share_group()
async def test_malformed_record_gets_its_letter(broker):
    await enable(broker)
    await broker.log.append(
        A, encode_batch([RecordFields(7, None, b"job", [])], Compression.NONE)[:-4], 1
    )
    await reject_all(broker)
    assert [one.headers[-1] for one in await letters(broker)] == [(CHECKSUM, b"none")]


@with_share_group()
async def test_copies_are_split_into_batches_that_the_topic_takes(broker):
    await enable(broker, copies=True, topic={"max.message.bytes": "2000"})
    noise = Random(1).randbytes(5000)
    values = [*(b"%0600d" % number for number in range(20)), bytes(50_000), noise, b"last"]
    records = [RecordFields(0, b"key", value, [("own", b"header")]) for value in values]
    await broker.log.append(A, encode_batch(records, Compression.ZSTD), len(records))
    await reject_all(broker)
    found = await letters(broker)
    assert [one.value for one in found] == [None if value is noise else value for value in values]
    assert found[0].key == b"key"
    assert await lettered(broker) == list(range(len(values)))


@pytest.mark.parametrize(
    ("topic", "configs", "reason"),
    [
        ("dlq.b", None, "does not exist"),
        ("dlq.b", {}, f"set {ENABLE}=true"),
        ("dlq.b", {ENABLE: "true", "cleanup.policy": "compact"}, "has no key"),
        ("payments", {ENABLE: "true"}, "must begin with 'dlq.'"),
    ],
)
def test_job_is_kept_while_its_letter_cannot_be_written(topic, configs, reason, caplog):
    @with_share_group()
    async def test(broker):
        if configs is not None:
            await broker.log.create_topic(topic, configs=configs)
        await set_configs(broker, {NAME: topic})
        await append(broker, b"bad")
        member = await reject_all(broker)
        await append(broker, b"good")
        assert await member.acquire() == [(1, 1, 1)]
        assert await member.acquire((1, 1, ACCEPT)) == []
        await asyncio.sleep(3 * SWEEP_S)
        assert start_offset(broker) == 0
        assert caplog.text.count(reason) == 1
        await enable(broker)
        await asyncio.sleep(SWEEP_S)
        assert await lettered(broker) == [0]
        assert start_offset(broker) == 2

    test()


@with_share_group()
async def test_cluster_can_create_a_topic_of_any_name(broker):
    configs = {
        "errors.deadletterqueue.topic.name.prefix": "",
        "errors.deadletterqueue.auto.create.topics.enable": "true",
    }
    assert (await set_configs(broker, configs, 4, "")).error_code is ErrorCode.none
    await set_configs(broker, {NAME: "failed"})
    await append(broker, b"bad")
    await reject_all(broker)
    assert await lettered(broker, "failed") == [0]


@with_share_group(lambda: {"dead_letter_auto_create": True, "dead_letter_topic_prefix": "failed-"})
async def test_settings_name_the_prefix_and_create_the_topic(broker):
    await set_configs(broker, {NAME: "failed-a"})
    await append(broker, b"bad")
    await reject_all(broker)
    assert await lettered(broker, "failed-a") == [0]


class Level:
    """The format level that all brokers know. Level 10 writes letters under an intent."""

    def __init__(self, number):
        self.number = number

    def options(self):
        return {"known_level": lambda: self.number}


def replace_letter_write(broker, monkeypatch, replacement):
    """Pass the next write of letters to `replacement`, as a function that does the write."""
    log = broker.log
    append_all, save_documents = log.append_all, log.save_documents

    async def replace(write):
        monkeypatch.undo()
        return await replacement(write)

    async def save(documents, **options):
        write = partial(save_documents, documents, **options)
        return await (replace(write) if options.get("batches") else write())

    monkeypatch.setattr(log, "save_documents", save)
    monkeypatch.setattr(log, "append_all", lambda batches: replace(partial(append_all, batches)))


@pytest.mark.parametrize("levels", [(10, 10), (10, 11), (11, 11)])
@pytest.mark.parametrize("arrival", ["never", "at once", "after the next"])
@pytest.mark.parametrize("restarts", [False, True])
def test_h6_write_with_an_unknown_outcome_gives_one_letter(levels, arrival, restarts, monkeypatch):
    level, late = Level(levels[0]), []

    async def time_out(write):
        late.append(write)
        if arrival == "at once":
            await write()
        raise Indeterminate("no response")

    @with_share_group(level.options)
    async def test(broker):
        await enable(broker)
        await append(broker, b"bad", b"worse")
        replace_letter_write(broker, monkeypatch, time_out)
        await reject_all(broker)
        await asyncio.sleep(1)
        (write,) = late
        level.number = levels[1]
        await broker.log.create_topic("dlq.b", configs={ENABLE: "true"})
        await set_configs(broker, {NAME: "dlq.b"})
        if restarts:
            forget_memory(broker)
        await asyncio.sleep(SWEEP_S)
        if arrival == "after the next":
            with suppress(Conflict):
                await write()
        assert await lettered(broker) + await lettered(broker, "dlq.b") == [0, 1]
        assert (start_offset(broker), broker.log.state.level) == (2, levels[1])

    test()


@pytest.mark.parametrize("first_level", [10, 11])
def test_letters_do_not_wait_for_a_quiet_topic(first_level):
    """At level 10 they do, and the intent that is left must not starve them after the upgrade."""
    level, order = Level(first_level), ScriptedOrder()
    order.delay("append", 0.01)

    async def produce(broker, tasks):
        while True:
            tasks.create_task(broker.log.append(TopicPartition("dlq.a", 0), batch_of()))
            await asyncio.sleep(0.003)

    @with_share_group(lambda: level.options() | {"order": order})
    async def test(broker):
        await enable(broker)
        await append(broker, b"bad", b"worse")
        async with asyncio.TaskGroup() as tasks:
            producer = tasks.create_task(produce(broker, tasks))
            await reject_all(broker)
            await asyncio.sleep(1)
            if first_level == 10:
                assert start_offset(broker) == 0
                level.number = 11
                await asyncio.sleep(SWEEP_INTERVAL_S)
            assert start_offset(broker) == 2
            producer.cancel()
        assert len([one for one in await letters(broker) if one.headers]) == 2

    test()


@with_share_group(delivery_count_limit="2")
async def test_offsets_that_compaction_has_removed_get_no_letters(broker):
    await enable(broker)
    records = [RecordFields(0, None, b"job", [])] * 6
    compacted = rebased(encode_batch(records, Compression.LZ4), 0, omitted_deltas=[0, 2, 3, 5])
    await broker.log.append(A, compacted, record_count=6)
    for name in ("m1", "m2"):
        assert [run[:2] for run in await Member(broker, name).acquire()] == [(1, 1), (4, 4)]
        await asyncio.sleep(LOCK_S)
    await asyncio.sleep(SWEEP_S)
    await Member(broker).acquire()
    assert (await lettered(broker), start_offset(broker)) == ([1, 4], 6)


@with_share_group(delivery_count_limit="2")
async def test_last_delivery_that_hangs_gets_its_letter_without_a_fetch(broker):
    await enable(broker)
    await append(broker, b"poison")
    member = Member(broker)
    await member.acquire()
    assert await member.acquire((0, 0, RELEASE)) == [(0, 0, 2)]
    await asyncio.sleep(LOCK_S - 5)
    assert await lettered(broker) == []
    await asyncio.sleep(5 + SWEEP_S)
    assert await lettered(broker) == [0]


@with_share_group()
async def test_record_that_retention_deletes_still_gets_its_letter(broker):
    await set_configs(broker, {NAME: "dlq.a"})
    await append(broker, b"bad")
    member = await reject_all(broker)
    await append(broker, b"deleted")
    await append(broker, b"kept")
    await broker.log.delete_records(A, 2)
    assert await member.acquire() == [(2, 2, 1)]
    await member.acknowledge((2, 2, REJECT))
    await enable(broker, copies=True)
    await asyncio.sleep(SWEEP_S)
    assert await lettered(broker) == [0, 2]
    assert [one.value for one in await letters(broker)] == [None, b"kept"]
    assert (await letters(broker))[0].headers[-1] == (CHECKSUM, b"none")


@with_share_group()
async def test_removing_the_topic_from_the_group_drops_the_waiting_records(broker):
    await set_configs(broker, {NAME: "dlq.a"})
    await append(broker, b"bad")
    await reject_all(broker)
    await asyncio.sleep(1)
    await set_configs(broker, {NAME: ""})
    await asyncio.sleep(SWEEP_S)
    assert start_offset(broker) == 1


@with_share_group()
async def test_internal_topic_is_refused_for_dead_letters(broker):
    assert "must not start with '__'" in (await set_configs(broker, {NAME: "__a"})).error_message


@with_share_group(redelivery_backoff_ms="1000")
async def test_delay_doubles_with_each_attempt(broker):
    await append(broker, b"poison")
    member, loop, waits_s = Member(broker), asyncio.get_running_loop(), []
    await member.acquire()
    for count in range(2, 6):
        await member.acknowledge((0, 0, RELEASE))
        start_s = loop.time()
        assert await member.acquire(max_wait=20_000) == [(0, 0, count)]
        waits_s.append(round(loop.time() - start_s))
    assert waits_s == [1, 2, 4, 8]


@with_share_group(redelivery_backoff_ms="600000", partition_max_record_locks="100")
async def test_any_number_of_jobs_pass_a_delayed_one(broker):
    await append(broker, b"poison")
    member = Member(broker)
    await member.acquire()
    await member.acknowledge((0, 0, RELEASE))
    for first in range(1, 1000, 50):
        await append(broker, *[b"good"] * 50)
        assert await member.acquire() == [(first, first + 49, 1)]
        await member.acknowledge((first, first + 49, (ACCEPT + REJECT) * 25))
    document = decode_share_partition(stored(broker))
    assert (len(document.runs), document.lag(0, 1001)) == (2, 1)
    forget_memory(broker)
    assert await member.acquire() == []
    await asyncio.sleep(600)
    assert await Member(broker, "next").acquire() == [(0, 0, 2)]


@with_share_group()
async def test_letter_reads_only_the_batch_of_its_job(broker):
    await enable(broker, copies=True)
    for _ in range(50):
        await append(broker, b"job")
    member, reader, batch_counts = Member(broker), broker.log._reader, []
    await member.acquire(max_records=1)

    async def fetch(*args, fetch=reader.fetch, **options):
        batch_counts.append(len(batches := await fetch(*args, **options)))
        return batches

    with mock.patch.object(reader, "fetch", fetch):
        await member.acknowledge((0, 0, REJECT))
        await asyncio.sleep(1)
    assert batch_counts == [1]
    assert [letter.value for letter in await letters(broker)] == [b"job"]
