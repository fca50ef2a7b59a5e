"""Measures the simulator's client operations per second, and profiles it.

Each run has three `journal` nodes, ten clients and every kind of fault. The seed determines the
rates and all other settings.
"""

import cProfile
import pstats
import time
from collections import Counter
from dataclasses import replace

from tidings.simulator.plan import CHANCES, TROUBLES, Plan
from tidings.simulator.runs import draw_plan, simulate

SEEDS = range(120)
PROFILED_SEEDS = range(30)

CHANCE = 0.005
TROUBLE_INTERVAL_S = 5.0
"""The interval for faults that the seed's plan leaves disabled."""

LAYERS = ("simulator", "testing", "challenge", "stores", "engine", "core")


def plan(seed: int) -> Plan:
    """Return the plan of a seed, with all faults enabled."""
    random_plan = draw_plan("journal", seed)
    return replace(
        random_plan,
        node_count=3,
        client_count=10,
        chances={name: random_plan.chances.get(name, CHANCE) for name in CHANCES},
        intervals_s={
            name: random_plan.intervals_s.get(name, TROUBLE_INTERVAL_S) for name in TROUBLES
        },
    )


def run(seeds: range) -> int:
    """Run the seeds; return the number of client operations."""
    count = 0
    for seed in seeds:
        outcome = simulate(plan(seed))
        assert outcome.failure is None, f"seed {seed}: {outcome.failure}"
        count += outcome.operation_count
    return count


def layer_of(file: str) -> str:
    """Return the part of the system that a source file belongs to."""
    for layer in LAYERS:
        if f"tidings/{layer}/" in file:
            return layer
    return "asyncio and other libraries"


def profile() -> Counter[str]:
    """Return the seconds spent in each layer, including its calls to C functions."""
    profiler = cProfile.Profile()
    profiler.runcall(run, PROFILED_SEEDS)
    seconds: Counter[str] = Counter()
    stats = pstats.Stats(profiler).stats  # type: ignore[attr-defined]  # typeshed lacks it
    for (file, _, _), (*_, own_s, _, callers) in stats.items():
        if file != "~":
            seconds[layer_of(file)] += own_s
            continue
        for (caller, _, _), call_stats in callers.items():
            seconds[layer_of(caller)] += call_stats[2]
    return seconds


def main() -> None:
    """Measure, then profile."""
    started_s = time.process_time()
    count = run(SEEDS)
    cpu_s = time.process_time() - started_s
    print(f"{len(SEEDS)} runs, {count} client operations, {count / cpu_s:.0f} per CPU second")
    seconds = profile()
    for layer, spent_s in seconds.most_common():
        print(f"{100 * spent_s / seconds.total():5.1f} %  {layer}")


if __name__ == "__main__":
    main()
