"""Tests for group commit: batching of messages and reporting of failed batches."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node import group_commit
from tidings.challenge.node.group_commit import GroupCommit
from tidings.errors import Indeterminate, TidingsError, Unavailable


class SlowLog:
    """A log that takes one second per batch."""

    def __init__(self) -> None:
        self.batches: list[tuple[str, list[Any]]] = []
        self.failure: Exception | None = None
        self.duration_s = 1.0

    async def publish(self, key: str, messages: Sequence[Any]) -> Sequence[int]:
        self.batches.append((key, list(messages)))
        await asyncio.sleep(self.duration_s)
        if self.failure is not None:
            raise self.failure
        return [message * 10 for message in messages]


@asynccontextmanager
async def running_group_commit() -> AsyncIterator[tuple[SlowLog, GroupCommit]]:
    log = SlowLog()
    batcher = GroupCommit(log.publish)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(batcher.run())
        yield log, batcher
        task.cancel()


async def send_all(batcher: GroupCommit, key: str, messages: Sequence[int]) -> list[Any]:
    """Send the messages concurrently, and return the offset or exception of each."""
    results: dict[int, Any] = {}

    async def send(message: int) -> None:
        try:
            results[message] = await batcher.send(key, message)
        except (TidingsError, ZeroDivisionError) as failure:
            results[message] = failure

    async with asyncio.TaskGroup() as tasks:
        for message in messages:
            tasks.create_task(send(message))
    return [results[message] for message in messages]


@on_virtual_time
async def test_messages_sent_during_a_batch_share_the_next_batch() -> None:
    async with running_group_commit() as (log, batcher), asyncio.TaskGroup() as tasks:
        first = tasks.create_task(batcher.send("k", 1))
        await asyncio.sleep(0.5)
        assert await send_all(batcher, "k", [2, 3, 4]) == [20, 30, 40]
        assert await first == 10
        assert log.batches == [("k", [1]), ("k", [2, 3, 4])]
        assert asyncio.get_running_loop().time() == 2.0
        assert await batcher.send("k", 5) == 50


@on_virtual_time
async def test_keys_are_published_concurrently() -> None:
    async with running_group_commit() as (_, batcher), asyncio.TaskGroup() as tasks:
        for key in "abc":
            tasks.create_task(batcher.send(key, 1))
        await asyncio.sleep(0)
    assert asyncio.get_running_loop().time() == 1.0


@pytest.mark.parametrize("failure", [Unavailable("no"), Indeterminate("?")])
@on_virtual_time
async def test_failed_batch_is_indeterminate(failure: Exception) -> None:
    async with running_group_commit() as (log, batcher):
        log.failure = failure
        results = await send_all(batcher, "k", [1, 2])
        assert [type(result) for result in results] == [Indeterminate, Indeterminate]
        log.failure = None
        assert await batcher.send("k", 3) == 30


@on_virtual_time
async def test_unexpected_error_fails_only_its_batch() -> None:
    async with running_group_commit() as (log, batcher):
        log.failure = ZeroDivisionError()
        assert await send_all(batcher, "k", [1]) == [log.failure]
        log.failure = None
        assert await batcher.send("k", 2) == 20


@on_virtual_time
async def test_hung_batch_times_out_as_indeterminate() -> None:
    async with running_group_commit() as (log, batcher):
        log.duration_s = 1e6
        with pytest.raises(Indeterminate):
            await batcher.send("k", 1)
        assert asyncio.get_running_loop().time() == group_commit.PUBLISH_TIMEOUT_S


@on_virtual_time
async def test_message_cancelled_while_queued_is_not_published() -> None:
    async with running_group_commit() as (log, batcher), asyncio.TaskGroup() as tasks:
        tasks.create_task(batcher.send("k", 1))
        await asyncio.sleep(0.1)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.5):
                await batcher.send("k", 2)
        assert await batcher.send("k", 3) == 30
        assert log.batches == [("k", [1]), ("k", [3])]


@on_virtual_time
async def test_full_queue_rejects_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(group_commit, "PENDING_MESSAGES_MAX", 2)
    monkeypatch.setattr(group_commit, "BATCH_MESSAGES_MAX", 1)
    async with running_group_commit() as (log, batcher):
        results = await send_all(batcher, "k", [1, 2, 3])
        assert results[:2] == [10, 20]
        assert isinstance(results[2], Unavailable)
        assert log.batches == [("k", [1]), ("k", [2])]
        assert await batcher.send("k", 4) == 40
