"""A chart shows the times and the numbers of its table."""

from urllib.parse import quote

import pytest

from tests.support.servers.console_setups import secured_or_open, visit

pytestmark = [pytest.mark.extended, pytest.mark.real]

ZONES = ["America/New_York", "Pacific/Kiritimati", "Asia/Kathmandu", "America/Santiago"]
"""Behind and ahead of UTC, with an odd offset, and without a midnight on 2026-09-06."""


@pytest.fixture(scope="module")
def console():
    with secured_or_open(has_acls=False) as (_, running, _):
        yield running


def query(browser, console, text):
    visit(browser, console, f"/sql?q={quote(text)}").wait_for_text("Download CSV")


def texts(browser, selector):
    return browser.run(f"[...document.querySelectorAll('{selector}')].map((e) => e.textContent)")


def ticks(browser):
    """Return the labels of the time axis with their places in percent."""
    script = "[...document.querySelectorAll('.x')].map((e) => [e.textContent, e.getAttribute('x')])"
    return [(text, round(float(x.removesuffix("%")))) for text, x in browser.run(script)]


@pytest.mark.parametrize("zone", ZONES)
def test_points_of_dates_are_on_the_days_of_the_table(browser, console, zone):
    days = ["2026-09-05", "2026-09-06", "2026-09-07"]
    with browser.in_time_zone(zone):
        query(browser, console, "select date '2026-09-05' + range::int, 1 n from range(3)")
        assert texts(browser, ".answer tbody th") == days
        assert ticks(browser) == list(zip(days, (0, 50, 100), strict=True))
        assert texts(browser, "figcaption span")[1] == "2026-09-05 to 2026-09-07, highest 1"


@pytest.mark.parametrize(
    ("first", "labels"),
    [
        # New York's clocks skip from 02:00 to 03:00 on this day.
        ("timestamp '2026-03-08 01:00'", ["01:00", "02:00", "03:00", "04:00"]),
        ("timestamp_ns '2026-03-08 01:00'", ["01:00", "02:00", "03:00", "04:00"]),
        ("timestamptz '2026-03-08 06:00Z'", ["01:00", "03:00", "04:00", "05:00"]),
        ("time '01:00'", ["01:00", "02:00", "03:00", "04:00"]),
    ],
)
def test_only_times_with_a_zone_follow_summer_time(browser, console, first, labels):
    with browser.in_time_zone("America/New_York"):
        query(browser, console, f"select {first} + to_hours(range), 1 n from range(4)")
        cells = texts(browser, ".answer tbody th")
        assert [cell.removeprefix("2026-03-08 ")[:5] for cell in cells] == labels
        assert ticks(browser) == list(zip(labels, (0, 33, 67, 100), strict=True))


def test_repeated_hour_is_sorted_by_time(browser, console):
    times = "timestamptz '2026-11-01 05:30Z' + to_minutes(range * 30)"
    with browser.in_time_zone("America/New_York"):
        query(browser, console, f"select {times} as moment, range n from range(3)")
        browser.run("document.querySelector('.answer thead button').click()")
        assert texts(browser, ".answer tbody td") == ["2", "1", "0"]


def test_dates_beyond_the_axis_are_named(browser, console):
    days = "['0044-03-15 (BC)', 'infinity', '0044-03-15', '0044-03-16']::date[]"
    query(browser, console, f"select unnest({days}), 1 n")
    assert texts(browser, "figcaption span")[1].startswith("0044-03-15 to 0044-03-16")
    assert "no point for 2 rows" in texts(browser, ".chart-note")[0]


def test_bars_are_labelled_with_their_values(browser, console):
    labels = {
        "0.0004": "0.0004",
        "-0.00012345": "-0.00012345",
        "1234567.891": "1,234,567.891",
        "2.5e-30": "2.5E-30",
        "-1.5e308": "-1.5E308",
        "1.5e308": "1.5E308",
        "-0.0": "0",
    }
    query(browser, console, f"select x, x::double from unnest({list(labels)}) t(x)")
    assert texts(browser, ".bars td:last-child") == list(labels.values())
    widths = "[...document.querySelectorAll('.bars rect')].map((e) => e.width.baseVal.value)"
    assert browser.run(widths)[4:6] == [50, 50]
    assert browser.logged_errors() == []


@pytest.mark.parametrize(
    ("values", "highest", "levels"),
    [
        ("0.0001, 0.0004", "0.0004", ["0", "1E-4", "2E-4", "3E-4", "4E-4"]),
        ("-3e-12, -1e-12", "-1E-12", ["-3E-12", "-2E-12", "-1E-12", "0"]),
        ("1e20, 3e20", "3E20", ["0", "1E20", "2E20", "3E20"]),
        ("-1.5e308, 1.5e308", "1.5E308", ["-1.8E308", "-1E308", "0", "1E308", "1.8E308"]),
        ("5e-324, 0", "5E-324", ["0", "1E-300"]),
    ],
)
def test_lines_are_labelled_at_any_magnitude(browser, console, values, highest, levels):
    rows = f"unnest([{values}]::double[]) with ordinality t(x, n)"
    query(browser, console, f"select to_timestamp(n), x from {rows}")
    assert texts(browser, "figcaption span")[1].endswith(f"highest {highest}")
    assert texts(browser, ".chart .y") == levels
    assert browser.logged_errors() == []
