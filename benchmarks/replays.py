"""Counts what a replay of a lingering topic asks of the blob store, before and after merging.

    python -m benchmarks.replays [--blobs 205] [--partitions 200] [--density 1]

One broker writes a 5 kB batch for each partition into each blob, and another reads it. A GET takes
100 ms of virtual time, so the figures do not depend on the machine. They leave out CPU and
bandwidth, which `benchmarks/cluster --scenarios zones` includes.
"""

import argparse
import asyncio

from tests.support.engine.replay import LINGER_S, History, consume, live_delay_s, replay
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


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--blobs", type=int, default=205)
    parser.add_argument("--partitions", type=int, default=200)
    parser.add_argument("--density", type=float, default=1.0, help="share of partitions per blob")
    options = parser.parse_args()
    for merges in False, True:
        history = History(options.partitions, options.blobs, VALUE_BYTES, options.density)
        run(measure(history, merges=merges))


if __name__ == "__main__":
    main()
