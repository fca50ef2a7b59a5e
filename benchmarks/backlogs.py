"""Counts what it costs a broker to deliver backlogs of many shapes.

    python -m benchmarks.backlogs [--stores folder postgres s3] [--readers RE] [SHAPE ...]

A shape is PARTITIONS:BATCHES:BYTES[:KEYS], such as 5000:300000:100:random. The keys are `turns`,
`random` or `skewed`. Each reader gets a broker that has just started, so nothing is cached.

`read` is the size of everything that the broker reads from its blob store, including the index, as
a multiple of the delivered bytes. `wait` is how often a partition was served while another waited.
"""

import argparse
import asyncio
import os
import re
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.harness import brokers, processes
from benchmarks.harness.table import format_figure, markdown_row, markdown_table
from tests.support.kafka import backlogs
from tests.support.kafka.backlogs import Backlog, Shape
from tests.support.servers import databases, old_versions
from tidings.client.connection import Connection, connect
from tidings.client.metrics_client import read_page
from tidings.client.security import OPEN
from tidings.engine.settings import KIB
from tidings.errors import Unavailable

SHAPES = (
    *("500:30000:100:random", "500:300000:100:random", "5000:300000:100:random"),
    *("2000:30000:100:random", "20000:300000:100:random"),
    *("1:30000:100", "20:20:1500000", "200:200:1500000", "3:30:10000000"),
)

GROUPS = 8
START_TIMEOUT_S = 60

Responses = list[list[int]]
Read = Callable[[str, Backlog], Awaitable[tuple[float, Responses]]]
"""Reads from an address. Returns how many times it has read the backlog, and the responses."""


async def _connect(address: str) -> Connection:
    host, port = address.split(":")
    return await connect(host, int(port), replace(OPEN, client_id=backlogs.CLIENT_ID))


async def _consume(address: str, backlog: Backlog, **limits: int) -> tuple[float, Responses]:
    async with await _connect(address) as connection:
        return 1, await backlogs.consume(connection, backlog, **limits)


async def _groups(address: str, backlog: Backlog) -> tuple[float, Responses]:
    """Read with several consumers at once, each of which begins further into the backlog."""
    starts = [
        {n: end * group // GROUPS for n, end in backlog.ends.items()} for group in range(GROUPS)
    ]
    async with asyncio.TaskGroup() as tasks:
        reads = [tasks.create_task(_consume(address, backlog, start=start)) for start in starts]
    skipped = sum(sum(start.values()) for start in starts)
    return GROUPS - skipped / sum(backlog.ends.values()), reads[0].result()[1]


async def _share(address: str, backlog: Backlog) -> tuple[float, Responses]:
    async with await _connect(address) as connection:
        return 1, await backlogs.share(connection, backlog, "workers")


async def _look_up(address: str, backlog: Backlog) -> tuple[float, Responses]:
    async with await _connect(address) as connection:
        await backlogs.look_up(connection, backlog)
    return len(backlog.middles) / sum(backlog.ends.values()), []


async def _query(address: str, backlog: Backlog) -> tuple[float, Responses]:
    topics = {*map(backlogs.topic_of, backlog.ends)}
    counts = [f"(select count(value) from {name})" for name in topics]  # noqa: S608 -- constants
    query = f"select {' + '.join(counts)}"
    command = [sys.executable, "-m", "tidings", "sql", "-b", address, "--format", "csv", query]
    process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
    try:
        output, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    assert output.split()[-1:] == [b"%d" % sum(backlog.ends.values())], output
    return 1, []


READERS: dict[str, Read] = {
    "consumer": _consume,
    "without a session": partial(_consume, has_session=False),
    "responses of 64 KiB": partial(_consume, max_bytes=64 * KIB),
    "16 KiB a partition": partial(_consume, partition_bytes=16 * KIB),
    f"{GROUPS} groups": _groups,
    "share consumer": _share,
    "lookup by time": _look_up,
    "SQL": _query,
}


@contextmanager
def _empty_store(kind: str) -> Iterator[list[str]]:
    """Yield the options of a broker on a new store."""
    with ExitStack() as stack:
        if kind == "folder":
            yield ["--data", str(Path(stack.enter_context(TemporaryDirectory()), "data"))]
            return
        postgres = stack.enter_context(databases.postgres("shared_buffers=128MB"))
        url = databases.postgres_url(postgres.address)
        blobs = (
            databases.s3_url(stack.enter_context(databases.s3()).address) if kind == "s3" else url
        )
        yield ["--order", url, "--blobs", blobs]


def _blob_reads(broker: brokers.Tidings) -> tuple[float, float]:
    """Return the number and the size of a broker's reads from its blob store."""
    page = read_page(broker.metrics_url)
    calls, size_bytes = (
        sum(one.value for one in page.get(name, ()) if one.labels["call"].startswith("get"))
        for name in ("tidings_store_call_duration_seconds_count", "tidings_store_call_bytes_total")
    )
    return calls, size_bytes


async def _write(address: str, shape: Shape) -> Backlog:
    async with await _connect(address) as connection:
        return await backlogs.write(connection, shape)


async def _measure(
    broker: brokers.Tidings, read: Read, backlog: Backlog, cpu_s_max: float
) -> list[str]:
    """Return the cells of a reader's row. A reader is stopped at `cpu_s_max`."""
    before, start_s = _blob_reads(broker), processes.cpu_s(broker.process.pid)

    async def stop_at_limit(limit: asyncio.Timeout) -> None:
        while processes.cpu_s(broker.process.pid) < start_s + cpu_s_max:  # noqa: ASYNC110 -- of another process
            await asyncio.sleep(1)
        limit.reschedule(0)

    result = None
    with processes.measuring(broker.process.pid) as usage:
        try:
            async with asyncio.timeout(None) as timeout, asyncio.TaskGroup() as tasks:
                guard = tasks.create_task(stop_at_limit(timeout))
                result = await read(broker.address, backlog)
                guard.cancel()
        except* TimeoutError, Unavailable:
            pass
    if result is None:
        return [f"unfinished after {usage.cpu_s:.0f}"]
    times, responses = result
    calls, size_bytes = (now - then for now, then in zip(_blob_reads(broker), before, strict=True))
    figures = usage.cpu_s, size_bytes / (times * backlog.size_bytes), calls, usage.peak_resident_mb
    return [
        *map(format_figure, figures),
        str(backlogs.longest_wait(responses)) if responses else "",
    ]


def _shape(text: str) -> Shape:
    partition_count, batch_count, value_bytes, *keys = text.split(":")
    return Shape(int(partition_count), int(batch_count), int(value_bytes), *keys)


@contextmanager
def _broker(store: list[str], package: Path | None) -> Iterator[brokers.Tidings]:
    options = [*store, "--no-console", "--no-schema-registry", "--no-tables"]
    with ExitStack() as stack:
        with old_versions.importing_from_path(package) if package else nullcontext():
            broker = stack.enter_context(brokers.tidings(*options, timeout_s=START_TIMEOUT_S))
        brokers.await_ready(broker, START_TIMEOUT_S)
        yield broker


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("shapes", nargs="*", default=SHAPES, metavar="SHAPE")
    parser.add_argument(
        "--stores", nargs="+", default=["folder"], choices=["folder", "postgres", "s3"]
    )
    parser.add_argument("--readers", default="", help="a regular expression")
    parser.add_argument("--commit", help="measure the broker of this commit instead")
    parser.add_argument("--cpu-s-max", type=float, default=120, help="when to stop a reader")
    options = parser.parse_args()
    os.environ.update(databases.S3_ENVIRONMENT)
    package = old_versions.install(options.commit) if options.commit else None
    print(
        markdown_table(["store", "shape", "reader", "CPU s", "read", "requests", "MB", "wait"], [])
    )
    for kind in options.stores:
        for shape in options.shapes:
            with _empty_store(kind) as store:
                with _broker(store, package) as broker:
                    backlog = asyncio.run(_write(broker.address, _shape(shape)))
                for name in filter(re.compile(options.readers).search, READERS):
                    with _broker(store, package) as broker:
                        cells = asyncio.run(
                            _measure(broker, READERS[name], backlog, options.cpu_s_max)
                        )
                    print(markdown_row([kind, shape, name, *cells]), flush=True)


if __name__ == "__main__":
    main()
