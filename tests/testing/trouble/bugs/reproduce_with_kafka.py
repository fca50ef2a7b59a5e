"""Reproduces bugs that trouble found in recent releases with Apache Kafka, without Tidings.

Run it as `python tests/testing/trouble/bugs/reproduce_with_kafka.py`. The exit status is 1 if a bug
does not occur.
"""

import asyncio
import struct
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

HERE = Path(__file__).parent
sys.path[:0] = [str(HERE), str(HERE.parent)]

import compare_with_kafka  # noqa: E402 -- found through the path above, and extends it
from aiokafka import AIOKafkaProducer  # noqa: E402
from catalog import faststream, faust, kafkajs  # noqa: E402
from causes import Cause  # noqa: E402
from releases import Release  # noqa: E402
from scenarios import KafkaCluster, read_invoices, start_process  # noqa: E402

from tidings.kafka.apis import API_OF_KEY  # noqa: E402
from tidings.protocol.batches.record_batch import read_header  # noqa: E402
from tidings.protocol.wire.codec import decode  # noqa: E402

ORDER_COUNT = 200
TIMEOUT_S = 240.0
RACE_ATTEMPTS = 10


class Traffic:
    """Counts the writes and commits that pass the proxies."""

    def __init__(self) -> None:
        self.written = 0
        self.written_in_transactions = 0
        self.committed = 0
        self.early_commits = 0
        self.changed = asyncio.Event()

    def note(self, frame: bytes) -> None:
        key, version = struct.unpack_from(">hh", frame)
        module = API_OF_KEY[key].module if key in API_OF_KEY else ""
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
        self.changed.set()

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(TIMEOUT_S):
                while not condition():
                    self.changed.clear()
                    await self.changed.wait()


@asynccontextmanager
async def running(
    cluster: KafkaCluster, release: Release, *arguments: str, cause: Cause | None = None
) -> AsyncIterator[Traffic]:
    """Run an application on new orders."""
    cluster.stage.begin(None)
    await compare_with_kafka.create_topics(cluster.address, {"orders": {}, "invoices": {}})
    async with AIOKafkaProducer(bootstrap_servers=cluster.address) as producer:
        for number in range(ORDER_COUNT):
            await producer.send("orders", b'{"order_id": %d}' % number, b"key")
    traffic = Traffic()
    cluster.stage.begin(cause, traffic.note)
    process = await start_process([*release.command(), *arguments], cluster.address)
    try:
        yield traffic
    finally:
        with suppress(ProcessLookupError):
            process.kill()  # Faust does not always exit after SIGTERM.
        await process.wait()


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
    release = faust("0.15.3", requirements=("aiokafka==0.14.0",))
    async with running(cluster, release, "exactly_once") as traffic:
        await traffic.wait_until(lambda: traffic.written >= ORDER_COUNT)
    count = traffic.written - traffic.written_in_transactions
    return count, f"Faust 0.15.3: {count} of {traffic.written} records were not in a transaction"


async def reproduce(cluster: KafkaCluster) -> int:
    counts = []
    for bug in (kafkajs_loses_records, faststream_commits_early, faust_bypasses_transactions):
        count, description = await bug(cluster)
        counts.append(count)
        sys.stdout.write(f"{description}\n")
        sys.stdout.flush()
    return 0 if min(counts) > 0 else 1


async def main() -> int:
    async with compare_with_kafka.kafka_cluster() as cluster:
        return await reproduce(cluster)


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
