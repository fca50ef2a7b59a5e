"""Time series with a bounded number of bins."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import log10
from typing import Final

from tidings.challenge.checker.lag import realtime_lags
from tidings.challenge.checker.operations import Operation
from tidings.challenge.workbench.figures import quantiles

BINS_MAX: Final = 160
"""Maximum number of bins per run."""

LATENCY_ROWS: Final = 36
LATENCY_MIN_MS: Final = 0.1
LATENCY_DECADES: Final = 5
"""The number of powers of ten on the latency axis, which spans 0.1 ms to 10 s."""

_WIDTHS_S: Final = (0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 60, 120, 300, 600, 1800, 3600)


@dataclass(frozen=True, slots=True)
class Bins:
    """A division of a run's duration into equal intervals."""

    width_s: float
    count: int

    @property
    def end_s(self) -> float:
        """The end of the last bin."""
        return self.width_s * self.count

    def index_of(self, time_ns: float) -> int:
        """Return the index of the bin for a time, clamped to the valid range."""
        return min(self.count - 1, max(0, int(time_ns / 1e9 / self.width_s)))

    def middles_s(self) -> list[float]:
        """Return the center of each bin."""
        return [(index + 0.5) * self.width_s for index in range(self.count)]

    def zeros(self) -> list[float]:
        """Return a 0 for each bin."""
        return [0.0] * self.count


def cut(duration_s: float) -> Bins:
    """Return bins of a round width that cover the duration."""
    width_s = next((w for w in _WIDTHS_S if duration_s / w <= BINS_MAX), duration_s / BINS_MAX)
    return Bins(width_s, int(duration_s / width_s) + 1)


def rates(operations: Iterable[Operation], bins: Bins) -> dict[str, list[float]]:
    """Return successful operations per second by kind, and unsuccessful ones under "not ok".

    Crashes are not requests, and do not count.
    """
    series: dict[str, list[float]] = {}
    for operation in operations:
        if operation.f == "crash":
            continue
        name = operation.f if operation.type == "ok" else "not ok"
        counts = series.setdefault(name, bins.zeros())
        counts[bins.index_of(operation.completion.time)] += 1 / bins.width_s
    return dict(sorted(series.items()))


@dataclass(frozen=True, slots=True)
class Latencies:
    """The latencies of successful operations."""

    p50_ms: dict[str, list[float | None]]
    """The median latency by kind and bin, or None where no operation completed."""
    p99_ms: list[float | None]
    """The 99th percentile latency by bin, across all kinds."""
    heat: list[list[int]]
    """The number of operations by bin and `latency_row`."""
    not_ok: list[int]
    """The number of unsuccessful operations by bin."""


def latency_row(latency_ms: float) -> int:
    """Return the heat map row of a latency, from 0 (shortest) to `LATENCY_ROWS` - 1."""
    fraction = log10(max(latency_ms, LATENCY_MIN_MS) / LATENCY_MIN_MS) / LATENCY_DECADES
    return min(LATENCY_ROWS - 1, int(fraction * LATENCY_ROWS))


def latencies(operations: Iterable[Operation], bins: Bins) -> Latencies:
    """Return the latencies, binned by completion time."""
    by_kind: dict[str, list[list[float]]] = {}
    heat = [[0] * LATENCY_ROWS for _ in range(bins.count)]
    not_ok = [0] * bins.count
    for operation in operations:
        if operation.f == "crash":
            continue
        index = bins.index_of(operation.completion.time)
        if operation.type != "ok":
            not_ok[index] += 1
            continue
        latency_ms = (operation.completion.time - operation.invocation.time) / 1e6
        kind = by_kind.setdefault(operation.f, [[] for _ in range(bins.count)])
        kind[index].append(latency_ms)
        heat[index][latency_row(latency_ms)] += 1
    all_latencies = [
        [ms for kind in by_kind.values() for ms in kind[index]] for index in range(bins.count)
    ]
    return Latencies(
        p50_ms={
            name: [_quantile(ms, "p50") for ms in kind] for name, kind in sorted(by_kind.items())
        },
        p99_ms=[_quantile(ms, "p99") for ms in all_latencies],
        heat=heat,
        not_ok=not_ok,
    )


def _quantile(values: Sequence[float], name: str) -> float | None:
    return quantiles(values).get(name)


def worst_lags(operations: Sequence[Operation], bins: Bins) -> list[float]:
    """Return the worst poll lag in each bin, or 0 if no poll was behind."""
    worst = bins.zeros()
    for lag in realtime_lags(operations):
        index = bins.index_of(lag.time_s * 1e9)
        worst[index] = max(worst[index], lag.lag_s)
    return worst
