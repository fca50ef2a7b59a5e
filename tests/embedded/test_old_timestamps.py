"""The library refuses a record that retention would delete at once. The fixture accepts it."""

import pytest

from tests.support.embedded_memory import with_log
from tidings.embedded import EmbeddedLog, NewRecord
from tidings.errors import InvalidRequest
from tidings.testing import broker

HOUR_MS = 3_600_000
BRIEF = {"retention.ms": str(HOUR_MS)}


async def append(log: EmbeddedLog, way: str, timestamp_ms: int, **options: bool) -> None:
    records = [NewRecord(b"new", b"a"), NewRecord(b"old", b"b", timestamp_ms=timestamp_ms)]
    if way == "append":
        await log.append("orders", b"old", key=b"b", timestamp_ms=timestamp_ms, **options)
    elif way == "append_many":
        await log.append_many("orders", iter(records), **options)
    else:
        async with log.transaction() as transaction:
            transaction.append("orders", b"new", key=b"a")
            if way == "transaction.append":
                transaction.append("orders", b"old", key=b"b", timestamp_ms=timestamp_ms, **options)
            else:
                transaction.append_many("orders", records, **options)


async def count(log: EmbeddedLog) -> int:
    return (await log.offsets("orders"))[0].stop


@pytest.mark.parametrize(
    "way", ["append", "append_many", "transaction.append", "transaction.append_many"]
)
def test_expired_timestamp_needs_the_override(way: str) -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("orders", configs=BRIEF)
        now_ms = (await log.append("orders", b"now")).timestamp_ms
        with pytest.raises(InvalidRequest, match=r"is 3600000\. .* ignore_retention=True"):
            await append(log, way, now_ms - 2 * HOUR_MS)
        assert await count(log) == 1
        await append(log, way, now_ms - HOUR_MS // 2)
        before = await count(log)
        await append(log, way, now_ms - 2 * HOUR_MS, ignore_retention=True)
        assert await count(log) > before > 1

    with_log(scenario)


@pytest.mark.parametrize(
    "configs",
    [
        {},
        BRIEF | {"cleanup.policy": "compact"},
        BRIEF | {"message.timestamp.type": "LogAppendTime"},
    ],
)
def test_topic_that_keeps_an_old_record_takes_it(configs: dict[str, str]) -> None:
    async def scenario(log: EmbeddedLog) -> None:
        await log.create_topic("orders", configs=configs)
        await append(log, "append", 5)
        assert await count(log) == 1

    with_log(scenario)


@pytest.mark.real
def test_fixture_takes_an_expired_timestamp() -> None:
    with broker() as kafka:
        kafka.create_topic("orders", configs=BRIEF)
        assert kafka.append("orders", [NewRecord(b"old", timestamp_ms=5)])[0].timestamp_ms == 5
