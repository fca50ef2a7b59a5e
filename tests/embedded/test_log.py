"""The embedded log's guarantees, on in-memory stores and virtual time."""

import asyncio
import itertools
from datetime import UTC, datetime
from enum import IntEnum

import pytest

import tidings
from tests.support.embedded_memory import NOW_MS, with_log
from tidings.embedded import EmbeddedLog, NewRecord, Reading, Record, TopicInfo
from tidings.errors import Conflict, InvalidRequest, OffsetOutOfRange, UnknownTopicOrPartition

HOUR_MS = 60 * 60 * 1000


async def values(reader: Reading) -> list[bytes | None]:
    return [record.value async for record in reader]


# Topics -----------------------------------------------------------------------------------------


def test_create_expand_and_delete_topic() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        assert await log.create_topic("a", 2, configs={"retention.ms": "1000"})
        assert not await log.create_topic("a", 5)
        await log.create_partitions("a", 3)
        assert await log.topics() == {"a": TopicInfo(3, {"retention.ms": "1000"})}
        await log.delete_topic("a")
        assert await log.topics() == {}

    with_log(scenario)


@pytest.mark.parametrize(
    ("topic", "partitions", "configs"),
    [
        ("", 1, {}),
        ("no spaces", 1, {}),
        ("a_b", 1, {}),
        ("new", 0, {}),
        ("new", 10_001, {}),
        ("new", 1, {"retention.hours": "1"}),
        ("new", 1, {"retention.ms": "soon"}),
    ],
)
def test_create_topic_rejects_invalid_arguments(
    topic: str, partitions: int, configs: dict[str, str]
) -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a.b")
        with pytest.raises(InvalidRequest):
            await log.create_topic(topic, partitions, configs=configs)
        assert list(await log.topics()) == ["a.b"]

    with_log(scenario)


@pytest.mark.parametrize(
    "call",
    [
        lambda log: log.create_topic("new", "3"),
        lambda log: log.create_topic("new", 3.0),
        lambda log: log.create_topic("new", configs={"retention.ms": 1000}),
        lambda log: log.create_topic("new", configs=["retention.ms"]),
        lambda log: log.create_topic(5),
        lambda log: log.create_partitions("a", 2.5),
        lambda log: log.delete_topic(b"a"),
        lambda log: log.append("a", "text"),
        lambda log: log.append("a", b"x", partition=0.0),
        lambda log: log.append("a", b"x", timestamp_ms=1.5),
        lambda log: log.append("a", b"x", timestamp_ms=2**70),
        lambda log: log.append("a", b"x", headers=[(b"key", b"value")]),
        lambda log: log.append("a", b"x", commit=("g", 7)),
        lambda log: log.commit("g", Record("a", 0, 1.5, 0, None, None)),
        lambda log: log.commit_offsets(b"g", "a", {0: 1}),
        lambda log: log.commit_offsets("\ud800", "a", {0: 1}),
        lambda log: log.commit_offsets("g", "a", {"0": 1}),
        lambda log: log.commit_offsets("g", "a", {0: 1.5}),
        lambda log: log.commit_offsets("g", "a", {0: 2**64}),
        lambda log: log.commit_offsets("g", "a", [1]),
    ],
)
def test_wrong_argument_type_is_rejected_without_writing(call) -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        slot = log._log.state.next_slot
        with pytest.raises(InvalidRequest):
            await call(log)
        assert log._log.state.next_slot == slot
        await log.append("a", b"goes on")

    with_log(scenario)


def test_int_subclasses_are_accepted() -> None:
    class Partition(IntEnum):
        FIRST = 0

    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        record = await log.append("a", b"x", partition=Partition.FIRST)
        await log.commit_offsets("g", "a", {Partition.FIRST: True})
        assert (record.partition, await log.committed("g", "a")) == (0, {0: 1})

    with_log(scenario)


def test_compacted_topic_rejects_record_without_key() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", configs={"cleanup.policy": "compact"})
        with pytest.raises(InvalidRequest, match="no key"):
            await log.append("a", b"value")
        await log.append("a", b"value", key=b"key")
        assert await values(log.read("a")) == [b"value"]

    with_log(scenario)


def test_unknown_topic_error_names_the_topic() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        for call in (log.append("gone", b""), log.offsets("gone"), log.committed("g", "gone")):
            with pytest.raises(UnknownTopicOrPartition, match="gone"):
                await call
        with pytest.raises(UnknownTopicOrPartition, match="create_topic"):
            log.read("gone")

    with_log(scenario)


# Records ----------------------------------------------------------------------------------------


def test_append_returns_the_stored_record() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        headers = [("h", b"1"), ("h", None), ("\u00fc", b"")]
        first = await log.append("a", b"v", key=b"k", headers=headers, timestamp_ms=5)
        second = await log.append("a", None)
        assert first == Record("a", 0, 0, 5, b"k", b"v", tuple(headers))
        assert second == Record("a", 0, 1, NOW_MS, None, None)
        assert [record async for record in log.read("a")] == [first, second]
        assert await log.offsets("a") == {0: range(2)}

    with_log(scenario)


@pytest.mark.parametrize("compression", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_append_many_preserves_order(compression: str) -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 3)
        new_records = [
            NewRecord(b"v%d" % number, key=b"%d" % (number % 7)) for number in range(100)
        ]
        appended = await log.append_many("a", new_records, compression=compression)  # type: ignore[arg-type]  # the value is a valid codec
        assert [(record.key, record.value) for record in appended] == [
            (record.key, record.value) for record in new_records
        ]
        fetched = [record async for record in log.read("a")]
        position = lambda record: (record.partition, record.offset)  # noqa: E731
        assert sorted(fetched, key=position) == sorted(appended, key=position)
        assert {record.partition for record in fetched} == {0, 1, 2}

    with_log(scenario)


def test_records_with_same_key_share_partition_and_keep_order() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 8)
        appended = [await log.append("a", b"%d" % number, key=b"k") for number in range(10)]
        assert len({record.partition for record in appended}) == 1
        assert await values(log.read("a")) == [b"%d" % number for number in range(10)]

    with_log(scenario)


def test_keyless_records_rotate_partitions_per_call() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        appended = [await log.append_many("a", [b"1", b"2"]) for _ in range(4)]
        assert [[record.partition for record in call] for call in appended] == [
            [0, 0],
            [1, 1],
            [0, 0],
            [1, 1],
        ]

    with_log(scenario)


def test_append_many_splits_batches_at_max_message_bytes() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", configs={"max.message.bytes": "2000"})
        appended = await log.append_many("a", [b"x" * 900] * 5)
        assert [record.offset for record in appended] == list(range(5))
        assert [record async for record in log.read("a")] == appended

    with_log(scenario)


def test_append_many_appends_nothing_if_one_record_is_too_large() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", configs={"max.message.bytes": "2000"})
        with pytest.raises(InvalidRequest, match=r"max\.message\.bytes"):
            await log.append_many("a", [b"small", b"x" * 3000])
        assert await log.offsets("a") == {0: range(0)}
        assert await log.append_many("a", []) == []

    with_log(scenario)


@pytest.mark.parametrize(
    "record",
    [
        "text",
        NewRecord("text"),  # type: ignore[arg-type]  # deliberately invalid
        NewRecord(b"", key="text"),  # type: ignore[arg-type]  # deliberately invalid
        NewRecord(b"", headers=[("h", "text")]),  # type: ignore[list-item]  # deliberately invalid
        NewRecord(b"", timestamp_ms=-1),
        NewRecord(b"", timestamp_ms=NOW_MS + 2 * HOUR_MS),
        NewRecord(b"", headers=[("\ud800", b"")]),
    ],
    ids=str,
)
def test_append_rejects_invalid_record(record: NewRecord) -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        with pytest.raises(InvalidRequest):
            await log.append_many("a", [record])
        assert await log.offsets("a") == {0: range(0)}

    with_log(scenario)


def test_log_append_time_overrides_record_timestamp() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", configs={"message.timestamp.type": "LogAppendTime"})
        record = await log.append("a", b"", timestamp_ms=5)
        assert record.timestamp_ms == NOW_MS
        assert [record async for record in log.read("a")] == [record]

    with_log(scenario)


# Reading ----------------------------------------------------------------------------------------


def test_read_excludes_records_appended_after_the_call() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        await log.append_many("a", [b"0", b"1"])
        reader = log.read("a")
        await log.append("a", b"2")
        assert await values(reader) == [b"0", b"1"]

    with_log(scenario)


def test_read_can_start_in_the_middle_of_a_batch() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        await log.append_many("a", [b"%d" % number for number in range(5)])
        assert await values(log.read("a", start=3)) == [b"3", b"4"]
        assert await values(log.read("a", start={0: 4})) == [b"4"]
        assert await values(log.read("a", start="end")) == []
        for start in (-1, 6):
            with pytest.raises(OffsetOutOfRange, match="end offset is 5"):
                log.read("a", start=start)

    with_log(scenario)


def test_offsets_at_finds_start_offsets_by_timestamp() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        new_records = [NewRecord(b"%d" % number, timestamp_ms=1000 * number) for number in range(5)]
        await log.append_many("a", new_records, partition=1)
        for second, expected in ((0, 0), (2.5, 3), (4, 4), (5, 5)):
            starts = await log.offsets_at("a", datetime.fromtimestamp(second, UTC))
            assert starts == {0: 0, 1: expected}
            assert await values(log.read("a", start=starts)) == [
                record.value for record in new_records[expected:]
            ]
        with pytest.raises(InvalidRequest, match="time zone"):
            await log.offsets_at("a", datetime(2026, 1, 1))  # noqa: DTZ001 -- deliberately naive
        with pytest.raises(InvalidRequest, match="time zone"):
            await log.offsets_at("a", 2500)  # type: ignore[arg-type]  # deliberately invalid
        with pytest.raises(InvalidRequest, match="start of partition 0 must be an integer"):
            await values(log.read("a", start={0: "1"}))  # type: ignore[dict-item]

    with_log(scenario)


@pytest.mark.real
def test_table_stops_at_end_offsets() -> None:
    async def main() -> None:
        async with tidings.open("memory:") as log:
            await log.create_topic("a", 2)
            for partition in (0, 0, 1, 1):
                await log.append("a", b"x", partition=partition)
            for end, expected in (({0: 1}, [0, 1, 1]), ({0: 0, 1: 1}, [1]), ("end", [0, 0, 1, 1])):
                table = await log.table("a", end=end)
                assert sorted(table["partition"].to_pylist()) == expected
            with pytest.raises(UnknownTopicOrPartition):
                await log.table("a", partition=2, start=datetime.fromtimestamp(0, UTC))

    asyncio.run(main())


def test_read_from_offset_requires_partition_if_topic_has_several() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        with pytest.raises(InvalidRequest, match="partition"):
            log.read("a", start=0)
        assert await values(log.read("a", partition=1, start=0)) == []
        with pytest.raises(UnknownTopicOrPartition):
            log.read("a", partition=2)

    with_log(scenario)


def test_follow_waits_for_records_on_all_partitions() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        await log.append("a", b"before", partition=0)
        reader = log.follow("a", start="end")
        async with asyncio.TaskGroup() as tasks:
            first_two = tasks.create_task(take(reader, 2))
            await asyncio.sleep(5)
            await log.append("a", b"one", partition=1)
            await log.append("a", b"two", partition=0)
        assert [record.value for record in first_two.result()] == [b"one", b"two"]

    with_log(scenario)


async def take(reader: Reading, count: int) -> list[Record]:
    return [await anext(reader) for _ in range(count)]


def test_follow_resumes_without_a_gap_after_cancellation() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        reader = log.follow("a")
        for number in range(3):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(1):
                    await anext(reader)
            await log.append("a", b"%d" % number)
            assert (await anext(reader)).value == b"%d" % number

    with_log(scenario)


def test_follow_ends_when_the_log_is_closed() -> None:
    async def scenario(log: EmbeddedLog) -> asyncio.Task[list[bytes | None]]:
        await log.create_topic("a")
        await log.append("a", b"1")
        # The task deliberately outlives the log.
        task = asyncio.get_running_loop().create_task(values(log.follow("a")))
        await asyncio.sleep(1)
        return task

    assert with_log(scenario).result() == [b"1"]


def test_follow_raises_if_topic_is_recreated() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        reader = log.follow("a")
        await log.delete_topic("a")
        await log.create_topic("a")
        await log.append("a", b"another")
        with pytest.raises(UnknownTopicOrPartition, match="deleted"):
            await anext(reader)

    with_log(scenario)


def test_read_interleaves_partitions() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        for partition in (0, 1):
            for _ in range(4):
                await log.append("a", b"x" * 200_000, partition=partition)
        partitions = [record.partition async for record in log.read("a")]
        assert len(list(itertools.groupby(partitions))) > 2

    with_log(scenario)


# Groups -----------------------------------------------------------------------------------------


def test_group_resumes_after_its_committed_offset() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        appended = await log.append_many("a", [b"0", b"1", b"2"])
        assert await log.committed("g", "a") == {}
        await log.commit("g", *appended[:2])
        assert await log.committed("g", "a") == {0: 2}
        assert await values(log.read("a", group="g")) == [b"2"]
        assert await values(log.read("a", group="another")) == [b"0", b"1", b"2"]
        assert await values(log.read("a", group="another", start="end")) == []

    with_log(scenario)


def test_commit_never_rewinds_but_commit_offsets_can() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        first, second = await log.append_many("a", [b"0", b"1"])
        await log.commit("g", second)
        await log.commit("g", first)
        assert await log.committed("g", "a") == {0: 2}
        await log.commit_offsets("g", "a", {0: 1})
        assert await log.committed("g", "a") == {0: 1}
        with pytest.raises(InvalidRequest):
            await log.commit_offsets("g", "a", {0: -1})
        with pytest.raises(InvalidRequest):
            await log.commit("", first)

    with_log(scenario)


def test_record_from_deleted_topic_is_rejected_after_topic_is_recreated() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        await log.create_topic("out")
        appended = await log.append("a", b"old")
        (fetched,) = [record async for record in log.read("a")]
        await log.delete_topic("a")
        await log.create_topic("a")
        new = await log.append("a", b"new")
        for old in (appended, fetched):
            for call in (
                log.commit("g", old),
                log.commit("g", new, old),
                log.append("out", b"x", commit=("g", old)),
                log.append("a", b"x", topic_id=old.topic_id, expected_offset=1),
            ):
                with pytest.raises(UnknownTopicOrPartition, match="deleted"):
                    await call
        assert await log.committed("g", "a") == {}
        assert await values(log.read("a", group="g")) == [b"new"]
        await log.append("a", b"next", topic_id=new.topic_id, expected_offset=1)

    with_log(scenario)


def test_append_with_commit_is_atomic() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("in")
        await log.create_topic("out")
        order = await log.append("in", b"order")
        with pytest.raises(UnknownTopicOrPartition):
            await log.append("gone", b"invoice", commit=("billing", order))
        unknown_record = Record("gone", 0, 0, 0, None, None)
        with pytest.raises(UnknownTopicOrPartition):
            await log.append("out", b"invoice", commit=("billing", [order, unknown_record]))
        assert await log.committed("billing", "in") == {}
        assert await log.offsets("out") == {0: range(0)}
        await log.append("out", b"invoice", commit=("billing", order))
        assert await log.committed("billing", "in") == {0: 1}
        assert await log.offsets("out") == {0: range(1)}

    with_log(scenario)


def test_empty_append_still_commits_offsets() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("in")
        order = await log.append("in", b"order")
        assert await log.append_many("in", [], commit=("billing", order)) == []
        assert await log.committed("billing", "in") == {0: 1}

    with_log(scenario)


# Closing ----------------------------------------------------------------------------------------


def test_closed_log_raises() -> None:
    async def scenario(log: EmbeddedLog) -> EmbeddedLog:
        await log.create_topic("a")
        return log

    log = with_log(scenario)
    with pytest.raises(InvalidRequest, match="closed"):
        log.read("a")


def test_close_waits_for_an_in_flight_append() -> None:
    async def scenario(log: EmbeddedLog) -> asyncio.Task[Record]:
        await log.create_topic("a")
        task = asyncio.get_running_loop().create_task(log.append("a", b"late"))
        await asyncio.sleep(0)
        return task

    assert with_log(scenario).result().offset == 0


def test_exception_in_with_block_propagates_unchanged() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        with_log(scenario)


def test_conditional_append_conflicts_on_stale_expected_offset() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        first = await log.append("a", b"opened", expected_offset=0)
        with pytest.raises(Conflict):
            await log.append("a", b"opened again", expected_offset=0)
        await log.append("a", b"closed", expected_offset=first.offset + 1)
        assert await values(log.read("a")) == [b"opened", b"closed"]

    with_log(scenario)


def test_conditional_append_rejects_invalid_arguments() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        record = await log.append("a", b"x", partition=0)
        with pytest.raises(InvalidRequest, match="one batch"):
            await log.append_many(
                "a", [NewRecord(b"", b"1"), NewRecord(b"", b"2")], expected_offset=1
            )
        with pytest.raises(InvalidRequest, match="commit"):
            await log.append("a", b"x", partition=0, expected_offset=1, commit=("g", record))
        with pytest.raises(InvalidRequest, match="0 or more"):
            await log.append("a", b"x", partition=0, expected_offset=-1)
        assert await values(log.read("a")) == [b"x"]

    with_log(scenario)


# Headers, start times and event loops -------------------------------------------------------------


def test_headers_can_be_a_dictionary() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a")
        headers = {"id": b"7", "trace": None}
        await log.append("a", b"", headers=headers)
        async with log.transaction() as transaction:
            transaction.append("a", b"", headers=headers)
        for invalid in (None, "id", [("id",)], {"id": "7"}, {7: b""}):
            with pytest.raises(InvalidRequest, match="header"):
                await log.append("a", b"", headers=invalid)
        assert [record.headers async for record in log.read("a")] == [tuple(headers.items())] * 2

    with_log(scenario)


def test_reading_from_a_time_starts_at_the_offsets_of_its_call() -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("a", 2)
        records = [NewRecord(b"%d" % second, timestamp_ms=1000 * second) for second in (1, 2, 3)]
        await log.append_many("a", records, partition=0)
        await log.append("a", b"old", timestamp_ms=0, partition=1)
        start = datetime.fromtimestamp(2, UTC)
        reading, following = log.read("a", start=start), log.follow("a", partition=1, start=start)
        await log.append_many("a", records, partition=1)
        assert await values(reading) == [b"2", b"3"]
        assert (await anext(following)).value == b"1"
        await log.commit_offsets("g", "a", {0: 3})
        resumed = [(r.partition, r.offset) async for r in log.read("a", start=start, group="g")]
        assert resumed == [(1, 2), (1, 3)]
        with pytest.raises(InvalidRequest, match="time zone"):
            log.read("a", start=start.replace(tzinfo=None))

    with_log(scenario)


def test_calls_from_another_event_loop_are_refused_without_effect() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        async with tidings.open("memory:") as log:
            await log.create_topic("a")
            for call in (log.append("a", b"refused"), log.delete_topic("a"), values(log.read("a"))):
                with pytest.raises(InvalidRequest, match="run_coroutine_threadsafe"):
                    await loop.run_in_executor(None, asyncio.run, call)
            await loop.run_in_executor(
                None, lambda: asyncio.run_coroutine_threadsafe(log.append("a", b"1"), loop).result()
            )
            assert await values(log.read("a")) == [b"1"]

    asyncio.run(main())
