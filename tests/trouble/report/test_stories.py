"""The events that a report selects to explain a violation."""

import html
import re

from tests.support.trouble.histories import SOURCE, History
from tidings.trouble.history import Content, What
from tidings.trouble.promises import Verdict, Violation
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.report import render_report


def test_story_of_a_lost_record_begins_with_that_record() -> None:
    batch = tuple(Content(value=f"order {number}") for number in range(9))
    history = History().add(What.TROUBLE, words="a layout").add(What.JOINED, group="billing")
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
