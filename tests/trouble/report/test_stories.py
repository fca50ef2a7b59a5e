"""The events that a report selects to explain a violation."""

import html
import json
import re

from tests.support.trouble.histories import SOURCE, History
from tidings.trouble.history import Content, What
from tidings.trouble.history.events import DIRECT_INPUT
from tidings.trouble.promises import Verdict, Violation
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.report import render_report
from tidings.trouble.report.sentences import sentence_of
from tidings.trouble.report.stories import describe_loss, loss_period


def test_story_of_a_lost_record_begins_with_that_record() -> None:
    batch = tuple(Content(value=f"order {number}") for number in range(9))
    history = History().add(What.TROUBLE, kind="more partitions").add(What.JOINED, group="billing")
    history.add(What.PRODUCED, topic=SOURCE, first=0, last=8, records=batch)
    history.fetch(0, 8).add(What.TROUBLE, words="a failed request").commit(9)
    verdict = Verdict(source=SOURCE, sink="invoices")
    verdict.add(Violation(kind=Breach.LOST, sentence="", locations=((SOURCE, 0, 7),), events=(2,)))
    steps = re.findall(r"<li.*?</b> (.*?)</li>", render_report(history.events, [verdict]))
    assert steps == [
        "wrote offset 7 of orders/0: order 7",
        "received offsets 0 to 8 of orders/0",
        "a failed request",
        "committed offset 9 of orders/0 for billing",
    ]


def test_story_has_the_row_of_a_lost_record_and_highlights_the_fault_and_the_commit() -> None:
    history = History().write_input(7, 8).fetch(0, 1)
    for offset, row in enumerate(('{"order_id": 7}', '{"order_id": 8}')):
        history.add(
            What.APPEARED, topic="table orders", first=offset, records=(Content(value=row),)
        )
    history.add(What.TROUBLE, words="a kill").commit(2)
    verdict = Verdict(source=SOURCE, sink="invoices")
    verdict.add(Violation(kind=Breach.LOST, sentence="", locations=((SOURCE, 0, 1),), events=(1,)))
    page = html.unescape(render_report(history.events, [verdict]))
    assert re.findall(r"<b>the database</b> (.*?)</li>", page) == [
        'had {"order_id": 8} in table orders'
    ]
    assert re.findall(r'<li class="proof".*?</b> (.*?)</li>', page) == [
        "a kill",
        "committed offset 2 of orders/0 for billing",
    ]


def test_request_is_the_subject_of_its_step() -> None:
    request = Content(key="POST at orders.http:3")
    history = History().add(
        What.APPEARED, topic="the requests", kind=DIRECT_INPUT, records=(request,)
    )
    event = history.events[-1]
    assert sentence_of(event) == "the requests: POST at orders.http:3 was sent"


def loss_among_faults(*kinds: str) -> tuple[list[Verdict], list]:
    """Lose the second of three records. One fault comes before each commit."""
    history = History().write_input(7, 8, 9).add(What.TROUBLE, kind="more partitions").fetch(0, 2)
    for number, kind in enumerate(kinds, 1):
        history.add(What.TROUBLE, kind="slow answer").add(What.TROUBLE, kind=kind, words=kind)
        history.commit(number)
    verdict = Verdict(source=SOURCE, sink="invoices")
    verdict.add(Violation(kind=Breach.LOST, sentence="", locations=((SOURCE, 0, 1),), events=(1,)))
    return [verdict], history.events


def test_story_leaves_the_choice_among_faults_to_shrinking() -> None:
    kinds = ["killed application", "failed delivery", "deadlock"]
    verdicts, events = loss_among_faults(*kinds)
    faults = re.findall(r"trouble: (.*)", describe_loss(verdicts, events))
    assert faults == ["slow answer", *kinds]
    page = render_report(events, verdicts, "the summary")
    assert page.index('class="steps"') < page.index("the summary")


def test_faults_before_a_row_was_first_listed_stay_in_its_story() -> None:
    history = History().add(What.TROUBLE, kind="failed delivery").add(What.TROUBLE, kind="deadlock")
    history.add(What.APPEARED, topic="the outbox", first=0, last=0, records=(Content("7"),))
    verdict, location = Verdict(source="the outbox", sink="invoices"), ("the outbox", 0, 0)
    verdict.add(Violation(kind=Breach.LOST, sentence="", locations=(location,), events=(2,)))
    assert describe_loss([verdict], history.events).count("trouble: ") == 2


def story_with_rows(*rows: tuple[str, int, dict]) -> list[str]:
    """Return the steps of the database for order 8, given each row's table, id and columns."""
    orders = ({"order_id": number, "customer": "ann"} for number in (7, 8))
    history = History().write_input(*orders).fetch(0, 1)
    for offset, (table, id_, row) in enumerate(rows):
        content = Content(json.dumps({"id": id_}), json.dumps({"id": id_, **row}))
        history.add(What.APPEARED, topic=f"table {table}", first=offset, records=(content,))
    verdict = Verdict(source=SOURCE, sink="invoices")
    verdict.add(Violation(kind=Breach.LOST, sentence="", locations=((SOURCE, 0, 1),), events=(1,)))
    steps = describe_loss([verdict], history.commit(2).events).splitlines()
    return [step.strip() for step in steps if "the database" in step]


def test_update_shows_the_columns_that_changed_however_long_the_row_is() -> None:
    row = {"payload": json.dumps({"order_id": 8, "note": "x" * 200}), "processed_at": None}
    steps = story_with_rows(("outbox", 2, row), ("outbox", 2, row | {"processed_at": "12:00"}))
    assert steps[1] == (
        'the database changed processed_at from null to "12:00" '
        'in the row {"id": 2} of table outbox'
    )


def test_story_has_no_rows_of_other_records_that_share_a_value() -> None:
    other = "orders", 1, {"order_id": 7, "customer": "ann"}
    assert not story_with_rows(other, ("totals", 1, {"customer": "ann"}))


def test_loss_period_lasts_from_the_first_fault_to_the_commit() -> None:
    verdicts, events = loss_among_faults("killed application", "failed delivery")
    begin_s, end_s = loss_period(verdicts, events)
    by_time = {event.at: event for event in events}
    assert (by_time[begin_s].kind, by_time[end_s].first) == ("slow answer", 2)
