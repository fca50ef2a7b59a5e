"""Shorthands for building histories."""

import json
from pathlib import Path

from tidings.trouble.history import Content, Event, What
from tidings.trouble.promises.promise import Commits, Promise

SOURCE, SINK = "orders", "invoices"

SAVED_BASELINES = Path(__file__).with_name("baselines")

LEARNED = Promise(
    source=SOURCE,
    sink="",
    commits=Commits.AWAITED,
    checks_early_commits=False,
    checks_late_commits=False,
)


class History:
    """A history under construction. Offsets count up per partition."""

    def __init__(self) -> None:
        self.events: list[Event] = []
        self._ends: dict[tuple[str, int], int] = {}

    def add(self, what: What, **fields: object) -> History:
        """Add an event."""
        self.events.append(Event(at=len(self.events) / 10, what=what, **fields))  # type: ignore[arg-type]
        return self

    def write(
        self,
        topic: str,
        *values: object,
        key: str | None = None,
        partition: int = 0,
        transaction: str = "",
    ) -> History:
        """Produce each value in its own request. A value is a JSON object or an order id."""
        for value in values:
            offset = self._ends.get((topic, partition), 0)
            self._ends[topic, partition] = offset + 1
            document = value if isinstance(value, dict) else {"order_id": value}
            self.add(
                What.PRODUCED,
                topic=topic,
                partition=partition,
                first=offset,
                last=offset,
                transaction=transaction,
                producer=7 if transaction else -1,
                records=(Content(key=key, value=json.dumps(document)),),
            )
        return self

    def write_input(self, *values: object, **fields: object) -> History:
        """Produce to the source topic."""
        return self.write(SOURCE, *values, **fields)  # type: ignore[arg-type]

    def write_output(self, *values: object, **fields: object) -> History:
        """Produce to the sink topic."""
        return self.write(SINK, *values, **fields)  # type: ignore[arg-type]

    def fetch(self, first: int, last: int) -> History:
        """Fetch a range of offsets from the source topic."""
        return self.add(What.FETCHED, topic=SOURCE, first=first, last=last)

    def commit(self, offset: int, partition: int = 0, **fields: object) -> History:
        """Commit an offset of the source."""
        fields = {"group": "billing", **fields}
        return self.add(
            What.COMMITTED, topic=SOURCE, partition=partition, first=offset, last=offset, **fields
        )
