"""Tests for the run report in headless Chromium. Skipped if Chromium is not installed."""

import pytest

from tests.support.servers.browser import Browser, find_browser
from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.trouble.history import What
from tidings.trouble.promises import judge, promise
from tidings.trouble.report import write_report

pytestmark = pytest.mark.real

EVIL = "</script><img src=x onerror=alert(1)>"

WAIT_FOR_TIMELINE = """new Promise((resolve) => {
  const look = () =>
    document.querySelector("#timeline .event") ? resolve(true) : requestAnimationFrame(look);
  look();
})"""


@pytest.fixture
def browser(tmp_path):
    with Browser(find_browser(), tmp_path / "profile") as instance:
        yield instance


@pytest.mark.extended
def test_timeline_highlights_lost_record(browser, tmp_path):
    history = History().write_input(*range(200), key=EVIL)
    history.add(What.TROUBLE, kind="rebalance", words=EVIL)
    history.write_output(*range(100), *range(101, 200), key=EVIL)
    verdict = judge(promise(SOURCE, SINK, "order_id"), history.events)
    write_report(tmp_path / "report.html", history.events, [verdict])
    for width, dark in ((390, False), (1200, True)):
        browser.set_display(width=width, dark=dark)
        browser.open(tmp_path / "report.html")
        assert browser.run(WAIT_FOR_TIMELINE)
        assert browser.logged_errors() == []
        assert browser.requests() == []
        assert browser.run("document.documentElement.scrollWidth") <= width
    assert browser.run("document.images.length") == 0
    timeline = browser.run("document.getElementById('timeline').textContent")
    assert "order_id" in timeline
    assert browser.run("document.querySelectorAll('#timeline .in-proof').length") == 1
