"""A double click or a held key acts once, also on a control that becomes another."""

import pytest

from tests.support.servers.console_setups import new_topic, secured_or_open, visit

pytestmark = [pytest.mark.extended, pytest.mark.real]

ENDLESS = "select count(*) from range(1000000000000), range(1000)"
RUN_BUTTON = "document.querySelector('.asking .primary')"


@pytest.fixture(scope="module")
def setup():
    with secured_or_open(has_acls=False) as (kafka, console, _):
        yield kafka, console


def test_double_click_on_run_does_not_stop_the_query(browser, setup):
    page = visit(browser, setup[1], "/sql")
    page.type("textarea", ENDLESS)
    page.double_click("Run")
    assert browser.run(f"{RUN_BUTTON}.innerText") == "Stop"
    page.double_click("Stop", between=f"{RUN_BUTTON}.innerText === 'Run'")
    assert browser.run(f"{RUN_BUTTON}.innerText") == "Run"
    assert "Stopped." in page.text()


def test_held_enter_key_on_run_does_not_stop_the_query(browser, setup):
    page = visit(browser, setup[1], "/sql")
    page.type("textarea", ENDLESS)
    browser.run(f"{RUN_BUTTON}.focus()")
    browser.press("Enter", repeats=1)
    assert browser.run(f"{RUN_BUTTON}.innerText") == "Stop"


def test_double_click_turns_the_live_view_on_and_opens_a_menu(browser, setup):
    kafka, console = setup
    page = visit(browser, console, f"/topics/{new_topic(kafka)}")
    page.double_click("Live")
    assert browser.run("document.querySelector('.live').ariaPressed") == "true"
    page.double_click("⋯")
    assert browser.run("document.querySelector('.actions .menu').open")


def test_double_click_leaves_the_focus_in_the_form_that_it_opens(browser, setup):
    page = visit(browser, setup[1], "/topics")
    page.double_click("New topic", between="document.querySelector('dialog') !== null")
    assert browser.run("document.activeElement.name") == "name"


def test_double_click_still_selects_a_word(browser, setup):
    page = visit(browser, setup[1], "/transactions")
    box = page.wait_for("document.querySelector('h1').getBoundingClientRect().toJSON()")
    for count in (1, 2):
        browser.click_at(box["x"] + 10, box["y"] + 10, count=count)
    assert browser.run("getSelection().toString()").strip() == "Open"
