"""Tells whether a wrong total has counted an input twice, or has missed one.

A baseline with one record at a time shows in which direction each total moves. A total that ends
beyond its expected value has a repeat, even if it counts down, as a stock does.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises import names
from tidings.trouble.promises.baseline import Output
from tidings.trouble.promises.comparison import SUM_DIGITS, Mismatch, key_of
from tidings.trouble.promises.records import LoggedRecord
from tidings.trouble.promises.results import Results, copied_fields
from tidings.trouble.promises.rows import Row, number_of, rows_of
from tidings.trouble.promises.verdict import Breach


class Miscount(NamedTuple):
    """The explanation of a wrong total."""

    kind: Breach
    """`REPEATED` or `LOST`."""
    words: str


def find_directions(output: Output, samples: Sequence[Results]) -> dict[str, int]:
    """Return the columns whose values only rise (1) or only fall (-1) while the input arrives."""
    updates, directions = list(_updates(output, samples[-1])), {}
    for column in (column for column in output.columns if column not in output.generated):
        numbers = ((number_of(old.get(column)), number_of(new.get(column))) for old, new in updates)
        steps = (new - old for old, new in numbers if old is not None and new is not None)
        signs = {1 if step > 0 else -1 for step in steps if step}
        if len(signs) == 1 and not (
            names.describes_delivery(column) or copied_fields(samples, output.name, column)
        ):
            directions[column] = signs.pop()
    return directions


def _updates(output: Output, sample: Results) -> Iterator[tuple[Row, Row]]:
    """Yield each version of a row with the version that has replaced it."""
    is_table = medium_of(output.name) is Medium.TABLE
    latest: dict[object, tuple[LoggedRecord, Row]] = {}
    for record in sample.flow.topics.records_of(output.name):
        for row in rows_of(record) if is_table or output.has_updates else ():
            entity = record.content.key if is_table else key_of(output, row, output.running)
            if entity in latest and (not is_table or latest[entity][0].removed is not None):
                yield latest[entity][1], row
            latest[entity] = record, row


def miscount_of(output: Output, mismatch: Mismatch) -> Miscount | None:
    """Explain a row with other values, if its totals agree on a repeat or on a loss."""
    excesses = {
        column: new - old
        for column in mismatch.columns
        if column in output.directions
        and (new := number_of(mismatch.row.get(column))) is not None
        and (old := number_of(mismatch.expected.get(column))) is not None
    }
    overshoots = {excess * output.directions[column] > 0 for column, excess in excesses.items()}
    if mismatch.kind is not Breach.DIFFERENT or len(overshoots) != 1:
        return None
    column, excess = next(iter(excesses.items()))
    error = f"{column} is {abs(excess):.{SUM_DIGITS}g} too {'high' if excess > 0 else 'low'}"
    if overshoots.pop():
        return Miscount(Breach.REPEATED, f"{error}, so a repeated input or request counted twice")
    return Miscount(Breach.LOST, f"{error}, so an update was lost")
