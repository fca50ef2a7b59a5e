"""Copies three Apache Kafka brokers while their leaders are killed. Part of `make migration`.

Meanwhile one topic expires within a second, another is trimmed within open transactions, and the
copy's token expires every few seconds. Afterwards two transactions hang, and the commands that the
account offers must end them. A last copy goes through a proxy that acts as a managed service.
"""

import asyncio
import base64
import json
import shlex
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from random import Random

from confluent_kafka import ElectionType, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.programs.chaos.command import print_line
from tests.programs.comparisons.migration import wait_until
from tests.programs.comparisons.scans import KafkaCluster, java_tool
from tests.programs.kafka_copy.clients import PARTITIONS, TIMEOUT_S, consumer, producer, read
from tests.programs.kafka_copy.run import is_in_sync
from tests.support.cli.copy_process import copying
from tests.support.cluster.operator import NO_SERVICES
from tests.support.kafka.managed_service import EVENT_HUBS, MSK_SERVERLESS, ServiceRelay
from tests.support.servers import brokers
from tests.support.servers.ports import free_port
from tidings.client.cluster import join
from tidings.inputs.addresses import read_addresses
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch

SETTINGS = (
    *(
        "default.replication.factor=3",
        "offsets.topic.replication.factor=3",
        "min.insync.replicas=1",
    ),
    *("offsets.topic.num.partitions=3", "transaction.state.log.replication.factor=3"),
    *("log.retention.check.interval.ms=100", "log.initial.task.delay.ms=100"),
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=86400000",
    "transaction.partition.verification.enable=false",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
    *("sasl.enabled.mechanisms=OAUTHBEARER", "connections.max.reauth.ms=60000"),
    (
        "listener.name.login.oauthbearer.sasl.jaas.config="
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "
        'unsecuredLoginStringClaim_sub="broker";'
    ),
)
TOPICS = {"orders": {}, "trimmed": {}, "expiring": {"retention.ms": "300", "segment.ms": "100"}}
TOKEN_S = 8
GROUPS = 30


def write_token(file: Path) -> None:
    now_s = time.time()  # noqa: TID251 -- for real brokers
    parts = {"alg": "none"}, {"sub": "copy", "iat": now_s, "exp": now_s + TOKEN_S}
    encoded = (base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in parts)
    file.with_suffix(".new").write_bytes(b".".join(encoded) + b".")
    file.with_suffix(".new").replace(file)


@contextmanager
def repeating(*steps: Callable[[int], None], pause_s: float) -> Iterator[None]:
    stop = threading.Event()

    def repeat(step: Callable[[int], None]) -> None:
        for number in count():
            step(number)
            if stop.wait(pause_s):
                return

    with ThreadPoolExecutor() as pool:
        threads = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stop.set()
        for thread in threads:
            thread.result()


@contextmanager
def load(address: str, admin: AdminClient) -> Iterator[None]:
    rng, plain = Random(), producer(address)
    client = producer(address, transactional_id="trimmed", transaction_timeout_ms=600_000)
    client.init_transactions(TIMEOUT_S)

    def write(number: int) -> None:
        for partition in range(PARTITIONS):
            plain.produce("orders", b"%d" % number, partition=partition)
            plain.produce("expiring", bytes(10_000), partition=partition)
        assert plain.flush(TIMEOUT_S) == 0

    def trim_open_transaction(number: int) -> None:
        partition, offsets = number % PARTITIONS, []
        client.begin_transaction()
        for _ in range(5):
            client.produce(
                "trimmed",
                b"%d" % number,
                partition=partition,
                on_delivery=lambda _, m: offsets.append(m.offset()),
            )
        try:
            client.flush(TIMEOUT_S)
            with suppress(KafkaException):
                trim = TopicPartition("trimmed", partition, rng.choice(offsets) or 0)
                admin.delete_records([trim], request_timeout=10)[trim].result()
            time.sleep(1)
            (client.abort_transaction if rng.random() < 0.3 else client.commit_transaction)()
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            client.abort_transaction()

    with repeating(write, trim_open_transaction, pause_s=0.05):
        yield


def commit(address: str, offset: int) -> None:
    for number in range(GROUPS):
        with consumer(address, f"group-{number}") as group:
            group.commit(offsets=[TopicPartition("orders", 0, offset + number)], asynchronous=False)


def move(cluster: KafkaCluster, admin: AdminClient, folder: Path) -> None:
    old, token = cluster.address(1), folder / "token"
    write_token(token)
    commit(old, 0)
    with (
        repeating(lambda _: write_token(token), pause_s=TOKEN_S / 4),
        copying(cluster.logins[2], folder / "moved", f"--token-file={token}") as copy,
    ):
        with load(old, admin):
            copy.wait_for("has caught up")
            for node in (2, 3, 2):
                time.sleep(5)
                cluster.kill(node)
                wait_until(
                    lambda node=node: node not in admin.list_topics(timeout=TIMEOUT_S).brokers,
                    "the broker is fenced",
                )
                time.sleep(5)
                cluster.start(node)
                wait_until(lambda: is_in_sync(admin), "the replicas are in sync")
                admin.elect_leaders(ElectionType.PREFERRED).result()
                assert copy.poll() is None, copy.finish()
                print_line(f"killed broker {node}, and gave it its partitions back")
        commit(old, 1)
        copy.answer("yes")
        print_line(copy.finish())
    with brokers.tidings("--data", str(folder / "moved"), *NO_SERVICES) as new:
        for topic in ("orders", "trimmed"):
            assert read(new.address, topic) == read(old, topic), topic
        for number in range(GROUPS):
            with consumer(new.address, f"group-{number}") as group:
                (committed,) = group.committed([TopicPartition("orders", 0)], TIMEOUT_S)
                assert committed.offset == 1 + number
    print_line("the records and groups are those of Kafka")


async def hang(address: str) -> None:
    """Append a transactional batch of which no coordinator knows, an hour ago."""
    record = RecordFields(int(time.time() - 3600) * 1000, None, b"lost", ())  # noqa: TID251
    batch = encode_batch([record], Compression.NONE, (999_999, 0, 0), TRANSACTIONAL)
    async with join(*read_addresses(address)) as cluster:
        leader = await cluster.broker((await cluster.leaders("payments"))[1])
        topic = {"name": "payments", "partition_data": [{"index": 1, "records": batch}]}
        response = await leader.ask(
            "produce", transactional_id="unknown", acks=-1, timeout=30_000, topic_data=[topic]
        )
        assert not response.responses[0].partition_responses[0].error_code, response


def snapshot(address: str, folder: Path, status: int) -> dict:
    with copying(address, folder, "--keep-source", "--topic=payments", "--json") as copy:
        lines = copy.finish(status).splitlines()
    print_line("\n".join(line for line in lines if "Not copied" not in line and line[0] != "{"))
    return next(json.loads(line) for line in lines if line.startswith("{"))


def end_hanging_transactions(old: str, admin: AdminClient, folder: Path) -> None:
    admin.create_topics([NewTopic("payments", 2, 3)])["payments"].result()
    late, plain = producer(old, transactional_id="late", transaction_timeout_ms=5000), producer(old)
    late.init_transactions(TIMEOUT_S)
    late.begin_transaction()
    late.produce("payments", b"undecided", partition=0)
    assert late.flush(TIMEOUT_S) == 0
    asyncio.run(hang(old))
    for number in range(2000):
        plain.produce("payments", b"paid", partition=number % 2)
    assert plain.flush(TIMEOUT_S) == 0
    time.sleep(6)
    remainders = [p["remainder"] for p in snapshot(old, folder / "partial", 3)["partitions"]]
    assert [remainder["acknowledged_records"] for remainder in remainders] == [1000, 1000]
    for remainder in remainders:
        program, *arguments = shlex.split(remainder["transaction"]["abort_command"])
        if program == "tidings":
            subprocess.run([sys.executable, "-m", program, *arguments], check=True)
        else:
            java_tool("TransactionsCommand", *arguments)
    wait_until(lambda: len(read(old, "payments")[1]) == 2000, "the transactions have ended")
    partitions = snapshot(old, folder / "complete", 0)["partitions"]
    assert [partition["this_run"]["copied_records"] for partition in partitions] == [1000, 1000]


async def copy_through_proxy(folder: Path) -> None:
    """Copy a group that is no longer listed, from a source that reads one group per request."""
    address = f"127.0.0.1:{free_port()}"
    with brokers.kafka(advertise=address, is_measured=False) as old:
        relay = ServiceRelay(old.address)
        relay.changes = MSK_SERVERLESS
        async with relay.listening(address):
            await asyncio.to_thread(_copy_through_proxy, relay, folder)  # noqa: TID251


def _copy_through_proxy(relay: ServiceRelay, folder: Path) -> None:
    admin = AdminClient({"bootstrap.servers": relay.address, "log_level": 0})
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result()
    commit(relay.address, 0)
    with copying(relay.address, folder) as copy:
        copy.wait_for("has caught up")
        relay.changes = MSK_SERVERLESS | EVENT_HUBS
        commit(relay.address, 5)
        copy.answer("yes")
        assert f"{GROUPS} groups" in copy.finish().splitlines()[-2], copy.output
    with (
        brokers.tidings("--data", str(folder), *NO_SERVICES) as new,
        consumer(new.address, "group-7") as group,
    ):
        assert group.committed([TopicPartition("orders", 0)], TIMEOUT_S)[0].offset == 12
    print_line("the proxy's refusals are in the account, and its unlisted groups are copied")


def main() -> None:
    """Raise AssertionError if a copy fails or differs."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with closing(KafkaCluster(folder, SETTINGS, has_logins=True)) as cluster:
            for node in (1, 2, 3):
                cluster.start(node)
            admin = AdminClient({"bootstrap.servers": cluster.address(1), "log_level": 0})
            wait_until(lambda: len(admin.list_topics().brokers) == 3, "all brokers are listed")
            topics = [NewTopic(topic, PARTITIONS, 3, config=c) for topic, c in TOPICS.items()]
            for future in admin.create_topics(topics).values():
                future.result()
            move(cluster, admin, folder)
            end_hanging_transactions(cluster.address(1), admin, folder)
        asyncio.run(copy_through_proxy(folder / "proxied"))


if __name__ == "__main__":
    main()
