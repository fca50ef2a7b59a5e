"""Counts what a replay of a lingering topic asks of the blob store, before and after merging.

    python -m benchmarks.replays [--blobs 205] [--partitions 200] [--density 1] [--memory]

One broker writes a 5 kB batch for each partition into each blob, and another reads it. A GET takes
100 ms of virtual time, so the figures do not depend on the machine. They leave out CPU and
bandwidth, which `benchmarks/cluster --scenarios zones` includes.

With --memory, it instead traces the memory of a replay and of merging, for this history and for one
ten times as long. Blobs are then kept in files, which take about 4 GB.
"""

import argparse
import asyncio
import gc
import tracemalloc
from collections.abc import AsyncIterator, Iterator, MutableMapping
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote, unquote

from tests.support.engine.replay import LINGER_S, TOPIC, History, consume, live_delay_s, replay
from tidings.kafka.broker import Broker
from tidings.testing import loop as virtual_loop
from tidings.testing.loop import run

VALUE_BYTES = 5000


async def measure(history: History, *, merges: bool) -> None:
    """Print a row for the writes, and one for each kind of reader."""
    title, counts = "merged" if merges else "unmerged", history.blobs.counts
    await history.write(merges=merges)
    print(f"{title}: each byte was written {counts['put_bytes'] / history.size_bytes:.2f} times")
    loop = asyncio.get_running_loop()
    for reader, member_count in ("one consumer", 1), ("eight consumers", 8), ("one partition", 0):
        async with history.broker() as broker:
            start_s = loop.time()
            size_bytes = await (
                replay(broker, history.partition_count, member_count)
                if member_count
                else consume(broker, [0])
            )
            speed = history.blob_count * LINGER_S / (loop.time() - start_s)
        print(
            f"{title}, {reader}: {counts['gets'] / history.blob_count:.2f} GETs per written blob, "
            f"{1e9 * counts['gets'] / size_bytes:,.0f} per GB, "
            f"{counts['range_bytes'] / size_bytes:.2f} bytes per byte, "
            f"{speed:.0f} times the write rate"
        )
    async with history.broker() as broker, asyncio.TaskGroup() as tasks:
        usual_s, worst_s = await live_delay_s(broker), 0.0
        replaying = tasks.create_task(replay(broker, history.partition_count))
        while not replaying.done():
            worst_s = max(worst_s, await live_delay_s(broker))
    print(f"{title}, live consumer: {usual_s:.3f} s alone, at most {worst_s:.3f} s during a replay")


class Files(MutableMapping[str, bytes]):
    """Keeps blobs out of the traced memory. Virtual time rules out the threads of a real store."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def _path(self, name: str) -> Path:
        return self._folder / quote(name, safe="")

    def __getitem__(self, name: str) -> bytes:
        try:
            return self._path(name).read_bytes()
        except FileNotFoundError:
            raise KeyError(name) from None

    def __setitem__(self, name: str, data: bytes) -> None:
        self._path(name).write_bytes(data)

    def __delitem__(self, name: str) -> None:
        self._path(name).unlink()

    def __iter__(self) -> Iterator[str]:
        return (unquote(path.name) for path in self._folder.iterdir())

    def __len__(self) -> int:
        return sum(1 for _ in self)


async def measure_memory(history: History) -> None:
    """Print the peak of Python's allocations during a replay, and during merging."""

    @asynccontextmanager
    async def traced(activity: str) -> AsyncIterator[Broker]:
        gc.collect()
        tracemalloc.start()
        async with history.broker() as broker:
            yield broker
        _, peak_bytes = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        print(f"{activity} {history.size_bytes / 1e6:,.0f} MB: {peak_bytes / 1e6:.0f} MB of memory")

    with TemporaryDirectory() as folder:
        files = vars(history.blobs.inner)["_blobs"] = Files(Path(folder))
        await history.write()
        assert files, "the blobs are in memory, where they would count as the broker's"
        async with traced("replaying") as broker:
            assert await replay(broker, history.partition_count) == history.size_bytes
        async with traced("merging") as broker:
            await broker.log.alter_topic(TOPIC, {"blob.merge.age.ms": "0"})
            await asyncio.sleep(history.blob_count)
            assert len(broker.log.state.collection.rewritten) == broker.log.state.durable_pages > 0


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--blobs", type=int, default=205)
    parser.add_argument("--partitions", type=int, default=200)
    parser.add_argument("--density", type=float, default=1.0, help="share of partitions per blob")
    parser.add_argument("--memory", action="store_true", help="measure memory instead of requests")
    options = parser.parse_args()
    if options.memory:
        # The virtual loop keeps finished tasks, and a cancelled hedge refers to its whole blob.
        vars(virtual_loop)["TASKS_KEPT_MIN"] = 0
        for count in options.blobs, 10 * options.blobs:
            run(measure_memory(History(options.partitions, count, VALUE_BYTES, options.density)))
        return
    for merges in False, True:
        history = History(options.partitions, options.blobs, VALUE_BYTES, options.density)
        run(measure(history, merges=merges))


if __name__ == "__main__":
    main()
