"""Several runs side by side: a table, and charts with one line per run."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tidings.challenge.workbench.report.charts import (
    ChartValue,
    Frame,
    fault_legend,
    latency_scale,
    legend,
    linear,
)
from tidings.challenge.workbench.report.fault_periods import FaultPeriod, find_fault_periods
from tidings.challenge.workbench.report.page import REPORT, duration, table
from tidings.challenge.workbench.report.record import RunRecord
from tidings.challenge.workbench.report.series import Bins, cut, latencies, rates
from tidings.inputs.text_tables import aligned
from tidings.web.document import document
from tidings.web.markup import Markup, join, tag

COMPARISON: Final = "compare.html"
"""The name of the comparison page in the store folder."""

_BAR_WIDTH: Final = 560
_BAR_ROW: Final = 34
_BAR_LABELS: Final = 150


@dataclass(frozen=True, slots=True)
class ComparedRun:
    """The data of one run in a comparison."""

    run_name: str
    valid: bool
    reasons: str
    rate: float
    ok_share: float
    send_p50_ms: float
    send_p99_ms: float
    poll_p50_ms: float
    per_operation: float
    by_peer: dict[str, float]
    worst_lag_s: float
    bins: Bins
    send_ms: list[ChartValue]
    """The median latency of sends, by bin."""
    rates: list[float]
    """Successful operations per second, by bin."""
    faults: list[FaultPeriod]


def summarize(run: RunRecord) -> ComparedRun:
    """Extract the comparison data from `run`. The charts omit the final polls."""
    end_s = run.settings["time_limit_s"] if run.settings else run.duration_s
    bins = cut(end_s)
    operations = [op for op in run.operations if op.completion.time <= end_s * 1e9]
    kinds = {name: kind for name, kind in run.figures.kinds.items() if name != "crash"}
    total = sum(kind.ok + kind.fail + kind.info for kind in kinds.values())
    ok_rates = [values for name, values in rates(operations, bins).items() if name != "not ok"]
    lag = run.verdict.worst_realtime_lag
    messages = run.messages

    def quantile(kind: str, name: str) -> float:
        return kinds[kind].latencies_ms.get(name, 0.0) if kind in kinds else 0.0

    return ComparedRun(
        run_name=run.name,
        valid=not run.reasons,
        reasons=", ".join(run.reasons),
        rate=run.rate or 0.0,
        ok_share=sum(kind.ok for kind in kinds.values()) / max(1, total),
        send_p50_ms=quantile("send", "p50"),
        send_p99_ms=quantile("send", "p99"),
        poll_p50_ms=quantile("poll", "p50"),
        per_operation=messages.per_operation if messages else 0.0,
        by_peer=messages.per_operation_by_peer if messages else {},
        worst_lag_s=lag.lag_s if lag else 0.0,
        bins=bins,
        send_ms=latencies(operations, bins).p50_ms.get("send", [None] * bins.count),
        rates=[sum(column) for column in zip(*ok_rates, strict=True)] or bins.zeros(),
        faults=find_fault_periods(run.history, run.duration_s),
    )


HEADINGS: Final = (
    "",
    "verdict",
    "ops/s",
    "succeeded",
    "send p50",
    "send p99",
    "poll p50",
    "msgs/op",
    "worst lag",
)


def rows(compared: Sequence[ComparedRun]) -> list[list[str]]:
    """Return the rows of the comparison table, one per run."""
    return [
        [
            run.run_name,
            "valid" if run.valid else "INVALID",
            f"{run.rate:,.0f}",
            f"{run.ok_share:.2%}",
            duration(run.send_p50_ms),
            duration(run.send_p99_ms),
            duration(run.poll_p50_ms),
            f"{run.per_operation:.2f}",
            f"{run.worst_lag_s:.2f} s",
        ]
        for run in compared
    ]


def table_lines(compared: Sequence[ComparedRun]) -> Iterator[str]:
    """Format the comparison table as lines of plain text."""
    yield from map("  ".join, aligned([HEADINGS, *rows(compared)], right=range(1, len(HEADINGS))))
    for run in compared:
        if not run.valid:
            yield f"{run.run_name} is INVALID: {run.reasons}"


def write_comparison(path: Path, compared: Sequence[ComparedRun], seed: int) -> None:
    """Write the page to `path`, replacing any existing file."""
    path.write_text(render_comparison(compared, seed), encoding="utf-8")


def render_comparison(compared: Sequence[ComparedRun], seed: int) -> str:
    """Return the page as HTML."""
    names = [run.run_name for run in compared]
    colors = {name: f"c{index % 8}" for index, name in enumerate(names)}
    header = tag(
        "header",
        tag("p", "Tidings workbench", class_="brand"),
        tag("h1", " and ".join(names) if len(names) < 3 else ", ".join(names)),
        tag("p", f"Every run had the same workload and faults, from seed {seed}.", class_="dim"),
    )
    links = [
        tag("a", f"Report of {run.run_name}", href=f"{run.run_name}/{REPORT}") for run in compared
    ]
    invalid = [
        tag("p", f"{run.run_name}: {run.reasons}", class_="missing")
        for run in compared
        if not run.valid
    ]
    sections = [
        tag("section", table(list(HEADINGS), rows(compared)), *invalid, id="table"),
        tag(
            "section",
            tag("h2", "Server messages per operation"),
            _bars({run.run_name: run.by_peer for run in compared}),
            id="bars",
        ),
        tag("section", tag("h2", "Over time"), _over_time(compared, colors), id="time"),
    ]
    return document(f"Compared: {', '.join(names)}", header, tag("nav", *links), *sections)


def _over_time(compared: Sequence[ComparedRun], colors: Mapping[str, str]) -> Markup:
    return join(
        tag("h3", "Median latency of sends"),
        _overlay(compared, colors, "ms", {run.run_name: run.send_ms for run in compared}),
        tag("h3", "Successful operations per second"),
        _overlay(compared, colors, "/s", {run.run_name: run.rates for run in compared}),
    )


def _overlay(
    compared: Sequence[ComparedRun],
    colors: Mapping[str, str],
    unit: str,
    series: Mapping[str, Sequence[ChartValue]],
) -> Markup:
    end_s = max(run.bins.end_s for run in compared)
    # All runs share one fault schedule.
    faults = compared[0].faults
    scale = latency_scale() if unit == "ms" else linear(*series.values())
    frame = Frame((0.0, end_s), scale, unit, faults, f"{unit} over time, by run")
    for run in compared:
        frame.line(run.bins, series[run.run_name], colors[run.run_name])
    return join(frame.draw(), legend({**colors, **fault_legend(faults)}))


def _bars(by_run: Mapping[str, Mapping[str, float]]) -> Markup:
    """Draw a stacked bar of message counts for each run, with one segment per peer."""
    peers = dict.fromkeys(peer for parts in by_run.values() for peer in parts)
    used = [peer for peer in peers if any(parts.get(peer) for parts in by_run.values())]
    colors = {peer: f"c{index % 8}" for index, peer in enumerate(used)}
    peak = max((sum(parts.values()) for parts in by_run.values()), default=0) or 1
    shapes: list[Markup] = []
    for number, (name, parts) in enumerate(by_run.items()):
        y, x = number * _BAR_ROW, float(_BAR_LABELS)
        shapes.append(tag("text", name, x=_BAR_LABELS - 10, y=y + 20, class_="rowlabel end"))
        for peer in used:
            width = parts.get(peer, 0.0) / peak * _BAR_WIDTH
            tip = tag("title", f"{peer}: {parts.get(peer, 0.0):.2f}")
            style = f"bar {colors[peer]}"
            shapes.append(tag("rect", tip, x=x, y=y + 4, width=width, height=24, class_=style))
            x += width
        shapes.append(tag("text", f"{sum(parts.values()):.2f}", x=x + 8, y=y + 20, class_="tick"))
    size = f"0 0 {_BAR_LABELS + _BAR_WIDTH + 60} {len(by_run) * _BAR_ROW + 4}"
    label = "messages per operation"
    chart = tag("svg", *shapes, viewBox=size, role="img", aria_label=label)
    return join(tag("div", chart, class_="chart"), legend(colors))
