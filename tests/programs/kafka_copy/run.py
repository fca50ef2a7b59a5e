"""Moves three Apache Kafka brokers under load to PostgreSQL. Part of `make migration`.

The copy is killed repeatedly while brokers restart. Afterwards librdkafka and Java must read the
same on both sides, and the applications must continue. A last copy meets an unclean election.
"""

import asyncio
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random

import asyncpg
from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.programs.chaos.command import print_line
from tests.programs.comparisons.migration import wait_until
from tests.programs.comparisons.scans import KafkaCluster, java_tool
from tests.programs.kafka_copy import clients
from tests.programs.kafka_copy.clients import PARTITIONS, TIMEOUT_S, latest, read
from tests.support.cli.copy_process import copying
from tests.support.servers import brokers, databases

SETTINGS = (
    *("default.replication.factor=3", "offsets.topic.replication.factor=3"),
    *("offsets.topic.num.partitions=3", "transaction.state.log.replication.factor=3"),
    *("log.cleaner.backoff.ms=500", "log.cleaner.dedupe.buffer.size=10000000"),
    *("broker.session.timeout.ms=30000", "unclean.leader.election.interval.ms=1000"),
)
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
TOPICS = {
    "orders": {},
    "counts": {},
    "prices": COMPACTED,
    "appended": {"message.timestamp.type": "LogAppendTime"},
    "large": {"max.message.bytes": "5000000"},
}
KILLS = 8
LAGGING_OFFSET = 123


def move(cluster: KafkaCluster, admin: AdminClient, url: str, state: Path) -> None:
    old, rng = cluster.address(1), Random()
    with ExitStack() as stack:
        with clients.streams(old, state), clients.load(old):
            wait_until(lambda: len(read(old, "counts")[1]) > 3000, "the clients have a history")
            deleted = [TopicPartition("appended", 0, -1), TopicPartition("counts", 1, 7)]
            for future in admin.delete_records(deleted).values():
                future.result()
            with clients.consumer(old, "lagging") as group:
                group.assign([TopicPartition("orders", 0, 0)])
                commit = TopicPartition("orders", 0, LAGGING_OFFSET, "note", leader_epoch=5)
                group.commit(offsets=[commit], asynchronous=False)
            for _ in range(KILLS):
                with copying(old, url) as copy:
                    copy.wait_for("Copying")
                    asyncio.run(wait_for_slots(url, rng.randint(2, 10)))
                    assert copy.poll() is None, copy.finish()
            print_line(f"killed the copy {KILLS} times")
            copy = stack.enter_context(copying(cluster.address(2), url))
            copy.wait_for("has caught up")
            for node in (2, 3):
                cluster.stop(node)
                cluster.start(node)
                wait_until(lambda: is_in_sync(admin), "the replicas are in sync")
                admin.elect_leaders(ElectionType.PREFERRED).result()
            print_line("restarted two brokers, and elected the preferred leaders")
            last = clients.producer(old, transactional_id="last", transaction_timeout_ms=600_000)
            last.init_transactions(TIMEOUT_S)
            last.begin_transaction()
            last.produce("orders", b"last", b"0")
            last.flush(TIMEOUT_S)
            copy.answer("yes")
        time.sleep(10)
        assert copy.poll() is None, f"the copy ended in an open transaction: {copy.finish()}"
        last.commit_transaction()
        print_line(copy.finish())


async def wait_for_slots(url: str, count: int) -> None:
    """Wait until the copy has written some more entries."""
    connection, query = await asyncpg.connect(url), "SELECT end_slot FROM tidings.journal"
    end = await connection.fetchval(query) + count
    async with asyncio.timeout(TIMEOUT_S):
        while await connection.fetchval(query) < end:  # noqa: ASYNC110 -- another process
            await asyncio.sleep(0.01)
    await connection.close()


def is_in_sync(admin: AdminClient) -> bool:
    topics = admin.list_topics(timeout=TIMEOUT_S).topics.values()
    return all(
        len(p.isrs) == len(p.replicas) for topic in topics for p in topic.partitions.values()
    )


def compare(old: str, new: str, topics: list[str]) -> None:
    for topic in topics:
        (bounds, records), (new_bounds, copied) = read(old, topic), read(new, topic)
        assert bounds == new_bounds, f"{topic} spans {new_bounds}, not {bounds}"
        if topic == "prices" or topic.endswith("-changelog"):
            assert latest(copied) == latest(records), f"{topic} has other values"
        else:
            assert copied == records, f"{topic} has other records"
            assert read(new, topic, "read_uncommitted")[1] == records
        print_line(f"{topic}: {len(copied)} records in {bounds}")
    expected = next(at for at, *_ in read(old, "orders")[1] if at >= (0, LAGGING_OFFSET))
    with clients.consumer(new, "lagging") as group:
        (commit,) = group.committed([TopicPartition("orders", 0)], TIMEOUT_S)
        assert (commit.offset, commit.metadata) == (LAGGING_OFFSET, "note")
    output = java_tool(
        *("consumer.ConsoleConsumer", "--bootstrap-server", new, "--topic", "orders"),
        *("--group", "lagging", "--max-messages", "1", "--formatter-property=print.offset=true"),
        "--formatter-property=print.value=false",
    )
    assert f"Offset:{expected[1]}" in output.split(), output
    print_line("the lagging group continues at its offset")


def continue_streams(new: str, state: Path) -> None:
    """Continue with the local state, and then with the changelog alone."""
    for folder in (state, state / "empty"):
        with clients.streams(new, folder):
            with clients.load(new):
                time.sleep(5)
            wait_until(lambda: clients.has_counted(new), "every order is counted once")
    print_line("Kafka Streams continues with exact counts")


def meet_unclean_election(cluster: KafkaCluster, admin: AdminClient, folder: Path) -> None:
    old, config = cluster.address(1), {"unclean.leader.election.enable": "true"}
    topic = NewTopic("fragile", 1, replica_assignment=[[2, 3]], config=config)
    admin.create_topics([topic])["fragile"].result()

    def write(value: bytes, count: int) -> None:
        client = clients.producer(old)
        for _ in range(count):
            client.produce("fragile", value)
            assert client.flush(TIMEOUT_S) == 0

    write(b"kept", 2)
    cluster.stop(3)
    write(b"lost", 2)
    with copying(old, folder, "--topic=fragile") as copy:
        copy.wait_for("has caught up")
        copy.send_signal(signal.SIGSTOP)
        cluster.stop(2)
        cluster.start(3)
        write(b"other", 5)
        copy.send_signal(signal.SIGCONT)
        copy.answer("yes")
        assert "partition 0 of fragile was truncated" in copy.finish(1), copy.output
    print_line("a partition that was truncated and has grown again is an error")


def main() -> None:
    """Raise AssertionError if the copy differs."""
    with (
        tempfile.TemporaryDirectory() as name,
        closing(KafkaCluster(Path(name), SETTINGS)) as cluster,
        databases.postgres() as postgres,
    ):
        for node in (1, 2, 3):
            cluster.start(node)
        old, url = cluster.address(1), databases.postgres_url(postgres.address)
        admin = AdminClient({"bootstrap.servers": old, "log_level": 0})
        wait_until(lambda: len(admin.list_topics().brokers) == 3, "all brokers are listed")
        topics = [NewTopic(topic, PARTITIONS, 3, config=config) for topic, config in TOPICS.items()]
        for future in admin.create_topics(topics).values():
            future.result()
        move(cluster, admin, url, Path(name, "state"))
        subprocess.run([sys.executable, "-m", "tidings", "verify", "--store", url], check=True)
        with brokers.tidings(
            "--store", url, "--no-console", "--no-schema-registry", "--no-tables"
        ) as new:
            listed = admin.list_topics().topics
            compare(old, new.address, [topic for topic in listed if not topic.startswith("__")])
            continue_streams(new.address, Path(name, "state"))
        meet_unclean_election(cluster, admin, Path(name, "fragile"))


if __name__ == "__main__":
    main()
