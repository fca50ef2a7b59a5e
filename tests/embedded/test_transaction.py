"""Transactions in the embedded log."""

import pytest

from tests.support.embedded_memory import with_log
from tidings.embedded import EmbeddedLog, NewRecord
from tidings.errors import InvalidRequest, UnknownTopicOrPartition
from tidings.types import Offset, TopicPartition


async def values(log: EmbeddedLog, topic: str) -> list[bytes | None]:
    return [record.value async for record in log.read(topic)]


def test_transaction_writes_records_and_offsets_in_one_entry() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("orders")
        await log.create_topic("payments", 2)
        order = await log.append("orders", b"two apples")
        next_slot = log._log.state.next_slot
        async with log.transaction() as transaction:
            transaction.append("payments", b"paid", key=b"k")
            transaction.append_many("orders", [b"a pear", NewRecord(b"a plum")])
            transaction.commit("billing", order)
            assert await values(log, "payments") == []
        assert log._log.state.next_slot == next_slot + 1
        assert await values(log, "payments") == [b"paid"]
        assert await log.committed("billing", "orders") == {0: 1}
        appended = [(record.topic, record.offset, record.value) for record in transaction.records]
        assert appended == [
            ("payments", 0, b"paid"),
            ("orders", 1, b"a pear"),
            ("orders", 2, b"a plum"),
        ]

    with_log(scenario)


def test_transaction_batches_single_appends_in_order() -> None:
    """With one batch per record, few records would fit in a transaction."""

    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        expected = [b"%d" % number for number in range(20_000)]
        async with log.transaction() as transaction:
            for value in expected:
                transaction.append("a", value, partition=1)
            transaction.append_many("a", [b"x", b"y"], partition=1, compression="gzip")
            transaction.append("a", b"z", partition=1)
            transaction.append("a", b"other", partition=0)
        expected += [b"x", b"y", b"z"]
        assert [record.value async for record in log.read("a", partition=1)] == expected
        assert [record.value for record in transaction.records] == [*expected, b"other"]
        batches = await log._log.fetch(TopicPartition("a", 1), Offset(0), 2**30)
        assert len(batches) == 3

    with_log(scenario)


def test_transaction_is_discarded_if_block_raises() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        with pytest.raises(ZeroDivisionError):  # noqa: PT012 -- the whole block is under test
            async with log.transaction() as transaction:
                transaction.append("a", b"x")
                1 / 0  # noqa: B018 -- raises on purpose
        assert await values(log, "a") == []

    with_log(scenario)


def test_transaction_with_unknown_topic_appends_nothing() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        with pytest.raises(UnknownTopicOrPartition):  # noqa: PT012 -- the whole block is under test
            async with log.transaction() as transaction:
                transaction.append("a", b"x")
                transaction.append("nowhere", b"x")
        assert await values(log, "a") == []

    with_log(scenario)


def test_transaction_refuses_records_outside_its_block() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        transaction = log.transaction()
        with pytest.raises(InvalidRequest, match="async with"):
            transaction.append("a", b"x")
        async with transaction:
            pass
        assert transaction.records == []
        with pytest.raises(InvalidRequest, match="async with"):
            transaction.commit("g")

    with_log(scenario)
