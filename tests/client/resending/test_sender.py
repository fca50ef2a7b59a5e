"""Senders that overlap on a real broker, and a reader that compaction overtakes."""

import asyncio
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


async def send(kafka, size, count=LETTERS):
    async with client_of(kafka) as cluster:
        sender = Sender(cluster, await account_of(cluster, "dead"), Sending(), pytest.fail)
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
    deletion = ["topics", "delete", TOPIC, "--yes", "--broker", kafka.bootstrap_servers]
    assert CliRunner().invoke(main, deletion).exit_code == 0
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
