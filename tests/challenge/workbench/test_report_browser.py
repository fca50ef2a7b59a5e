"""Tests for the HTML report in headless Chromium."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.challenge.sample_run import HTML_INJECTION, store_run
from tests.support.servers.browser import Browser, find_browser
from tidings.challenge.workbench.report.load import load_record
from tidings.challenge.workbench.report.page import write_report

pytestmark = [pytest.mark.extended, pytest.mark.real]


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with Browser(find_browser(), tmp_path_factory.mktemp("profile")) as instance:
        yield instance


@pytest.fixture(scope="module")
def report(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("run")
    write_report(folder / "report.html", load_record(store_run(folder)))
    return folder / "report.html"


WAIT_FOR_DIAGRAM = """new Promise((resolve) => {
  const isDrawn = () => document.querySelector(".message") !== null;
  const look = () => (isDrawn() ? resolve(true) : requestAnimationFrame(look));
  look();
})"""
"""Resolves when the message diagram is drawn."""


def open_report(browser: Browser, report: Path, **appearance: object) -> Browser:
    browser.set_display(**appearance)  # type: ignore[arg-type]
    browser.open(report)
    assert browser.run(WAIT_FOR_DIAGRAM)
    return browser


@pytest.mark.parametrize("dark", [False, True])
@pytest.mark.parametrize("width", [390, 1200])
def test_report_loads_without_errors_or_network_requests(
    browser: Browser, report: Path, width: int, *, dark: bool
) -> None:
    page = open_report(browser, report, width=width, dark=dark)
    assert page.logged_errors() == []
    assert page.requests() == []


@pytest.mark.parametrize("width", [390, 1200])
def test_verdict_is_visible_without_scrolling(browser: Browser, report: Path, width: int) -> None:
    page = open_report(browser, report, width=width)
    assert page.run("document.getElementById('verdict').textContent") == "Invalid"
    bottom = page.run("document.getElementById('verdict').getBoundingClientRect().bottom")
    assert 0 < bottom < 400


def test_report_fits_a_narrow_screen(browser: Browser, report: Path) -> None:
    page = open_report(browser, report, width=360)
    assert page.run("document.documentElement.scrollWidth") <= 360


def test_report_follows_the_dark_color_scheme(browser: Browser, report: Path) -> None:
    brightness = "getComputedStyle(document.body).backgroundColor.match(/\\d+/g).map(Number)"
    light = open_report(browser, report, dark=False).run(brightness)
    dark = open_report(browser, report, dark=True).run(brightness)
    assert min(light[:3]) > 200
    assert max(dark[:3]) < 60


CLICK = "document.querySelectorAll('.message')[{}].dispatchEvent(new Event('click'))"
BODY = "document.querySelector('#body pre').textContent"


def test_clicking_a_message_shows_its_body(browser: Browser, report: Path) -> None:
    page = open_report(browser, report)
    page.run(CLICK.format(1))
    assert '"msg": 1' in page.run(BODY)
    assert HTML_INJECTION in page.run(BODY).replace('\\"', '"')
    assert "c0 → n0" in page.run("document.querySelector('#body').textContent")
    assert page.run("document.querySelectorAll('.message.chosen').length") == 1


def test_message_can_be_selected_with_keyboard(browser: Browser, report: Path) -> None:
    page = open_report(browser, report)
    page.run(
        "document.querySelectorAll('.message')[2]"
        ".dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter'}))"
    )
    assert '"msg": 2' in page.run(BODY)


def test_report_diagram_shows_the_selected_window(browser: Browser, report: Path) -> None:
    page = open_report(browser, report)
    count = "document.querySelectorAll('.message').length"
    assert page.run(count) == 6  # one every 10 ms in the first 50 ms, inclusive
    page.run("show(0.2, 0.4)")
    assert page.run(f"show(0.2, 0.4).then(() => {count})") == 20
    assert page.run("document.querySelectorAll('.message.lost').length") == 1
    page.run("document.getElementById('with-clients').checked = false")
    assert page.run(f"update().then(() => {count})") == 10
    page.run("document.getElementById('containing').value = '\"msg\":30'")
    assert page.run(f"update().then(() => {count})") == 1


def test_anomaly_button_moves_diagram_to_its_time_window(browser: Browser, report: Path) -> None:
    page = open_report(browser, report)
    page.run("document.querySelector('button.window').click()")
    assert page.run("Number(document.getElementById('from').value)") > 4


def test_report_shows_one_key_chart_at_a_time(browser: Browser, report: Path) -> None:
    page = open_report(browser, report)
    visible_charts = "[...document.querySelectorAll('.keychart')].filter(c => !c.hidden).length"
    assert page.run(visible_charts) == 1
