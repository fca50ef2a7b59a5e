"""Kafka Streams with `exactly_once_v2` counts correctly while it and the broker are killed."""

import asyncio
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from tests.programs.chaos.broker import START_TIMEOUT_S, FolderBroker
from tests.programs.chaos.clients import WAIT_TIMEOUT_S, create_topics, open_consumer
from tests.support.servers import databases, dependencies
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tests.support.sweeps import sample
from tidings.client import admin
from tidings.client.cluster import join
from tidings.client.connection import connect

pytestmark = [pytest.mark.extended, pytest.mark.real]

PARTITIONS = 2
LINES = 400
WORDS = ["one", "two", "three", "four"]
KILLS = sample(1, sweep=2)
"""How many times the broker and the application are each killed."""

MEMBER_TIMEOUT_S = 120
"""The timeout for a member to start and receive its tasks."""

APPLICATION_CONFIGS = (
    "processing.guarantee=exactly_once_v2",
    # Disable the cache, so that every update of a count is produced.
    "statestore.cache.max.bytes=0",
    "num.stream.threads=1",
)

CLASSIC_CONFIGS = ("consumer.session.timeout.ms=6000", "consumer.heartbeat.interval.ms=500")
"""A short session timeout frees a killed member's tasks quickly."""

STREAMS_GROUP_CONFIGS = {
    "streams.session.timeout.ms": "6000",
    "streams.heartbeat.interval.ms": "500",
    "streams.num.standby.replicas": "1",
}
"""The equivalent group configs for `group.protocol=streams`."""


@contextmanager
def application(address: str, folder: Path, *configs: str) -> Iterator[None]:
    """Run the word count application, and kill it when the block ends."""
    folder.mkdir(exist_ok=True)
    jars = dependencies.software_jars()
    command = dependencies.java("-Xmx300m", "-cp", f"{jars}/*:{jars}")
    command += ["StreamsWords", address, str(folder / "state")]
    with (folder / "streams.log").open("ab") as log:
        process = subprocess.Popen(
            [*command, *APPLICATION_CONFIGS, *configs], stdout=log, stderr=log
        )
    try:
        yield
    finally:
        process.kill()
        process.wait()


def await_member(address: str, client_id: str) -> None:
    """Wait until a new member shares the tasks with the long-lived one."""

    async def wait() -> None:
        host, port = address.split(":")
        async with asyncio.timeout(MEMBER_TIMEOUT_S), join((host, int(port))) as cluster:
            while True:
                for name, kind in (await admin.groups(cluster)).items():
                    group = await admin.describe_group(cluster, name, kind)
                    has_joined = any(member.startswith(client_id) for member in group.members)
                    if has_joined and group.state == "Stable" and len(group.members) == 2:
                        return
                await asyncio.sleep(0.5)

    asyncio.run(wait())


def produce(address: str, rng: Random, stop: threading.Event, pause_s: float) -> None:
    """Produce each line once, spread over the duration of the kills."""
    configs = {"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0}
    producer = Producer({**configs, "message.timeout.ms": 600_000})
    for number in range(LINES):
        producer.produce("lines", " ".join(rng.choices(WORDS, k=3)), partition=number % PARTITIONS)
        producer.poll(0)
        stop.wait(pause_s)
    assert producer.flush(WAIT_TIMEOUT_S) == 0


class Counts:
    """The counts that a `read_committed` consumer sees."""

    def __init__(self, address: str) -> None:
        self.by_word: dict[str, list[int]] = {word: [] for word in WORDS}
        self._consumer: Consumer = open_consumer(
            address, "readers", {"isolation.level": "read_committed"}
        )
        partitions = [TopicPartition("word-counts", n, OFFSET_BEGINNING) for n in range(PARTITIONS)]
        self._consumer.assign(partitions)

    def wait_for(self, total: int) -> bool:
        """Read until the given number of counts has arrived; return False on timeout."""
        idle_s = 0
        while sum(map(len, self.by_word.values())) < total and idle_s < WAIT_TIMEOUT_S:
            records = self._consumer.consume(1000, 1.0)
            idle_s = 0 if records else idle_s + 1
            for record in records:
                assert record.error() is None, record.error()
                self.by_word[record.key().decode()].append(int(record.value()))
        return idle_s < WAIT_TIMEOUT_S

    def check(self) -> None:
        """Assert that the counts of each word are consecutive from 1 and complete."""
        for word, word_counts in self.by_word.items():
            assert word_counts == list(range(1, len(word_counts) + 1)), word
        assert sum(map(len, self.by_word.values())) == 3 * LINES


def configure_group(address: str) -> None:
    """Set the configs of the application's group."""
    entries = [
        ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in STREAMS_GROUP_CONFIGS.items()
    ]
    resource = ConfigResource(ResourceType.GROUP, "word-count", incremental_configs=entries)
    client = AdminClient({"bootstrap.servers": address})
    client.incremental_alter_configs([resource])[resource].result(WAIT_TIMEOUT_S)


@pytest.mark.parametrize("protocol", ["classic", pytest.param("streams", marks=pytest.mark.sweep)])
def test_streams_counts_each_word_once_despite_kills(protocol: str, tmp_path: Path) -> None:
    with skip_if_missing():
        dependencies.software_jars()
    broker = FolderBroker(tmp_path / "data", tmp_path / "broker.log")
    broker.start()
    assert broker.is_ready_within(START_TIMEOUT_S)
    create_topics(broker.address, ["lines", "word-counts"], PARTITIONS)
    counts = Counts(broker.address)
    rng, stop = Random(1), threading.Event()
    # A new member gets its tasks only after the killed member's session expires.
    pause_s = 0.07 if protocol == "streams" else 0.02
    producer_thread = threading.Thread(
        target=produce, args=[broker.address, Random(2), stop, pause_s]
    )
    producer_thread.start()
    configs: tuple[str, ...] = CLASSIC_CONFIGS
    long_lived_member = ExitStack()
    if protocol == "streams":
        configs = ("group.protocol=streams",)
        configure_group(broker.address)
        # Tasks move between this member and the one that is killed.
        long_lived_member.enter_context(application(broker.address, tmp_path / "lasting", *configs))
    try:
        for kill in range(1, KILLS + 1):
            name = f"killed-{kill}"
            with application(broker.address, tmp_path / "killed", f"client.id={name}", *configs):
                if protocol == "streams":
                    await_member(broker.address, name)
                # New counts show that the application is running.
                assert counts.wait_for(kill * LINES // 2)
                broker.kill()
                broker.start()
                assert broker.is_ready_within(START_TIMEOUT_S)
                assert counts.wait_for(kill * LINES // 2 + rng.randrange(1, 100))
        with application(broker.address, tmp_path / "killed", *configs):
            producer_thread.join()
            assert counts.wait_for(3 * LINES)
    finally:
        long_lived_member.close()
        stop.set()
        producer_thread.join()
        broker.terminate()
    counts.check()


def coordinator_of(address: str) -> str:
    """Return the address of the broker that coordinates the application."""

    async def find() -> str:
        host, port = address.split(":")
        connection = await connect(host, int(port))
        response = await connection.ask("find_coordinator", key="word-count", key_type=0)
        connection.close()
        return f"{response.host}:{response.port}"

    return asyncio.run(find())


def test_streams_group_continues_when_its_coordinator_is_killed(tmp_path: Path) -> None:
    with skip_if_missing():
        dependencies.software_jars()
    with start_or_skip(databases.postgres) as store, ExitStack() as stack:
        options = ["--store", databases.postgres_url(store.address)]
        brokers = [cluster_member(stack, options) for _ in range(2)]
        for broker in brokers:
            broker.begin_start()
        for broker in brokers:
            broker.await_ready()
        address = ",".join(broker.address for broker in brokers)
        create_topics(address, ["lines", "word-counts"], PARTITIONS)
        configure_group(address)
        counts, stop = Counts(address), threading.Event()
        for name in ("first", "second"):
            configs = ("group.protocol=streams", f"client.id={name}")
            stack.enter_context(application(address, tmp_path / name, *configs))
        await_member(brokers[0].address, "second")
        producer_thread = threading.Thread(target=produce, args=[address, Random(3), stop, 0.05])
        producer_thread.start()
        try:
            assert counts.wait_for(LINES // 2)
            (coordinator,) = [
                broker for broker in brokers if broker.address == coordinator_of(brokers[0].address)
            ]
            coordinator.kill()
            assert counts.wait_for(2 * LINES)
            coordinator.start()
            assert counts.wait_for(3 * LINES)
        finally:
            stop.set()
            producer_thread.join()
    counts.check()
