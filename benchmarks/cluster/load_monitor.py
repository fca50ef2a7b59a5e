"""Runs a load on a cluster, and measures the resource use of each component."""

import os
from collections.abc import Mapping
from dataclasses import dataclass

import measures
from harness import processes
from measures import Figures

from cluster.brokers import Brokers
from cluster.stacks import Stack, cpu_s

PARTITIONS = 12

CORES = os.cpu_count() or 1
IDLE = "idle"
APPEND_UTILIZATION = "fraction of time with an append in flight"

SATURATION_THRESHOLD = 0.9
"""The utilization at which a resource counts as saturated."""


@dataclass(frozen=True, slots=True)
class LoadResult:
    """The measurements of one run of the load generator."""

    output: Mapping[str, float]
    """The load generator's output."""
    cores: Figures
    """CPU use by component, and the fraction of time with an append in flight."""
    store_requests: Figures
    """Store requests per 1,000 batches, as counted by the brokers and by the stores."""


def monitor_load(
    stack: Stack,
    brokers: Brokers,
    topic: str,
    *,
    connections: int,
    seconds: float,
) -> LoadResult:
    """Run the load generator against all brokers; see `measures.generate_load`.

    The topic has `PARTITIONS` partitions.
    """
    idle_s, used_s = processes.idle_s(), _cpu_s(stack, brokers)
    calls, counters = brokers.store_counters(), stack.counters()
    output = measures.generate_load(
        brokers.address,
        topic,
        connections=connections,
        seconds=seconds,
        partitions=PARTITIONS,
    )
    idle_s = processes.idle_s() - idle_s
    used_s = difference(_cpu_s(stack, brokers), used_s)
    calls = difference(brokers.store_counters(), calls)
    counters = difference(stack.counters(), counters)
    batches = output["requests_per_s"] * output["seconds"]
    used_s |= {"clients": output["own_cpu_s"], IDLE: idle_s}
    # Other processes, and kernel work that is not attributed to a process.
    used_s["others"] = max(0.0, CORES * output["seconds"] - sum(used_s.values()))
    cores = {cpu_label(role): used / output["seconds"] for role, used in used_s.items()}
    appending_s = calls.get(("seconds", "order", "append"), 0.0)
    cores[APPEND_UTILIZATION] = appending_s / output["seconds"]
    return LoadResult(
        output,
        cores,
        per_1000_batches(batches, store_call_figures(calls)) | per_1000_batches(batches, counters),
    )


def cpu_label(role: str) -> str:
    """Return the table label for a component's CPU use."""
    return f"CPU cores: {role}"


def describe_bottleneck(cores: Figures, core_count: int = CORES) -> str:
    """Name the bottleneck, as far as this machine's statistics show it."""
    used = {name: figure for name, figure in cores.items() if name.startswith(cpu_label(""))}
    idle = used.pop(cpu_label(IDLE), 0.0)
    busiest = max(used, key=lambda name: used[name])
    busiest_text = f"highest use: {used[busiest]:.2f} {busiest}"
    if cores[APPEND_UTILIZATION] >= SATURATION_THRESHOLD:
        return "the order store: an append was in flight almost continuously"
    if idle <= (1 - SATURATION_THRESHOLD) * core_count:
        return f"the CPU: {idle:.2f} of {core_count} cores were idle; {busiest_text}"
    return f"neither order store nor CPU ({idle:.2f} of {core_count} cores idle; {busiest_text})"


def _cpu_s(stack: Stack, brokers: Brokers) -> dict[str, float]:
    return {"brokers": cpu_s(brokers.servers), **stack.cpu_s()}


def difference[Key](after: Mapping[Key, float], before: Mapping[Key, float]) -> dict[Key, float]:
    """Return the increase of each counter between two samples. A new counter starts at 0."""
    return {key: value - before.get(key, 0.0) for key, value in after.items()}


def store_call_figures(calls: Mapping[tuple[str, str, str], float]) -> Figures:
    """Return the brokers' store calls by kind, and their bytes; see `store_counters`."""
    figures: Figures = {}
    for (measure, store, call), count in sorted(calls.items()):
        if measure == "calls":
            figures[f"{store} {call}, calls"] = count
        elif measure == "bytes":
            title = f"{store}, kB sent and received"
            figures[title] = figures.get(title, 0.0) + count / 1e3
    return figures


def per_1000_batches(batches: float, figures: Figures) -> Figures:
    """Scale counters to 1,000 batches, omitting zeros."""
    return {title: figure / batches * 1000 for title, figure in figures.items() if figure}
