"""Idle workers wait in line: a job wakes few of them, and no job waits while a worker is free."""

import asyncio
from unittest import mock

import pytest

from tests.support.kafka.queue_cluster import Worker, queue_cluster, run_as_client

WORKER_COUNT = 40
WAIT_MS = 20_000


def with_idle_workers(test, monkeypatch):
    """Run a test with a worker that holds job 0, the polls of idle workers, and a spy on looks."""

    async def main():
        async with queue_cluster(monkeypatch) as queue, asyncio.TaskGroup() as tasks:
            workers = [Worker(queue, f"worker-{number}") for number in range(1 + WORKER_COUNT)]
            others = [tasks.create_task(worker.keep_beating()) for worker in workers]
            await queue.send(1)
            assert await workers[0].poll() == [(0, 1)]

            async def line_up():
                polls = []
                for worker in workers[1:]:
                    polls.append(tasks.create_task(worker.poll(wait_ms=WAIT_MS)))
                    await asyncio.sleep(0.1)
                others.extend(polls)
                looks.reset_mock()
                return polls

            delivery = queue.leader.sharing.delivery
            with mock.patch.object(delivery, "_acquire_all", wraps=delivery._acquire_all) as looks:
                await test(workers[0], line_up, looks)
            for task in others:
                task.cancel()

    run_as_client(main())


def results(polls):
    return [poll.result() for poll in polls if poll.done()]


def test_each_job_wakes_only_the_worker_that_has_waited_longest(monkeypatch):
    async def test(busy, line_up, looks):
        polls = await line_up()
        for count in range(1, 4):
            await busy.queue.send(1)
            await asyncio.sleep(0.1)
            assert results(polls[:count]) == [[(offset, 1)] for offset in range(1, count + 1)]
            assert looks.call_count == count

    with_idle_workers(test, monkeypatch)


@pytest.mark.parametrize("job_count", [5, WORKER_COUNT])
def test_burst_of_jobs_reaches_as_many_workers_at_once(job_count, monkeypatch):
    async def test(busy, line_up, looks):
        polls = await line_up()
        await busy.queue.send(job_count)
        await asyncio.sleep(0.1)
        assert sorted(results(polls)) == [[(offset, 1)] for offset in range(1, job_count + 1)]
        assert looks.call_count < 2 * job_count

    with_idle_workers(test, monkeypatch)


def test_job_passes_a_waiting_worker_that_may_not_take_it(monkeypatch):
    async def test(busy, line_up, _looks):
        async with asyncio.TaskGroup() as tasks:
            ahead = tasks.create_task(busy.poll(wait_ms=WAIT_MS))
            await asyncio.sleep(0.1)
            polls = await line_up()
            await busy.queue.send(1)
            await asyncio.sleep(0.1)
            assert results(polls) == [[(1, 1)]]
        assert ahead.result() == []

    with_idle_workers(test, monkeypatch)


def test_end_of_a_delay_that_began_during_the_wait_wakes_one_worker(monkeypatch):
    async def test(busy, line_up, looks):
        polls = await line_up()
        busy.fetches.close()
        await asyncio.sleep(3)
        assert results(polls) == [[(0, 2)]]
        assert looks.call_count == 1

    with_idle_workers(test, monkeypatch)


def test_slow_read_wakes_no_further_workers_until_it_ends(monkeypatch):
    async def test(busy, line_up, looks):
        reader = busy.queue.leader.sharing.delivery._reader
        read = reader.read

        async def read_slowly(*arguments, **options):
            await asyncio.sleep(0.5)
            return await read(*arguments, **options)

        monkeypatch.setattr(reader, "read", read_slowly)
        polls = await line_up()
        await busy.queue.send(2)
        await asyncio.sleep(1.2)
        assert results(polls) == [[(1, 1)], [(2, 1)]]
        assert looks.call_count <= 3

    with_idle_workers(test, monkeypatch)


def test_job_that_arrives_before_a_fetch_has_joined_the_line_is_delivered_at_once(monkeypatch):
    async def test(busy, _line_up, looks):
        async def miss_a_job(*_arguments):
            looks.side_effect = None
            await busy.queue.send(1)
            return {}

        assert await busy.poll(accepts=[0]) == []
        looks.side_effect = miss_a_job
        async with asyncio.timeout(1):
            assert await busy.poll(wait_ms=WAIT_MS) == [(1, 1)]

    with_idle_workers(test, monkeypatch)


def test_line_leaves_nothing_behind(monkeypatch):
    async def test(busy, line_up, _looks):
        assert [await poll for poll in await line_up()] == [[]] * WORKER_COUNT
        leader = busy.queue.leader
        assert [live.line for live in leader.sharing.partitions] == [None]
        assert not leader.sharing.delivery._lines
        assert busy.queue.name not in {name.topic for name in leader.log.watchers._open}

    with_idle_workers(test, monkeypatch)
