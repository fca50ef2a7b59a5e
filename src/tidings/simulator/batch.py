"""Runs many seeds in several processes, and checks that every expected event happened."""

import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from tidings.simulator.clone_simulation import CLONES, CLONES_EXPECTED
from tidings.simulator.cluster_plan import CLUSTER, CLUSTER_EXPECTED
from tidings.simulator.delivery_simulation import DELIVERY, DELIVERY_EXPECTED
from tidings.simulator.group_simulation import GROUPS
from tidings.simulator.liveness_simulation import LIVENESS, LIVENESS_EXPECTED
from tidings.simulator.mistake_simulation import MISTAKES, MISTAKES_EXPECTED
from tidings.simulator.plan import CHANCES, HARDSHIPS, JOURNAL_TROUBLES, TROUBLES
from tidings.simulator.resend_simulation import RESENDS, RESENDS_EXPECTED
from tidings.simulator.rollback_simulation import FAILOVER, FAILOVER_EXPECTED
from tidings.simulator.runs import draw_plan, simulate
from tidings.simulator.simulation import Outcome
from tidings.simulator.slowness_simulation import SLOWNESS, SLOWNESS_EXPECTED
from tidings.simulator.zone_simulation import ZONES, ZONES_EXPECTED

CHUNK_SEEDS: Final = 10
"""How many seeds a worker process gets at a time."""

VACUOUS_RUNS_MIN: Final = 200
"""A batch of at least this many runs must contain every expected event."""

_EVERYWHERE: Final = (
    *(name for name in (*CHANCES, *TROUBLES) if not name.startswith("message-")),
    "send ok",
    "send info",
    "poll ok",
    "poll info",
    "assign ok",
    "assign fail",
    "crash info",
    "commit_offsets ok",
    "commit_offsets info",
    "list_committed_offsets ok",
    "list_committed_offsets info",
    "message-to-the-dead",
    "call-cut-off",
    "lin-kv cas_ok",
    "lin-kv cas error 11",
)

_BETWEEN_NODES: Final = ("message-lost", "message-doubled", "message-slow", "message-cut-off")

_SERVICES: Final = ("missing read", "seq-kv write_ok", "lin-kv read_ok")

_JOURNAL: Final = (
    *_BETWEEN_NODES,
    *JOURNAL_TROUBLES,
    "call-refused",
    *_SERVICES,
    "send fail",
    "append appended",
    "append occupied",
    "append unsettled",
    "append trimmed",
    "append refused",
    "blob refused",
    "end_offset ok",
    "end_offset info",
    "jumped to a checkpoint",
    "page durable",
    "checkpoint named",
    "blob named",
    "reservation doomed",
    "doomed blob refused",
    "doomed blob stored again",
    "orphan deleted",
    "checkpoints deleted",
    "submission dropped",
    "trimmed",
    "segment durable",
    "page collected",
    "page rewritten",
    "compacted",
    "compacted by another",
    "compacted topic judged",
    "retention",
    "churn append",
    "churn read",
    "churn delete records",
    "churn delete topic",
    "conditional append",
    "conditional count",
    "read-slow",
    "read beside a delete",
    "page damaged",
    "backup resumed",
    "backup compared",
    *filter(None, HARDSHIPS),
)

EXPECTED: Final[dict[str, tuple[str, ...]]] = {
    "journal": (*_EVERYWHERE, *_JOURNAL),
    "gossip": (*_EVERYWHERE, *_BETWEEN_NODES, *_SERVICES),
    "offset-list": (*_EVERYWHERE, "stale read", "seq-kv cas_ok"),
    "naive": _EVERYWHERE,
    CLUSTER: CLUSTER_EXPECTED,
    DELIVERY: DELIVERY_EXPECTED,
    RESENDS: RESENDS_EXPECTED,
    ZONES: ZONES_EXPECTED,
    LIVENESS: LIVENESS_EXPECTED,
    SLOWNESS: SLOWNESS_EXPECTED,
    FAILOVER: FAILOVER_EXPECTED,
    MISTAKES: MISTAKES_EXPECTED,
    CLONES: CLONES_EXPECTED,
    GROUPS: (
        "accepted",
        "asked again",
        "commit NONE",
        "crash",
        "handed out",
        "dead letter",
        "member dies",
        "member fetches ahead",
        "member freezes",
        "member hangs",
        "member is slow",
        "disk nearly full",
        "acknowledgement not stored",
        "share partition in parts",
    ),
}
"""The events that a batch of each design must contain."""


@dataclass(slots=True)
class Batch:
    """The results of many runs of one design."""

    design: str
    run_count: int = 0
    operation_count: int = 0
    simulated_s: float = 0.0
    busy_s: float = 0.0
    """CPU time in seconds, summed over all worker processes."""
    counts: Counter[str] = field(default_factory=Counter)
    failures: dict[int, str] = field(default_factory=dict)
    """The failures by seed."""
    is_interrupted: bool = False
    """Whether Ctrl-C interrupted the batch before all runs were done."""

    def add(self, other: Batch) -> None:
        """Add the results of another batch."""
        self.run_count += other.run_count
        self.operation_count += other.operation_count
        self.simulated_s += other.simulated_s
        self.busy_s += other.busy_s
        self.counts += other.counts
        self.failures |= other.failures

    def add_outcome(self, outcome: Outcome) -> None:
        """Add the result of one run."""
        self.run_count += 1
        self.operation_count += outcome.operation_count
        self.simulated_s += outcome.simulated_s
        self.counts += outcome.counts
        if outcome.failure is not None:
            self.failures[outcome.plan.seed] = outcome.failure

    def missing(self) -> list[str]:
        """Return the expected events that never happened, or [] if the batch is too small."""
        if self.run_count < VACUOUS_RUNS_MIN:
            return []
        return [kind for kind in EXPECTED.get(self.design, ()) if not self.counts[kind]]


def run_seeds(design: str, seeds: Sequence[int]) -> Batch:
    """Run seeds one after the other, in this process."""
    batch = Batch(design)
    started = time.process_time()
    for seed in seeds:
        batch.add_outcome(simulate(draw_plan(design, seed)))
    batch.busy_s = time.process_time() - started
    return batch


def run_batch(
    design: str, seeds: range, *, jobs: int, show: Callable[[Batch], None] = lambda _: None
) -> Batch:
    """Run seeds in `jobs` processes, and call `show` with the results so far.

    After Ctrl-C, return the partial results.
    """
    batch = Batch(design)
    try:
        for part in _parts(design, _chunks(seeds), jobs):
            batch.add(part)
            show(batch)
    except KeyboardInterrupt:
        batch.is_interrupted = True
    return batch


def _parts(design: str, chunks: Iterator[range], jobs: int) -> Iterator[Batch]:
    """Run seeds in chunks; yield the results in order."""
    if jobs == 1:
        yield from (run_seeds(design, chunk) for chunk in chunks)
        return
    with ProcessPoolExecutor(jobs) as pool:
        # Only a few chunks are submitted at a time, so that an interrupt ends the batch soon.
        under_way = [pool.submit(run_seeds, design, chunk) for chunk in islice(chunks, 2 * jobs)]
        while under_way:
            yield under_way.pop(0).result()
            under_way += [pool.submit(run_seeds, design, chunk) for chunk in islice(chunks, 1)]


def _chunks(seeds: range) -> Iterator[range]:
    return (seeds[start : start + CHUNK_SEEDS] for start in range(0, len(seeds), CHUNK_SEEDS))
