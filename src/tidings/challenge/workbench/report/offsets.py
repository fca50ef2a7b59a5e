"""Plots individual keys: when each offset was acknowledged, and when each node served it.

A step line shows the highest offset that one node's polls had returned so far. Where it is below
the dots, the node was behind. If it ends below them, the node never returned the last records.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from tidings.challenge.workbench.report.charts import Frame, fault_legend, legend, linear
from tidings.challenge.workbench.report.fault_periods import FaultPeriod
from tidings.challenge.workbench.report.record import RunRecord
from tidings.web.markup import Markup, join, tag

LIFE_MIN_S: Final = 0.2
"""The minimum key lifetime used to compute a chart's time range."""

KEYS_MAX: Final = 16
"""How many keys are drawn: those with anomalies first, then those with the most sends."""

POINTS_MAX: Final = 300
"""Maximum number of dots per chart, and of steps per line."""


@dataclass(slots=True)
class KeyTrack:
    """The sends and polls of one key, in chronological order."""

    sends: list[tuple[float, int, str]] = field(default_factory=list)
    """The acknowledged sends: time, offset and node."""
    fronts: dict[str, list[tuple[float, int]]] = field(default_factory=dict)
    """For each polled node, the (time, offset) of each increase in its highest returned offset."""


def track_keys(run: RunRecord) -> dict[str, KeyTrack]:
    """Return the `KeyTrack` of each key selected for plotting."""
    counts: dict[str, int] = {}
    for operation in run.operations:
        for key in operation.sends:
            counts[key] = counts.get(key, 0) + 1
    affected = [a.key for instances in run.verdict.anomalies.values() for a in instances if a.key]
    busiest = sorted(counts, key=lambda key: -counts[key])
    tracks = {key: KeyTrack() for key in list(dict.fromkeys([*affected, *busiest]))[:KEYS_MAX]}
    for operation in run.operations:
        if operation.type != "ok":
            continue
        node = run.node_of(operation.process) or "all clients"
        time_s = operation.completion.time / 1e9
        for key, batch in operation.sends.items():
            if key in tracks:
                tracks[key].sends += [(time_s, offset, node) for offset in batch.offsets]
        for key, batch in operation.polls.items():
            if key in tracks and batch.offsets:
                _raise_front(tracks[key], node, time_s, batch.highest_offset())
    return tracks


def _raise_front(track: KeyTrack, node: str, time_s: float, offset: int) -> None:
    front = track.fronts.setdefault(node, [])
    if not front or offset > front[-1][1]:
        front.append((time_s, offset))


def offsets_section(run: RunRecord, faults: Sequence[FaultPeriod]) -> Markup:
    """Return a chart for each key, and a selector that shows one at a time."""
    tracks = track_keys(run)
    if not tracks:
        return Markup("")
    options = [tag("option", f"key {key}", value=key) for key in tracks]
    charts = [
        tag(
            "div",
            _draw(key, track, faults),
            class_="keychart",
            data_key=key,
            hidden=None if index == 0 else "hidden",
        )
        for index, (key, track) in enumerate(tracks.items())
    ]
    chooser = tag("label", "Show ", tag("select", *options, id="keys"))
    return join(tag("p", chooser), *charts)


def span_s(track: KeyTrack) -> tuple[float, float]:
    """Return the period to plot: three times the lifetime of the key.

    The final polls come long after a key's short lifetime, so the legend summarizes them.
    """
    times_s = [time_s for time_s, _, _ in track.sends]
    times_s = times_s or [front[0][0] for front in track.fronts.values()] or [0.0]
    life_s = max(max(times_s) - min(times_s), LIFE_MIN_S)
    begin_s = max(0.0, min(times_s) - 0.1 * life_s)
    return begin_s, begin_s + 3 * life_s


def _draw(key: str, track: KeyTrack, faults: Sequence[FaultPeriod]) -> Markup:
    highest = [float(offset) for _, offset, _ in track.sends]
    highest += [float(front[-1][1]) for front in track.fronts.values()]
    scale, span = linear(highest), span_s(track)
    visible = [period for period in faults if period.begin_s < span[1]]
    frame = Frame(span, scale, "offset", visible, f"offsets of key {key} over time")
    nodes = sorted({**track.fronts, **{node: None for _, _, node in track.sends}})
    colors = {node: f"c{index % 8}" for index, node in enumerate(nodes)}
    for node, front in sorted(track.fronts.items()):
        if front[0][0] <= span[1]:
            points = _steps(frame, thin(front), span[1])
            frame.layers.append(tag("polyline", points=points, class_=f"line {colors[node]}"))
    for time_s, offset, node in thin(track.sends):
        tooltip = f"{time_s:.3f} s: offset {offset} acknowledged by {node}"
        x, y = frame.x(time_s), frame.scale.y(offset)
        frame.layers.append(
            tag("circle", tag("title", tooltip), cx=x, cy=y, r=3, class_=f"dot {colors[node]}")
        )
    entries = {_reached(node, track): color for node, color in colors.items()}
    return join(frame.draw(), legend({**entries, **fault_legend(visible)}))


def _reached(node: str, track: KeyTrack) -> str:
    front = track.fronts.get(node)
    if not front:
        return f"{node}: never polled"
    return f"{node}: offset {front[-1][1]} at {front[-1][0]:.2f} s"


def _steps(frame: Frame, front: Sequence[tuple[float, int]], end_s: float) -> str:
    points = []
    y_before: float | None = None
    for time_s, offset in front:
        x, y = frame.x(time_s), frame.scale.y(offset)
        if y_before is not None:
            points.append(f"{x:.1f},{y_before:.1f}")
        points.append(f"{x:.1f},{y:.1f}")
        y_before = y
    points.append(f"{frame.x(end_s):.1f},{y_before or 0:.1f}")
    return " ".join(points)


def thin[T](items: Sequence[T]) -> Sequence[T]:
    """Return an even sample of at most `POINTS_MAX` items, including the last."""
    if len(items) <= POINTS_MAX:
        return items
    step = len(items) / POINTS_MAX
    return [items[int((number + 1) * step) - 1] for number in range(POINTS_MAX)]
