"""Senders that overlap on a real broker, and a reader that compaction overtakes."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from random import Random

import pytest
from click.testing import CliRunner

from tidings.cli import main
from tidings.client.cluster import Cluster, join
from tidings.client.loading.guard import Choices, Guard
from tidings.client.loading.target import Target
from tidings.client.resending import account as account_module
from tidings.client.resending import sender as sender_module
from tidings.client.resending.account import account_of
from tidings.client.resending.entries import SENT, TOPIC, Mark
from tidings.client.resending.sender import Sender, Sending
from tidings.client.resending.steps import Step
from tidings.embedded import NewRecord
from tidings.errors import Conflict

pytestmark = pytest.mark.real

LETTERS = 60


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    module_broker.create_topic("orders", partitions=3)
    module_broker.create_topic("dead")
    module_broker.append("dead", [NewRecord(b"%d" % n, b"%d" % n) for n in range(LETTERS)])
    return module_broker


@asynccontextmanager
async def client_of(kafka):
    host, port = kafka.bootstrap_servers.split(":")
    async with join((host, int(port))) as cluster:
        yield cluster


def run(kafka, *words):
    result = CliRunner().invoke(main, [*words, "--broker", kafka.bootstrap_servers])
    assert result.exit_code == 0, result.output
    return result.stdout


async def send(kafka, size, count=LETTERS, source="dead"):
    async with client_of(kafka) as cluster:
        sender = Sender(cluster, await account_of(cluster, source), Sending(), pytest.fail)
        guard = Guard(Target(cluster, "orders", await cluster.leaders("orders")), Choices())
        for first in range(0, count, size):
            await sender.send(Step(0, [(first, first + size - 1)]), guard, {})


@pytest.mark.parametrize("seed", range(3))
def test_overlapping_steps_store_each_letter_once(kafka, monkeypatch, seed):
    rng, leaders = Random(seed), Cluster.leaders

    async def slow_leaders(*arguments, **options):
        await asyncio.sleep(rng.choice([0, 0, 0.01]))
        return await leaders(*arguments, **options)

    async def send_all():
        async with asyncio.TaskGroup() as tasks:
            for size in (4, 6, 10, 10):
                tasks.create_task(send(kafka, size))

    monkeypatch.setattr(Cluster, "leaders", slow_leaders)
    monkeypatch.setattr(sender_module, "PATIENCE_MS", 0)  # They repeat each other's running steps.
    asyncio.run(send_all())
    assert sorted(int(each.value) for each in kafka.records("orders")) == [*range(LETTERS)]


def test_reader_goes_on_after_a_claim_that_compaction_has_removed(kafka, monkeypatch):
    asyncio.run(send(kafka, 1, count=1))
    claim, *ending = (NewRecord(each.value, each.key) for each in kafka.records(TOPIC))
    run(kafka, "topics", "delete", TOPIC, "--yes")
    kafka.create_topic(TOPIC)
    kafka.append(TOPIC, [claim])
    consume = account_module.consume

    async def overtaken(*arguments):
        if ending:
            kafka.append(TOPIC, ending)
            ending.clear()
        async for record in consume(*arguments):
            if record.offset:
                yield record

    async def read():
        async with client_of(kafka) as cluster:
            account = await account_of(cluster, "dead")
            await account.refresh(cluster)
            return account.tally.state_of(Mark(0, 0), "orders")

    monkeypatch.setattr(account_module, "consume", overtaken)
    assert asyncio.run(read()) == SENT


def before_the_claim(monkeypatch, change):
    check, changes = Guard.check, [change]

    async def check_after_change(*arguments):
        while changes:
            with ThreadPoolExecutor(1) as pool:  # A command runs an event loop of its own.
                pool.submit(changes.pop()).result()
        await check(*arguments)

    monkeypatch.setattr(Guard, "check", check_after_change)


def test_letter_that_is_purged_before_its_claim_is_not_sent(kafka, monkeypatch):
    """Another sender may have sent it, and its entries may be gone too."""
    before_the_claim(
        monkeypatch, lambda: run(kafka, "topics", "purge", "dead", "--before", "1", "--yes")
    )
    asyncio.run(send(kafka, 2, count=2))
    assert [each.value for each in kafka.records("orders")] == [b"1"]


def test_sending_stops_if_its_topic_is_created_again(kafka, monkeypatch):
    def recreate():
        run(kafka, "topics", "delete", "dead", "--yes")
        kafka.create_topic("dead")
        kafka.append("dead", [b"new"])

    before_the_claim(monkeypatch, recreate)
    with pytest.raises(Conflict, match="created again"):
        asyncio.run(send(kafka, 1, count=1))
    assert kafka.records("orders") == []


def test_letter_of_a_queue_stays_open_after_it_was_sent_to_another_topic(kafka):
    kafka.create_queue("jobs")
    kafka.append(
        "dlq.jobs", [NewRecord(b"0", headers=[("kafka_dlt-original-topic", b"jobs")]), b"1"]
    )
    asyncio.run(send(kafka, 2, count=2, source="dlq.jobs"))
    run(kafka, "resend", "dlq.jobs", "--key", "none", "--yes")
    assert len(kafka.records("dlq.jobs")) == 2
    run(kafka, "resend", "dlq.jobs", "--to", "jobs", "--yes")
    assert (len(kafka.records("jobs")), kafka.records("dlq.jobs")) == (2, [])
