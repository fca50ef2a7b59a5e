"""Compares the rows of one output with the expected rows."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from tidings.trouble.promises.baseline import Output
from tidings.trouble.promises.rows import KEY, Row, describe_row, number_of
from tidings.trouble.promises.verdict import Breach

RowKey = frozenset[tuple[str, str]]

PRESENT = "(any)"
"""Stands for a generated value."""

SUM_DIGITS = 10
"""The significant digits of a sum, whose terms have been rounded."""

PAIRING_CANDIDATES_MAX = 200
"""The number of expected rows among which the most similar row is sought."""


class Mismatch(NamedTuple):
    """A row that is missing, has different values, or is unexpected."""

    kind: Breach
    sentence: str
    row: Row
    columns: Sequence[str] = ()
    """The columns in which the row differs from an expected row about the same input."""
    is_additional: bool = False
    expected: Mapping[str, str] = {}
    """The row that this row stands in place of, if any."""


def key_of(output: Output, row: Row, without: Collection[str] = ()) -> RowKey:
    """Return the columns and values of a row that take part in the comparison."""
    return frozenset(
        (column, value if value in output.generated.get(column, (value,)) else PRESENT)
        for column, value in row.items()
        if column not in without and column not in output.unstable
    )


def reduced(output: Output, rows: Sequence[Row]) -> Sequence[Row]:
    """Return the rows to compare.

    Subtotals are replaced by their sums, and running totals by their final values.
    """
    if output.has_updates:
        return list({key_of(output, row, output.running): row for row in rows}.values())
    groups: dict[RowKey, list[Row]] = defaultdict(list)
    for row in rows if output.summed else ():
        groups[key_of(output, row, output.summed)].append(row)
    sums = [group[0] | {c: total_of(group, c) for c in output.summed} for group in groups.values()]
    return sums or rows


def total_of(rows: Sequence[Row], column: str) -> str:
    """Return the sum of the numbers in a column."""
    return f"{sum(number_of(row.get(column)) or 0 for row in rows):.{SUM_DIGITS}g}"


def compare(output: Output, expected: Sequence[Row], actual: Sequence[Row]) -> list[Mismatch]:
    """Return the mismatches.

    A missing row and an unexpected row about the same input count as one mismatch.
    """
    old, new = (reduced(output, _distinct(output, rows)) for rows in (expected, actual))
    mismatches = list(_mismatches(output, old, new))
    if output.keeps_latest and not mismatches:
        mismatches += _mismatches(
            output, _latest(output, expected), _latest(output, actual), "ends with"
        )
    wanted, found = (Counter(key_of(output, row) for row in rows) for rows in (expected, actual))
    for key, row in {key_of(output, row): row for row in actual}.items():
        if output.counts_repeats and found[key] > wanted[key] > 0:
            times = f"{found[key]} times instead of {'once' if wanted[key] == 1 else wanted[key]}"
            sentence = f"{output.name} has {describe(output, row)} {times}"
            if _is_anonymous(output, row):
                sentence = f"{output.name} has {found[key]} records instead of {wanted[key]}"
            mismatches.append(Mismatch(Breach.REPEATED, sentence, row))
    return mismatches


def _distinct(output: Output, rows: Sequence[Row]) -> Sequence[Row]:
    """Remove the repeats of a row with a generated id, which could make up for a lost row."""
    for column in output.identifiers:
        rows = list({(key_of(output, r), r.get(column, id(r))): r for r in rows}.values())
    return rows


def entity_of(output: Output, row: Row) -> tuple[str | None, RowKey]:
    """Return the link and the record key of a row. Kafka orders only the records of one key."""
    key = {column: value for column, value in row.items() if column.startswith(KEY)}
    return _linked(output, row), key_of(output, key)


def _latest(output: Output, rows: Sequence[Row]) -> list[Row]:
    """Return the last row of each entity whose records have a certain order."""
    ordered = (row for row in rows if _linked(output, row) not in output.contested)
    return list({entity_of(output, row): row for row in ordered}.values())


def _is_anonymous(output: Output, row: Row) -> bool:
    """Whether a row has only values that differ between runs."""
    return all(value == PRESENT for _, value in key_of(output, row))


def _linked(output: Output, row: Row) -> str | None:
    return row.get(output.link.column) if output.link else None


def _mismatches(
    output: Output, expected: Sequence[Row], actual: Sequence[Row], verb: str = "has"
) -> Iterator[Mismatch]:
    found = Counter(key_of(output, row) for row in actual)
    wanted = [(key_of(output, row), row) for row in expected]
    usual: dict[str | None, list[RowKey]] = defaultdict(list)
    lacking: dict[str | None, list[RowKey]] = defaultdict(list)
    for key, row in wanted:
        if output.is_counted or found[key] <= 0:
            found[key] -= 1
        usual[_linked(output, row)].append(key)
        if found[key] < 0:
            lacking[_linked(output, row)].append(key)
    known, facts = dict(wanted), {fact for key, _ in wanted for fact in key}
    prefix = f"{output.name}, in sum," if output.summed else output.name
    if output.has_updates:
        prefix += ", in the end,"
    for row in actual:
        key, linked = key_of(output, row), _linked(output, row)
        if key in known:
            continue
        is_additional = not lacking[linked]
        candidates = (lacking[linked] or usual[linked])[:PAIRING_CANDIDATES_MAX]
        nearest = min(candidates, key=lambda other: len(other ^ key), default=key)
        columns = sorted({column for column, _ in nearest ^ key})
        shown = describe(output, row, columns)
        if is_additional:
            # A redelivered record may be answered with a later state.
            is_repeat = bool(columns) and set(columns) <= set(output.running) and key <= facts
            sentence = f"{prefix} has the additional {shown}"
        else:
            lacking[linked].remove(nearest)
            old = {column: dict(nearest).get(column) for column in columns}
            is_repeat = all(c in output.summed and float(row[c]) > float(old[c] or 0) for c in old)
            sentence = f"{prefix} {verb} {shown} instead of {describe_row(old)}"
        kind = Breach.REPEATED if is_repeat else Breach.DIFFERENT
        yield Mismatch(
            kind, sentence, row, columns, is_additional, {} if is_additional else dict(nearest)
        )
    missing = [key for keys in lacking.values() for key in keys]
    for key in (key for key in missing if not _is_anonymous(output, known[key])):
        yield Mismatch(
            Breach.LOST, f"{output.name} lacks {describe(output, known[key])}", known[key]
        )
    # The values of the baseline would name a record that this run never had.
    if anonymous := [known[key] for key in missing if _is_anonymous(output, known[key])]:
        sentence = (
            f"{output.name} lacks {len(anonymous)} of {len(expected)} distinct records; their "
            "values are generated, so it is unknown which"
        )
        yield Mismatch(Breach.LOST, sentence, anonymous[0])


def describe(output: Output, row: Row, first: Sequence[str] = ()) -> str:
    """Format a row. A long row is truncated, but keeps its link and the columns `first`."""
    link = [output.link.column] if output.link else []
    plain = [c for c in row if c not in output.generated and c not in output.unstable]
    plain = plain or [column for column, value in key_of(output, row) if value != PRESENT]
    return describe_row({column: row.get(column) for column in (*link, *first, *plain) or row})
