"""Reproduces on Apache Kafka the bugs that `tidings trouble` found in recent client releases.

Run it as `python -m tests.programs.trouble.bugs.reproduce_with_kafka`. The exit status is 1 if a
bug does not occur. An optional regular expression selects functions in `BUGS`.
"""

import asyncio
import re
import struct
import sys
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import InvalidTimestampError, OutOfOrderSequenceNumber

from tests.programs.comparisons import trouble as compare_with_kafka
from tests.programs.trouble.bugs.catalog import faststream, faust, kafka_go, kafka_python, kafkajs
from tests.programs.trouble.bugs.releases import Release
from tests.support.trouble.causes import Cause, Proxy, RemovesMember
from tests.support.trouble.scenarios import KafkaCluster, read_invoices, start_process
from tidings.kafka.apis import API_OF_KEY
from tidings.protocol.batches.record_batch import read_header
from tidings.protocol.wire.codec import decode

ORDER_COUNT = 200
TIMEOUT_S = 240.0
HANG_S = 60.0
RACE_ATTEMPTS = 10
SLOW_RESPONSE_S = 1.0
IDLE_FETCHES = 4
"""After this many fetches, a consumer has received all records and is waiting for more."""

FAUST = faust("0.15.3", requirements=("aiokafka==0.14.0",))


class Traffic:
    """Counts the requests, writes and commits that pass the proxies."""

    def __init__(self) -> None:
        self.requests: Counter[str] = Counter()
        self.member_ids: set[str] = set()
        self.written = 0
        self.written_in_transactions = 0
        self.committed = 0
        self.early_commits = 0
        self.changed = asyncio.Event()

    def observe(self, frame: bytes) -> None:
        key, version = struct.unpack_from(">hh", frame)
        module = API_OF_KEY[key].module if key in API_OF_KEY else ""
        self.requests[module] += 1
        if module == "produce":
            for topic in decode(module, version, frame).body.topic_data:
                for partition in topic.partition_data:
                    header = read_header(bytes(partition.records))
                    self.written += header.record_count
                    self.written_in_transactions += header.record_count * header.is_transactional
        elif module in ("offset_commit", "txn_offset_commit"):
            for topic in decode(module, version, frame).body.topics:
                self.committed = topic.partitions[0].committed_offset
                self.early_commits += self.committed > self.written
        elif module == "sync_group":
            self.member_ids.add(decode(module, version, frame).body.member_id)
        self.changed.set()

    async def wait_until(self, condition: Callable[[], bool], timeout_s: float = TIMEOUT_S) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not condition():
                    self.changed.clear()
                    await self.changed.wait()

    async def wait_until_idle(self) -> None:
        fetch_count = self.requests["fetch"] + IDLE_FETCHES
        await self.wait_until(lambda: self.requests["fetch"] >= fetch_count)


class OrdersArrive(Cause):
    """The orders are written while the request is in flight."""

    async def before(self, frame: bytes, node: Proxy) -> None:
        del frame
        await write_orders(node.address, range(ORDER_COUNT))


class SlowResponse(Cause):
    """The response is late, but well within the client's timeouts."""

    async def after(self, node: Proxy) -> None:
        del node
        await asyncio.sleep(SLOW_RESPONSE_S)


async def write_orders(address: str, numbers: Iterable[int]) -> None:
    async with AIOKafkaProducer(bootstrap_servers=address) as producer:
        for number in numbers:
            await producer.send("orders", b'{"order_id": %d}' % number, b"key")


@asynccontextmanager
async def running(
    cluster: KafkaCluster,
    release: Release,
    *arguments: str,
    cause: Cause | None = None,
    order_count: int = ORDER_COUNT,
) -> AsyncIterator[Traffic]:
    """Run an application on new orders."""
    cluster.stage.begin(None)
    await compare_with_kafka.create_topics(cluster.address, {"orders": {}, "invoices": {}})
    await write_orders(cluster.address, range(order_count))
    # KafkaJS crashes if the coordinator of a new cluster is still loading. aiokafka waits for it.
    async with AIOKafkaConsumer(bootstrap_servers=cluster.address, group_id="billing") as consumer:
        await consumer.committed(TopicPartition("orders", 0))
    traffic = Traffic()
    cluster.stage.begin(cause, traffic.observe)
    process = await start_process([*release.command(), *arguments], cluster.address)
    try:
        yield traffic
    finally:
        with suppress(ProcessLookupError):
            process.kill()  # Faust does not always exit after SIGTERM.
        await process.wait()
        # Otherwise the next application would wait for this one's session to expire.
        members = [{"member_id": name, "group_instance_id": None} for name in traffic.member_ids]
        for proxy in cluster.proxies:  # One of them is the coordinator.
            await proxy.request("leave_group", 3, {"group_id": "billing", "members": members})


async def kafkajs_loses_records(cluster: KafkaCluster) -> tuple[int, str]:
    lost_response = Cause("produce", loses=True)
    async with running(cluster, kafkajs("2.2.4"), "idempotent", cause=lost_response) as traffic:
        await traffic.wait_until(lambda: traffic.committed == ORDER_COUNT)
    lost = traffic.committed - len(await read_invoices(cluster.address))
    return lost, f"KafkaJS 2.2.4: {lost} of {traffic.committed} acknowledged records are missing"


async def faststream_commits_early(cluster: KafkaCluster) -> tuple[int, str]:
    for _ in range(RACE_ATTEMPTS):
        async with running(cluster, faststream("0.7.8")) as traffic:
            await traffic.wait_until(lambda traffic=traffic: traffic.written >= ORDER_COUNT)
        if count := traffic.early_commits:
            break
    return count, f"FastStream 0.7.8: {count} commits covered a record before its output was sent"


async def faust_bypasses_transactions(cluster: KafkaCluster) -> tuple[int, str]:
    async with running(cluster, FAUST, "exactly_once") as traffic:
        await traffic.wait_until(lambda: traffic.written >= ORDER_COUNT)
    count = traffic.written - traffic.written_in_transactions
    return count, f"Faust 0.15.3: {count} of {traffic.written} records were not in a transaction"


async def faust_skips_records(cluster: KafkaCluster) -> tuple[int, str]:
    """Make records arrive during a rebalance, before the group's first commit.

    Faust discards what a pending poll returns before the rebalance is complete, and seeks to the
    committed offset. Without one, that seek does nothing.
    """
    for _ in range(RACE_ATTEMPTS):
        async with running(cluster, FAUST, order_count=0) as traffic:
            await traffic.wait_until_idle()
            for cause in (
                RemovesMember("heartbeat", 1),
                OrdersArrive("join_group", 1),
                # The first request is from aiokafka's fetcher. Faust resumes after the second.
                SlowResponse("offset_fetch", 2),
            ):
                cluster.stage.begin(cause, traffic.observe)
                await traffic.wait_until(lambda: cluster.stage.hits > 0)
            await traffic.wait_until_idle()
            await write_orders(cluster.address, [ORDER_COUNT])
            await traffic.wait_until(lambda traffic=traffic: traffic.committed > ORDER_COUNT)
        if (lost := traffic.committed - len(await read_invoices(cluster.address))) > 0:
            break
    return lost, f"Faust 0.15.3: {lost} of {traffic.committed} committed records have no output"


async def kafka_python_hangs(cluster: KafkaCluster) -> tuple[int, str]:
    """Make a poll time out during a rejoin that new metadata has caused.

    Computing the assignment clears the reason to rejoin, so later polls never apply the result.
    """
    # The first two requests bootstrap the producer and the consumer. The third asks for `orders`.
    late_metadata = SlowResponse("metadata", 3)
    for _ in range(RACE_ATTEMPTS):
        async with running(cluster, kafka_python("3.0.12"), cause=late_metadata) as traffic:
            requests = traffic.requests
            await traffic.wait_until(lambda requests=requests: requests["sync_group"] > 0)
            cluster.stage.begin(SlowResponse("sync_group", 1), traffic.observe)
            await traffic.wait_until(lambda requests=requests: requests["fetch"] > 0, HANG_S)
        if is_hung := cluster.stage.hits > 0 and not requests["fetch"]:
            break
    counts = f"{requests['fetch']} fetches after {requests['sync_group']} assignments"
    return is_hung, f"kafka-python 3.0.12: {counts}"


async def aiokafka_stops_writing(cluster: KafkaCluster) -> tuple[int, str]:
    """Let the broker reject one write of an idempotent producer, for its timestamp."""
    rejected_count = 0
    async with AIOKafkaProducer(
        bootstrap_servers=cluster.address, enable_idempotence=True
    ) as producer:
        await producer.send_and_wait("invoices", b"first", partition=0)
        with suppress(InvalidTimestampError):  # Kafka accepts at most an hour ahead.
            await producer.send_and_wait("invoices", b"late", partition=0, timestamp_ms=2**42)
        for _ in range(3):
            try:
                await producer.send_and_wait("invoices", b"next", partition=0)
            except OutOfOrderSequenceNumber:
                rejected_count += 1
    return rejected_count, f"aiokafka 0.14.0: {rejected_count} of 3 later writes were rejected"


async def clients_deliver_markers(cluster: KafkaCluster) -> tuple[int, str]:
    """Write one order in a transaction and one after it, and count the records that are copied."""
    counts = {}
    for release in (kafka_python("2.0.2"), kafka_go("0.4.48")):
        async with running(cluster, release, "unparsed", order_count=0) as traffic:
            producer = AIOKafkaProducer(bootstrap_servers=cluster.address, transactional_id="shop")
            async with producer, producer.transaction():
                await producer.send("orders", b"{}", b"key")
            await write_orders(cluster.address, [1])
            await traffic.wait_until(lambda traffic=traffic: traffic.committed == 3)
        async with AIOKafkaConsumer(bootstrap_servers=cluster.address) as consumer:
            (end,) = (await consumer.end_offsets([TopicPartition("invoices", 0)])).values()
        counts[f"{release.name} {release.version}"] = end
    lines = (f"{name}: {count} records for 2 orders" for name, count in counts.items())
    return min(counts.values()) - 2, "\n".join(lines)


BUGS = (
    kafkajs_loses_records,
    faststream_commits_early,
    faust_bypasses_transactions,
    faust_skips_records,
    kafka_python_hangs,
    aiokafka_stops_writing,
    clients_deliver_markers,
)


async def reproduce(cluster: KafkaCluster, pattern: str) -> int:
    counts = []
    for bug in (bug for bug in BUGS if re.search(pattern, bug.__name__)):
        count, description = await bug(cluster)
        counts.append(count)
        sys.stdout.write(f"{description}\n")
        sys.stdout.flush()
    return 0 if min(counts, default=0) > 0 else 1


async def main(pattern: str = "") -> int:
    async with compare_with_kafka.kafka_cluster() as cluster:
        return await reproduce(cluster, pattern)


if __name__ == "__main__":
    sys.exit(asyncio.run(main(*sys.argv[1:])))
