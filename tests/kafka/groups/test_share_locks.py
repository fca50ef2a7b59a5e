"""How long a member keeps its locks (H8), also if another broker coordinates its group."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from click.testing import CliRunner
from confluent_kafka import AcknowledgeType, ShareConsumer
from kio.schema.errors import ErrorCode

from tests.support.cluster.operator import NO_SERVICES
from tests.support.kafka.queue_cluster import Worker, queue_cluster, run_as_client
from tests.support.servers.members import cluster_member
from tidings.cli import main
from tidings.core.sharing import Incident

SESSION_TIMEOUT_S = 45
LOCK_S = 3600


def with_running_job(test, monkeypatch, **settings):
    """Run a test with a worker that holds job 0, the task of its heartbeats, and an idle worker."""

    async def main():
        async with queue_cluster(monkeypatch, **settings) as queue, asyncio.TaskGroup() as tasks:
            busy, idle = Worker(queue, "busy"), Worker(queue, "idle")
            beats = [tasks.create_task(worker.keep_beating()) for worker in (busy, idle)]
            await queue.send(1)
            assert await busy.poll() == [(0, 1)]
            await test(busy, beats[0], idle)
            for task in beats:
                task.cancel()

    run_as_client(main())


async def seconds_until_redelivery(worker):
    loop = asyncio.get_running_loop()
    start_s = loop.time()
    while not (jobs := await worker.poll(wait_ms=20_000)):
        assert loop.time() < start_s + 2 * LOCK_S
    assert jobs == [(0, 2)]
    return loop.time() - start_s


def incidents(worker):
    counts = worker.queue.leader.sharing.incidents.counts
    return {kind: groups.total() for kind, groups in counts.items() if groups}


def test_job_outlasts_the_timeouts_of_sessions_and_connections(monkeypatch):
    async def test(busy, _beats, idle):
        for _ in range(10):
            assert await idle.poll(wait_ms=20_000) == []
        assert await busy.poll(accepts=[0]) == []
        assert incidents(busy) == {}
        # A connection without locks is closed as before.
        await asyncio.sleep(200)
        assert not list(busy.queue.leader.sharing.keeper.sessions)

    with_running_job(test, monkeypatch, idle_patience_s=60)


@pytest.mark.extended
def test_lock_of_a_member_ends_after_an_hour(monkeypatch):
    async def test(_busy, _beats, idle):
        first_delay_s = 10
        assert round(await seconds_until_redelivery(idle)) == LOCK_S + first_delay_s
        assert incidents(idle) == {Incident.EXPIRED: 1}

    with_running_job(test, monkeypatch)


@pytest.mark.parametrize(
    ("end", "earliest_s", "latest_s"),
    [
        ("dies", 1, 3),
        ("dies during a fetch", 1, 3),
        ("leaves", 1, 5),
        ("freezes", SESSION_TIMEOUT_S - 5, SESSION_TIMEOUT_S + 5),
    ],
)
def test_job_of_a_worker_that_has_gone_is_delivered_again(end, earliest_s, latest_s, monkeypatch):
    async def test(busy, beats, idle):
        await asyncio.sleep(7)
        beats.cancel()
        if end == "dies during a fetch":
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(1):
                    await busy.poll(wait_ms=30_000)
        if end.startswith("dies"):
            busy.fetches.close()
        elif end == "leaves":
            await busy.beat(epoch=-1)
        assert earliest_s <= await seconds_until_redelivery(idle) <= latest_s
        assert incidents(idle) == {Incident.ABANDONED: 1}

    with_running_job(test, monkeypatch)


def test_workers_that_die_together_cost_a_job_one_attempt(monkeypatch):
    async def test(busy, _beats, idle):
        others = [Worker(busy.queue, f"other-{number}") for number in range(6)]
        async with asyncio.TaskGroup() as tasks:
            polls = [tasks.create_task(worker.poll(wait_ms=20_000)) for worker in others]
            await asyncio.sleep(1)
            busy.fetches.close()
            for worker, poll in zip(others, polls, strict=True):
                await asyncio.sleep(0.2)
                poll.cancel()
                worker.fetches.close()
        await seconds_until_redelivery(idle)

    with_running_job(test, monkeypatch)


def test_last_acknowledgement_may_arrive_just_after_the_member_has_left(monkeypatch):
    async def test(busy, beats, _idle):
        beats.cancel()
        await busy.beat(epoch=-1)
        (session,) = busy.queue.leader.sharing.keeper.sessions
        for _ in range(50):
            await asyncio.sleep(0 if session.is_missed else 0.1)
        await busy.poll(accepts=[0])
        await asyncio.sleep(5)
        assert incidents(busy) == {}

    with_running_job(test, monkeypatch)


def test_client_that_fetches_ahead_leaves_the_next_job_to_an_idle_worker(monkeypatch):
    async def test(busy, _beats, idle):
        await busy.queue.send(2)
        assert await busy.poll() == []
        assert await idle.poll() == [(1, 1)]
        assert await busy.poll(accepts=[0]) == [(2, 1)]

    with_running_job(test, monkeypatch)


def test_member_that_begins_its_session_again_gets_its_dropped_job_again(monkeypatch):
    async def test(busy, _beats, _idle):
        busy.session_epoch = 0
        assert await seconds_until_redelivery(busy) < 3

    with_running_job(test, monkeypatch)


@pytest.mark.real
def test_stopping_broker_does_not_pass_a_job_from_one_closed_connection_to_the_next(tmp_path):
    attempts, is_done = [], threading.Event()

    def work(address):
        settings = {"bootstrap.servers": address, "group.id": "jobs", "log_level": 0}
        with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as worker:
            worker.subscribe(["jobs"])
            while not is_done.is_set():
                for job in worker.poll(0.2):
                    if job.value() == b"long":
                        attempts.append(job.delivery_count())
                    workers.add(threading.current_thread())
                    (is_done if job.value() == b"long" else are_ready).wait()
                    worker.acknowledge(job, AcknowledgeType.ACCEPT)

    def wait_until(condition):
        while not condition():
            time.sleep(0.01)

    workers, are_ready = set(), threading.Event()
    with ExitStack() as stack, ThreadPoolExecutor(4) as pool:
        broker = cluster_member(stack, [*NO_SERVICES, f"--data={tmp_path}/data", "--queue=jobs"])
        broker.start()

        def run(line, stdin=None):
            words = [*line.split(), "-b", broker.address]
            assert CliRunner().invoke(main, words, input=stdin).exit_code == 0

        try:
            run("queues alter jobs --config share.redelivery.backoff.ms=10ms")
            run("produce jobs", "short\n" * 4)
            for _ in range(4):
                pool.submit(work, broker.address)
            wait_until(lambda: len(workers) == 4)
            are_ready.set()
            run("produce jobs", "long\n")
            wait_until(lambda: attempts)
            time.sleep(1)  # The other workers are now fetching.
            broker.stop()
            time.sleep(1)
            assert attempts == [1]
            broker.start()
            wait_until(lambda: len(attempts) > 1)
            assert attempts == [1, 2]
        finally:
            are_ready.set()
            is_done.set()


@pytest.mark.parametrize("request_of", [{}, {"accepts": [0], "max_records": 0}])
def test_lock_ends_if_its_member_was_sent_to_another_leader(request_of, monkeypatch):
    """The client drops its acknowledgement, although the partition may come back at once."""

    async def test(busy, _beats, idle):
        with monkeypatch.context() as patch:
            patch.setattr(busy.queue.leader.sharing._led, "leads", lambda _: False)
            (row,) = await busy.fetch(**request_of)
        assert ErrorCode.not_leader_or_follower in (row.error_code, row.acknowledge_error_code)
        # Java 4.4 would keep the former leader, because the epoch has not risen.
        assert row.current_leader.leader_epoch == -1
        assert await seconds_until_redelivery(idle) < 3

    with_running_job(test, monkeypatch)
