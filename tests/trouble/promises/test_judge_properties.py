"""No change to a real service's results passes, whatever its columns and outputs are called.

`python -m tests.programs.trouble.learned.save_baselines` renews the saved runs.
"""

import gzip
import json
import re
from collections.abc import Iterator, Sequence

import msgspec
import pytest
from msgspec.structs import replace

from tests.support.trouble.histories import LEARNED, SAVED_BASELINES, SOURCE
from tidings.trouble.history import Event
from tidings.trouble.promises import judge
from tidings.trouble.promises.baseline import Rules
from tidings.trouble.promises.learning import Evidence, learn
from tidings.trouble.promises.records import Topics

FREE_COLUMNS = {
    "declined-payments": (),
    "invoice-references": ("invoices.event_id", "invoices.at"),
    "order-lines": ("table lines.id",),
    "soft-deletes": ("table customers.deleted_at",),
    "windows": (),
    "subtotals": ("table subtotals.id",),
    "ledger": (),
}
"""The generated columns of each service to which nothing refers. Only a null may not be there."""

RUNNING_TOTALS = ("windows",)
"""The topics in which only the final value counts."""


def changed_rows(row: dict, free: Sequence[str]) -> Iterator[list[dict]]:
    """Yield what may take the place of a row."""
    yield from ([], [{**row, "extra": 1}])
    for column, value in row.items():
        other = value - 777 if isinstance(value, int) else f"{value}x"
        yield [{**row, column: other if value is None else None}]
        if column not in free:
            yield [{**row, column: other}]
        if not column.endswith("id") and column not in free:
            yield [row, {**row, column: other}]


def changed_histories(history: Sequence[Event], free: Sequence[str], totals: Sequence[str]):
    topics = Topics(history)
    for name in (name for name in topics.names if name != SOURCE):
        records = [record for record in topics.records_of(name) if not record.removed]
        for record in records[-1:] if name in totals else (records[0], records[-1]):
            event, row = history[record.event], json.loads(record.content.value)
            for rows in changed_rows(row, [c for c in row if f"{name}.{c}" in free]):
                events = [
                    replace(
                        event,
                        first=event.first + 1000 * n,
                        records=(replace(record.content, value=json.dumps(new)),),
                    )
                    for n, new in enumerate(rows)
                ]
                yield (
                    (name, rows),
                    [*history[: record.event], *events, *history[record.event + 1 :]],
                )


def renamed(text: str, output_name: str, column_name: str) -> str:
    """Rename all outputs, and those columns that the input lacks, in a history or a subject."""
    outputs = (
        "payment_completed|payment_failed|invoices|windows|ledger|charges|lines|customers|subtotals"
    )
    text = re.sub(rf"\b({outputs})\b", lambda match: output_name.format(match[1]), text)
    columns = "total|balance|price|invoice|start|deleted_at"
    return re.sub(rf"\b({columns})\b", lambda match: column_name.format(match[1]), text)


@pytest.mark.extended
@pytest.mark.parametrize(
    "names", [("{}", "{}"), ("{}_failed", "{}_attempts"), ("_{}-retry-changelog", "{}_offset")]
)
@pytest.mark.parametrize("service", FREE_COLUMNS)
def test_changed_removed_or_added_value_never_passes(service: str, names: tuple[str, str]) -> None:
    text = gzip.decompress((SAVED_BASELINES / f"{service}.json.gz").read_bytes()).decode()
    evidence = msgspec.json.decode(renamed(text, *names), type=Evidence)
    lesson = learn(LEARNED, Rules(), evidence)

    def passes(history: Sequence[Event]) -> bool:
        verdict = judge(lesson.promise, history)
        return verdict.is_kept and not verdict.doubts

    assert not lesson.conflicts + lesson.disputed
    assert all(map(passes, evidence.histories))
    free, totals = (
        [renamed(n, *names) for n in ns] for ns in (FREE_COLUMNS[service], RUNNING_TOTALS)
    )
    changes = list(changed_histories(evidence.histories[0], free, totals))
    assert len(changes) > 20
    step = 1 if names[0] == "{}" else 3
    assert [change for change, history in changes[::step] if passes(history)] == []
