"""The copy from Kafka, on virtual time. `make migration` runs it against Apache Kafka."""

import asyncio
from contextlib import suppress
from itertools import count, product
from random import Random

import pytest

from tests.support.kafka.copied_cluster import (
    DAY_MS,
    FETCH,
    ORDERS,
    PRICES,
    Copy,
    Killed,
    ScriptedOperator,
    append,
    begin,
    client_of,
    contents,
    end,
    source,
    start_offsets,
)
from tests.support.kafka.single_broker import working_broker
from tests.support.sweeps import sample
from tests.support.virtual_time import on_virtual_time
from tidings.client.acls import acls, add_acls
from tidings.client.errors import BrokerRefused
from tidings.client.quotas import change_quota, quotas
from tidings.client.share_offsets import move_share_group
from tidings.deployment.standalone import new_memory
from tidings.errors import Corrupt, Fenced, InvalidRequest, Unavailable
from tidings.maintenance.copy.destination_log import running_log
from tidings.maintenance.kafka_copy import copier, metadata, records
from tidings.maintenance.kafka_copy.batches import fillers
from tidings.maintenance.kafka_copy.snapshot import Diverged
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.security.acls import (
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)


async def write_history(broker, rng):
    """Write overlapping transactions, delete records, and let compaction run."""
    transactions = []
    for step in range(25):
        name = rng.choice([ORDERS, PRICES, ORDERS._replace(partition=1)])
        size = rng.choice([1, 1, 50, 40_000])
        pairs = {b"%d" % rng.randrange(12): rng.randbytes(size) for _ in range(rng.randint(1, 4))}
        transaction = await begin(broker, str(step)) if rng.random() < 0.5 else None
        await append(broker, name, pairs, codec=rng.choice([*Compression]), transaction=transaction)
        transactions += filter(None, [transaction])
        while transactions and (step == 24 or rng.random() < 0.4):
            ended = transactions.pop(rng.randrange(len(transactions)))
            await end(broker, ended, is_commit=rng.random() < 0.5)
    await broker.log.delete_records(ORDERS, rng.randint(0, broker.log.state.end_offset(ORDERS)))
    await asyncio.sleep(3)


@pytest.mark.parametrize("seed", range(sample(3, sweep=8)))
@on_virtual_time
async def test_records_keep_their_offsets_across_kills_and_lost_connections(seed, monkeypatch):
    rng, copy = Random(seed), Copy()
    monkeypatch.setattr(records, "FETCH_BYTES_MAX", rng.choice([1, 500, 10**6]))

    async def fail(api_key):
        if api_key == FETCH and rng.random() < 0.15:
            raise rng.choice([Killed, ConnectionResetError])

    async with source() as broker:
        await write_history(broker, rng)
        await copy.interrupt(broker)
        await write_history(broker, rng)
        while not copy.is_released:
            with suppress(Killed):
                await copy.run(broker, before=fail)
        expected = await contents(broker)
    async with working_broker(copy.stores, compaction_interval_ms=1000) as new:
        # The source has compacted records that were already copied.
        await asyncio.sleep(3)
        assert await contents(new, committed=False) == expected


@on_virtual_time
async def test_only_a_batch_after_a_gap_is_changed():
    copy = Copy()
    async with source() as broker:
        transaction = await begin(broker, "shop")
        for own in (None, transaction, None, None):
            await append(broker, ORDERS, {b"a": b"1"}, codec=Compression.GZIP, transaction=own)
        await end(broker, transaction, is_commit=False)
        await copy.run(broker)
        originals = [batch.data[16:] for batch in await broker.log.fetch(ORDERS, 0, 10**6)]
    async with working_broker(copy.stores) as new:
        stored = await new.log.fetch(ORDERS, 0, 10**6)
        assert [batch.data[16:] in originals for batch in stored] == [True, False, True, True]
        assert not new.log.state.partitions[ORDERS].producers.known


@pytest.mark.parametrize("start", [0, 2**33, 2**33 + 1, 2**33 + 2])
@on_virtual_time
async def test_offsets_beyond_the_range_of_a_batch_are_kept(start):
    copy = Copy()
    async with source(retention_ms=-1) as broker:
        await broker.log.append_all(list(fillers(ORDERS, 0, 2**33)))
        await append(broker, ORDERS, {b"a": b"1", b"b": b"2"})
        await broker.log.delete_records(ORDERS, start)
        await copy.run(broker)
        assert await copy.contents() == await contents(broker)


@on_virtual_time
async def test_snapshot_ends_before_an_open_transaction():
    copy = Copy()
    async with source() as broker:
        aborted, unfinished = await begin(broker, "a"), await begin(broker, "b")
        for transaction in (None, aborted, unfinished, None):
            await append(broker, ORDERS, {b"a": b"1"}, transaction=transaction)
        await end(broker, aborted, is_commit=False)
        await broker.log.commit_offsets("eager", {ORDERS: 4})
        await copy.run(broker)
        assert await copy.contents() == await contents(broker)
    async with working_broker(copy.stores) as new:
        assert new.log.state.committed_offset("eager", ORDERS) == 2


@on_virtual_time
async def test_snapshot_has_a_key_that_is_compacted_while_it_is_read():
    copy, fetches = Copy(), count()

    async def overwrite(api_key):
        if api_key == FETCH and next(fetches) == 0:
            await append(broker, PRICES, {b"a": b"2"})
            await asyncio.sleep(3)

    async with source() as broker:
        await append(broker, PRICES, {b"a": b"1", b"b": b"1"})
        await copy.run(broker, before=overwrite)
        assert await copy.contents() == await contents(broker)


@pytest.mark.parametrize(
    "use", ["operator", "records", "commits", "transaction", "pending offsets"]
)
@on_virtual_time
async def test_move_does_not_end_while_the_source_is_used(use):
    copy, is_confirmed = Copy(), use != "operator"
    async with source() as broker:
        transaction = await begin(broker, "shop")
        await append(broker, ORDERS, {b"a": b"1"})
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        if use == "transaction":
            await append(broker, ORDERS, {b"a": b"1"}, transaction=transaction)
        if use == "pending offsets":
            await broker.log.commit_offsets("billing", {ORDERS: 1}, transaction=transaction)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(copy.run(broker, lambda: is_confirmed))
            for offset in range(5):
                if use == "records":
                    await append(broker, ORDERS, {b"a": b"1"})
                if use == "commits":
                    await broker.log.commit_offsets("billing", {ORDERS: offset})
                await asyncio.sleep(1.5)
            assert not copy.is_released
            if use in ("transaction", "pending offsets"):
                await end(broker, transaction, is_commit=True)
            await broker.log.create_topic("late")
            await broker.log.create_partitions(ORDERS.topic, 3)
            await broker.log.alter_topic(ORDERS.topic, {"retention.ms": "-1"})
            is_confirmed = True
        assert await copy.contents() == await contents(broker)
        committed = broker.log.state.committed_offset("billing", ORDERS)
    async with working_broker(copy.stores) as new:
        assert new.log.state.committed_offset("billing", ORDERS) == committed
        assert new.log.state.topics[ORDERS.topic].configs["retention.ms"] == "-1"


@on_virtual_time
async def test_record_that_arrives_in_the_last_round_is_copied(monkeypatch):
    copy, write = Copy(), metadata.replace_groups_and_documents

    async def write_late(*arguments):
        monkeypatch.undo()
        await append(broker, ORDERS, {b"late": b""})
        await write(*arguments)

    monkeypatch.setattr(ScriptedOperator, "needs_account", False)
    monkeypatch.setattr(metadata, "replace_groups_and_documents", write_late)
    async with source() as broker:
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        await copy.run(broker, lambda: True)
        assert await copy.contents() == await contents(broker)


@on_virtual_time
async def test_configs_groups_acls_and_quotas_are_copied_without_a_write_to_the_source():
    copy, admin = Copy(), {"super_users": ("User:ANONYMOUS",)}
    defaults = (("max.message.bytes", "5000000"),)
    acl = topic_acl("User:ann", Operation.READ, Permission.ALLOW)
    async with source(retention_ms=90 * DAY_MS, topic_defaults=defaults, **admin) as broker:
        old = await client_of(broker)
        await append(broker, ORDERS, {b"a": b"1", b"b": b"2"})
        await add_acls(old, [acl])
        await change_quota(old, {"user": "ann"}, {"producer_byte_rate": 1000})
        await move_share_group(old, "workers", {ORDERS: 1})
        await broker.log.commit_offsets("billing", {ORDERS: 1}, details={ORDERS: (7, "note")})
        slot = broker.log.state.next_slot
        account = await copy.run(broker)
        assert broker.log.state.next_slot == slot
        async with working_broker(copy.stores, **admin) as new:
            client, topic = await client_of(new), new.log.state.topics[ORDERS.topic]
            assert await acls(client, AclFilter()) == [acl]
            assert await quotas(client) == await quotas(old)
            assert await start_offsets(client.first, "workers") == {ORDERS: 1}
            commit = new.log.state.groups["billing"].committed[ORDERS]
            assert (commit.offset, commit.leader_epoch, commit.metadata) == (1, -1, "note")
            assert topic.topic_id not in broker.log.state.topic_ids
            assert topic.configs["max.message.bytes"] == "5000000"
            assert topic.configs["retention.ms"] == str(90 * DAY_MS)
            assert new.configs.topic_defaults["retention.ms"] == str(90 * DAY_MS)
    for warning in ("--super-users", "passwords", "message.max.bytes=5000000"):
        assert sum(warning in note for note in account.notes) == 1


def topic_acl(principal, operation, permission):
    return Acl(
        ResourceType.TOPIC, "orders", PatternType.LITERAL, principal, "*", operation, permission
    )


@pytest.mark.parametrize("allowed", [Operation.READ, Operation.DESCRIBE_CONFIGS])
@on_virtual_time
async def test_visible_topic_needs_readable_records_and_configs(allowed):
    async with source(allow_everyone_if_no_acl_found=True) as broker:
        await append(broker, ORDERS, {b"a": b"1"})
        rights = [
            topic_acl("User:*", one, Permission.ALLOW) for one in (allowed, Operation.DESCRIBE)
        ]
        await add_acls(await client_of(broker), rights)
        with pytest.raises(BrokerRefused, match="TOPIC_AUTHORIZATION_FAILED"):
            await Copy().run(broker)


@on_virtual_time
async def test_selection_brings_schemas_and_only_its_own_offsets():
    copy = Copy()
    async with source() as broker:
        await broker.log.create_topic("_schemas")
        await broker.log.commit_offsets("both", {ORDERS: 0, PRICES: 0})
        await broker.log.commit_offsets("other", {PRICES: 0})
        with pytest.raises(InvalidRequest, match="no topic order "):
            await copy.run(broker, included=["order"])
        await copy.run(broker, included=["ord*"])
    async with working_broker(copy.stores) as new:
        assert sorted(new.log.state.topics) == ["_schemas", "orders"]
        assert [[*group.committed] for group in new.log.state.groups.values()] == [[ORDERS]]


@pytest.mark.parametrize("batch_sizes", [[1], [1, 1], [1, 1, 1], [1, 2]])
@on_virtual_time
async def test_truncated_partition_is_an_error_even_if_it_has_grown_again(batch_sizes):
    copy = Copy()
    async with source() as broker:
        await append(broker, ORDERS, {b"a": b"1"})
        await append(broker, ORDERS, {b"lost": b"1"})
        await copy.interrupt(broker)
    async with source() as replica:
        for size in batch_sizes:
            await append(replica, ORDERS, dict.fromkeys([b"a", b"b"][:size], b"1"))
        for _ in range(2):
            with pytest.raises(Diverged, match="partition 0 of orders was truncated"):
                await copy.run(replica)
    assert not copy.is_released


@on_virtual_time
async def test_deleted_or_recreated_topic_is_an_error_until_it_is_excluded():
    copy = Copy()
    async with source() as broker:
        await copy.interrupt(broker)
        with pytest.raises(Diverged, match="--topic now omits"):
            await copy.run(broker, included=["prices"])
        await broker.log.delete_topic(ORDERS.topic)
        with pytest.raises(Diverged, match="orders was deleted at"):
            await copy.run(broker)
        await broker.log.create_topic(ORDERS.topic, 2)
        with pytest.raises(Diverged, match="recreated"):
            await copy.run(broker)
        await copy.run(broker, excluded=["orders"])
    assert list(await copy.contents()) == ["prices"]


@pytest.mark.parametrize("value", [None, b"2"])
@on_virtual_time
async def test_long_interruption_is_an_error_if_it_missed_a_tombstone(value):
    copy = Copy()
    async with source() as broker:
        await broker.log.alter_topic(PRICES.topic, {"delete.retention.ms": "1000"})
        await append(broker, PRICES, {b"a": b"1", b"b": b"1"})
        await copy.interrupt(broker)
        for pairs in ({b"a": value}, {b"c": b"1"}, {b"c": b"2"}):
            await append(broker, PRICES, pairs)
            await asyncio.sleep(3)
        # Neither this nor a second attempt brings the tombstone back.
        await broker.log.alter_topic(PRICES.topic, {"delete.retention.ms": None})
        for _ in range(2 * (value is None)):
            with pytest.raises(Diverged, match="has missed tombstones"):
                await copy.run(broker)
        if value is not None:
            await copy.run(broker)
    assert copy.is_released is (value is not None)


@on_virtual_time
async def test_retention_that_overtakes_the_copy_is_no_error():
    copy = Copy()

    async def expire(api_key):
        if api_key == FETCH:
            await broker.log.delete_records(ORDERS, 3)

    async with source() as broker:
        await append(broker, ORDERS, {b"a": b"1"})
        await copy.interrupt(broker)
        for _ in range(3):
            await append(broker, ORDERS, {b"a": b"1"})
        await copy.run(broker, before=expire)
        assert await copy.contents() == await contents(broker)


@on_virtual_time
async def test_topic_that_keeps_expiring_does_not_end_the_rounds_of_others(monkeypatch):
    copy, fetches = Copy(), count()
    monkeypatch.setattr(records, "FETCH_BYTES_MAX", 1)

    async def expire(api_key):
        if api_key == FETCH and next(fetches) < 100:
            await append(broker, PRICES, {b"a": b"1"})
            await append(broker, PRICES, {b"a": b"1"})
            await broker.log.delete_records(PRICES, broker.log.state.end_offset(PRICES) - 1)

    async with source() as broker:
        await broker.log.alter_topic(PRICES.topic, {"cleanup.policy": "delete"})
        await append(broker, PRICES, {b"a": b"1"})
        for _ in range(10):
            await append(broker, ORDERS, {b"a": b"1"})
        cluster = await client_of(broker, expire)
        monkeypatch.setattr(cluster, "reconnect", lambda: pytest.fail("a round has failed"))
        await copy.run(broker, cluster=cluster)
        assert next(fetches) < 100
        assert (await copy.contents())["orders"] == (await contents(broker))["orders"]


@pytest.mark.parametrize("is_commit", [True, False])
@on_virtual_time
async def test_trim_within_a_batch_of_an_open_transaction_is_no_truncation(is_commit):
    copy = Copy()
    async with source() as broker:
        transaction = await begin(broker, "shop")
        await append(broker, ORDERS, dict.fromkeys([b"a", b"b", b"c"]), transaction=transaction)
        await broker.log.delete_records(ORDERS, 1)
        await copy.interrupt(broker)
        await end(broker, transaction, is_commit=is_commit)
        await copy.interrupt(broker)
        await copy.run(broker)
        assert await copy.contents() == await contents(broker)


@on_virtual_time
async def test_new_leader_that_missed_a_trim_in_an_open_transaction_is_no_error():
    copy = Copy()
    for is_trimmed in (True, False):
        async with source() as broker:
            await append(
                broker, ORDERS, {b"a": b"", b"b": b""}, transaction=await begin(broker, "a")
            )
            if is_trimmed:
                await broker.log.delete_records(ORDERS, 1)
                await copy.interrupt(broker)
            else:
                await copy.run(broker)
    assert (await copy.contents())["orders"] == ({0: 1, 1: 0}, {0: 1, 1: 0}, [])


@pytest.mark.parametrize("seed", range(sample(3, sweep=40)))
@on_virtual_time
async def test_trims_between_any_two_requests_are_no_error(seed):
    rng, copy, is_confirmed = Random(seed), Copy(), False

    async def trim(_api_key):
        if not is_confirmed and rng.random() < 0.2:
            name = rng.choice([ORDERS, PRICES])
            start, stop = broker.log.state.log_start_offset(name), broker.log.state.end_offset(name)
            await broker.log.delete_records(name, rng.randint(start, stop))

    async with source() as broker:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(copy.run(broker, lambda: is_confirmed, before=trim))
            for step in range(20):
                transaction = await begin(broker, str(step))
                for name, own in product([ORDERS, PRICES], [None, transaction]):
                    await append(
                        broker, name, dict.fromkeys([b"a", b"b", b"c"], b""), transaction=own
                    )
                await asyncio.sleep(rng.random())
                await end(broker, transaction, is_commit=rng.random() < 0.5)
            is_confirmed = True
        assert (await copy.contents())["orders"] == (await contents(broker))["orders"]


@pytest.mark.parametrize("gap", [2**31, 2**32 - 1, 2**33 + 5])
@on_virtual_time
async def test_gap_that_no_batch_can_absorb_has_no_empty_batches(gap):
    copy = Copy()
    async with source(retention_ms=-1) as broker:
        for _ in range(2):
            await append(broker, ORDERS, {b"a": b"1"})
            start = broker.log.state.end_offset(ORDERS)
            await broker.log.append_all(list(fillers(ORDERS, start, start + gap)))
        await append(broker, ORDERS, {b"a": b"2"})
        await copy.interrupt(broker)
        await copy.run(broker)
        assert await copy.contents() == await contents(broker)
    async with working_broker(copy.stores) as new:
        stored = await new.log.fetch(ORDERS, 0, 10**6)
        assert [batch.base_offset for batch in stored] == [0, gap + 1, 2 * gap + 2]


@on_virtual_time
async def test_expired_records_are_copied_with_a_warning():
    copy = Copy()
    async with source(retention_ms=1) as broker:
        await append(broker, ORDERS, {b"a": b"1"})
        await asyncio.sleep(1)
        account = await copy.run(broker, lambda: True)
    assert any("orders are beyond their retention" in line for line in account.lines())
    async with running_log(copy, broker.clock, Random(9)) as log:
        assert log.state.log_start_offset(ORDERS) == 0


@on_virtual_time
async def test_blob_that_reads_back_differently_fails_the_copy(monkeypatch):
    copy = Copy()
    put = copy.blobs.put
    monkeypatch.setattr(copy.blobs, "put", lambda name, data: put(name, data[:-1] + b"?"))
    async with source() as broker:
        await append(broker, ORDERS, {b"a": bytes(500_000)})
        with pytest.raises(Corrupt, match="as it was written"):
            await copy.run(broker)
        monkeypatch.undo()
        await copy.run(broker)
        assert await copy.contents() == await contents(broker)


@on_virtual_time
async def test_last_round_notices_missing_offsets(monkeypatch):
    async with source() as broker:
        await broker.log.commit_offsets("billing", {ORDERS: 0})
        monkeypatch.setattr(metadata, "in_parts", lambda *_: asyncio.sleep(0, []))
        with pytest.raises(Corrupt, match="offsets of group billing"):
            await Copy().run(broker)


@on_virtual_time
async def test_source_that_stays_down_ends_the_copy(monkeypatch):
    async def fail(api_key):
        if api_key == FETCH:
            raise ConnectionResetError

    monkeypatch.setattr(copier, "FAILURE_S_MAX", 3)
    async with source() as broker:
        await append(broker, ORDERS, {b"a": b"1"})
        with pytest.raises(Unavailable, match="again to resume"):
            await Copy().run(broker, before=fail)


@on_virtual_time
async def test_destination_belongs_to_one_source_and_one_process():
    copy = Copy()

    async def take_over(api_key):
        if api_key == FETCH:
            await copy.run(broker)

    async with source() as broker, working_broker(new_memory("other")) as other:
        await copy.interrupt(broker)
        with pytest.raises(InvalidRequest, match="another cluster"):
            await copy.run(other)
        await append(broker, ORDERS, {b"a": b"1"})
        with pytest.raises(Fenced):
            await copy.run(broker, before=take_over)
        with pytest.raises(InvalidRequest, match="already holds other data"):
            await copy.run(broker)
        assert await copy.contents() == await contents(broker)
