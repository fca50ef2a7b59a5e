from typing import Any

import pytest

from tests.challenge.workbench.test_summary import history, polled, sent
from tests.support.challenge.sample_run import SKIPPING_HISTORY, record
from tidings.challenge.workbench.report.charts import (
    Scale,
    latency_chart,
    linear,
    lines_chart,
    round_step,
)
from tidings.challenge.workbench.report.fault_periods import FaultPeriod, find_fault_periods
from tidings.challenge.workbench.report.offsets import (
    KEYS_MAX,
    POINTS_MAX,
    offsets_section,
    span_s,
    thin,
    track_keys,
)
from tidings.challenge.workbench.report.series import (
    BINS_MAX,
    LATENCY_ROWS,
    cut,
    latencies,
    latency_row,
    rates,
    worst_lags,
)
from tidings.web.markup import Markup, join, tag


def test_tag_escapes_text_and_attributes_but_not_nested_markup() -> None:
    markup = tag("a", "<b>", Markup("<i></i>"), href='"', class_="x", data_key="k", hidden=None)
    assert markup == '<a href="&quot;" class="x" data-key="k">&lt;b&gt;<i></i></a>'
    assert join("&", tag("p")) == "&amp;<p></p>"


@pytest.mark.parametrize("duration_s", [0.001, 0.9, 20, 61, 3600, 10**6])
def test_bin_count_is_bounded_for_any_duration(duration_s: float) -> None:
    bins = cut(duration_s)
    assert bins.count <= BINS_MAX + 1
    assert bins.end_s > duration_s
    assert bins.index_of(duration_s * 1e9) == bins.count - 1
    assert bins.index_of(-1) == 0


def test_rates_split_successes_by_operation_and_pool_failures() -> None:
    failed: Any = [(0, "invoke", "send", [["send", "k", 9]]), (0, "fail", "send", None)]
    crash: Any = [(1, "invoke", "crash", None), (1, "info", "crash", None)]
    run = record(history(*sent(0, "k", 0, 1), *failed, *crash, *polled(1, {"k": [[0, 1]]})))
    bins = cut(run.duration_s)
    totals = {
        name: sum(values) * bins.width_s for name, values in rates(run.operations, bins).items()
    }
    assert totals == pytest.approx({"send": 1, "poll": 1, "not ok": 1})


def test_latencies_are_grouped_by_operation_bin_and_row() -> None:
    run = record(SKIPPING_HISTORY)
    binned = latencies(run.operations, cut(run.duration_s))
    assert [ms for ms in binned.p50_ms["poll"] if ms is not None] == [1000.0]
    assert sum(sum(rows) for rows in binned.heat) == 4
    assert latency_row(0.001) == 0
    assert latency_row(10**9) == LATENCY_ROWS - 1
    assert latency_row(1) < latency_row(10) < latency_row(100)


def test_lag_chart_keeps_maximum_of_each_bin() -> None:
    assign: Any = [(1, "invoke", "assign", ["k"]), (1, "ok", "assign", ["k"])]
    run = record(history(*assign, *sent(0, "k", 0, 1), *polled(1, {"k": []})))
    lags = worst_lags(run.operations, cut(run.duration_s))
    assert max(lags) == run.verdict.worst_realtime_lag.lag_s == 1.0  # type: ignore[union-attr]


def test_fault_periods_are_derived_from_the_history() -> None:
    steps: Any = [
        ("nemesis", "info", "kill", ["n1"]),
        ("nemesis", "info", "start-loss", 0.5),
        ("nemesis", "info", "start", ["n1"]),
        ("nemesis", "info", "stop-loss", None),
        ("nemesis", "info", "pause", ["n0", "n2"]),
    ]
    assert find_fault_periods(history(*steps), 9.0) == [
        FaultPeriod("kill", 0.0, 2.0, "n1"),
        FaultPeriod("loss", 1.0, 3.0, "0.5"),
        FaultPeriod("pause", 4.0, 9.0, "n0 n2"),
    ]


def test_fault_periods_handle_duplicate_maelstrom_events() -> None:
    steps: Any = [("nemesis", "info", f"{end}-partition", None) for end in ("start", "stop")]
    doubled = [step for step in steps for _ in range(2)]
    assert [(t.begin_s, t.end_s) for t in find_fault_periods(history(*doubled), 9.0)] == [
        (0.0, 2.0)
    ]


def test_scale_maps_values_to_pixel_positions() -> None:
    scale = linear([0, 5.0, None, 10.0])
    assert scale.y(0) > scale.y(5) > scale.y(10)
    assert scale.y(-3) == scale.y(0)
    log = Scale(0.1, 1000.0, is_logarithmic=True)
    assert log.ticks() == pytest.approx([0.1, 1, 10, 100, 1000])
    assert log.y(1) - log.y(10) == pytest.approx(log.y(10) - log.y(100))


@pytest.mark.parametrize(("raw_step", "step"), [(0.3, 0.5), (1, 1), (7, 10), (23, 50)])
def test_tick_step_is_rounded_up(raw_step: float, step: float) -> None:
    assert round_step(raw_step) == pytest.approx(step)


def test_charts_shade_fault_periods_and_leave_gaps_without_data() -> None:
    run = record(SKIPPING_HISTORY)
    bins = cut(run.duration_s)
    faults = find_fault_periods(run.history, run.duration_s)
    values = [1.0 if index % 10 < 5 else None for index in range(bins.count)]
    markup = lines_chart("a label", "/s", bins, {"send": values}, faults)
    assert markup.count('class="band f-partition"') == 1
    assert markup.count("<polyline") == bins.count // 10
    assert markup.count("<circle") == 1  # for the isolated last bin
    assert 'aria-label="a label"' in markup
    assert markup.count('class="tip"') == bins.count
    heat = latency_chart(latencies(run.operations, bins), bins, faults)
    assert heat.count('class="heat"') == 4


def test_key_tracks_contain_send_and_poll_offsets() -> None:
    busy = [op for n in range(9) for op in sent(0, f"busy{n % 3}", n, n)]
    run = record([*history(*busy, *sent(0, "k", 0, 1))])
    assert list(track_keys(run))[:3] == ["busy0", "busy1", "busy2"]
    tracks = track_keys(record(SKIPPING_HISTORY))
    assert [offset for _, offset, _ in tracks["k"].sends] == [0, 1, 2]
    assert [offset for _, offset in tracks["k"].fronts["all clients"]] == [2]


def test_offsets_section_limits_keys_and_shows_one() -> None:
    run = record(history(*(op for n in range(40) for op in sent(0, f"k{n}", 0, n))))
    markup = offsets_section(run, [])
    assert markup.count('class="keychart"') == KEYS_MAX
    assert markup.count("hidden=") == KEYS_MAX - 1


def test_offsets_chart_span_scales_with_key_lifetime() -> None:
    begin_s, end_s = span_s(track_keys(record(SKIPPING_HISTORY))["k"])
    assert begin_s <= 1.0
    assert end_s == pytest.approx(begin_s + 3 * 5.0)


def test_downsampling_is_bounded_and_keeps_last_point() -> None:
    assert thin([1, 2]) == [1, 2]
    assert len(thin(range(10_000))) == POINTS_MAX
    assert thin(range(10_000))[-1] == 9999
