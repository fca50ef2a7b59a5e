"""The events that a report selects to explain a violation."""

import re

from tests.support.trouble.histories import SOURCE, History
from tidings.testing.trouble.history import Content, What
from tidings.testing.trouble.promises import Verdict, Violation
from tidings.testing.trouble.promises.verdict import Breach
from tidings.testing.trouble.report import render_report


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
