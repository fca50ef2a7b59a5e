"""Measures the cost of folding a batch, which every broker pays: `python benchmarks/fold.py`.

The journal has small batches from idempotent producers. The result is the process CPU time of the
fastest round, so other load hardly affects it.
"""

import gc
import itertools
import time
from collections.abc import Iterator, Sequence

from tidings.core.entry import (
    Append,
    CreateTopic,
    Entry,
    Inline,
    ProducerStamp,
    Submission,
    decode_entry,
    encode_entry,
)
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import IN_SEGMENTS
from tidings.core.state import State
from tidings.types import Slot, TopicPartition

BATCHES = 8000
"""Fewer than fit in one index page."""

PARTITIONS, PRODUCERS = 12, 100

BATCH = bytes(170)
"""The size of a batch with one 100-byte record."""

ROUNDS = 10


def entries(size: int) -> Iterator[bytes]:
    """Yield a journal whose entries have `size` batches."""
    create = CreateTopic("orders", PARTITIONS, bytes(16))
    yield encode_entry(Entry("n1/1", 0, [Submission("n1/1.0", 1, Slot(1), [create])], NEWEST_LEVEL))
    numbers = itertools.count()
    for slot in range(1, BATCHES // size + 1):
        operations = [
            Append(
                TopicPartition("orders", number % PRODUCERS % PARTITIONS),
                1,
                Inline(BATCH),
                ProducerStamp(number % PRODUCERS, 0, number // PRODUCERS),
                1_700_000_000_000,
                bytes(16),
            )
            for number in itertools.islice(numbers, size)
        ]
        submission = Submission("n2/1.0", slot, Slot(slot + 64), operations)
        yield encode_entry(Entry("n1/1", slot, [submission], NEWEST_LEVEL))


def measure(journal: Sequence[bytes], *, is_compiled: bool) -> tuple[float, float]:
    """Return the CPU seconds for decoding the journal and for applying its entries."""
    gc.collect()
    state = State(IN_SEGMENTS)
    if not is_compiled:
        state.fold_usual = None
    started_s = time.process_time()
    decoded = [decode_entry(data) for data in journal]
    decoded_s = time.process_time()
    for slot, entry in enumerate(decoded):
        state.apply(Slot(slot), entry)
    return decoded_s - started_s, time.process_time() - decoded_s


def main() -> None:
    """Print a line for each entry size."""
    print("batches in an entry   decode, µs each   apply, µs each   apply without compiled code")
    for size in (5, 20, 100):
        journal = list(entries(size))
        figures = [
            min(samples) * 1e6 / BATCHES
            for is_compiled in (True, False)
            for samples in zip(
                *(measure(journal, is_compiled=is_compiled) for _ in range(ROUNDS)), strict=True
            )
        ]
        print(f"{size:>19} {figures[0]:>17.2f} {figures[1]:>16.2f} {figures[3]:>29.2f}")


if __name__ == "__main__":
    main()
