"""Finds the values that are new in each run, and follows generated ids to their rows."""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import chain

from tidings.trouble.history.events import Content
from tidings.trouble.history.keys import fields_of
from tidings.trouble.history.outputs import Medium, medium_of
from tidings.trouble.promises.baseline import Column, Output, Reference
from tidings.trouble.promises.comparison import RowKey, key_of
from tidings.trouble.promises.results import Results, copied_fields, last_number
from tidings.trouble.promises.rows import Row

IDENTIFIER_CHARS_MIN = 6

_TIME = re.compile(
    r"\d{4}-\d\d-\d\d([T ][\d:.,]+ ?(Z|UTC|[+-][\d:]+)?)?|\d\d?:\d\d[\d:.]*"
    r"|[12]\d{9}(\d{3}){0,3}(\.\d+)?"
)
"""ISO 8601, or seconds to nanoseconds since the epoch."""

_SMALL_INTEGER = re.compile(r"-?\d{1,3}")
"""Matches small integers. These may be counts that differ by chance, whereas the ids of a shifted
sequence are larger."""


def is_time(values: Collection[str]) -> bool:
    """Whether all values are dates or times."""
    return all(map(_TIME.fullmatch, values))


def find_generated(
    output: Output, samples: Sequence[Results], unshifted: Collection[Column]
) -> dict[str, list[str]]:
    """Return the generated columns, in which different baselines have no new value in common.

    Each column is returned with the shared values, which belong to old rows. A column of small
    integers counts only if it is in `unshifted`, since then the schema shows that it holds ids.
    """
    generated: dict[str, list[str]] = {}
    inputs = set.intersection(*(set(chain(*sample.fields.values())) for sample in samples))
    given_times = {_digits(value) for value in inputs if is_time([value])}
    for column in output.columns:
        values = [set(sample.values(output.name, column)) for sample in samples]
        shared = set.intersection(*values)
        new = set.union(*values) - shared
        own = [len(entry - shared) for entry in values]
        is_id = (output.name, column) in unshifted
        if not new or (not is_id and (new <= inputs or all(map(_SMALL_INTEGER.fullmatch, new)))):
            continue
        if is_time(new | shared):  # Two runs may fall into the same second, or the same day.
            generated |= {} if set(map(_digits, new)) <= given_times else {column: []}
        elif all(own) and sum(own) == len(new):
            generated[column] = sorted(shared)
    return generated


def find_identifiers(output: Output, samples: Sequence[Results]) -> list[str]:
    """Return the generated columns in which no baseline has a value twice for equal rows.

    Times, measurements and short values are left out, since two of them may be equal by chance.
    """

    def is_identifier(column: str, sample: Results) -> bool:
        rows, values = sample.rows[output.name], sample.values(output.name, column)
        is_distinct = len({(key_of(output, row), row.get(column)) for row in rows}) == len(rows)
        is_long = all(len(value) >= IDENTIFIER_CHARS_MIN for value in values)
        return is_distinct and is_long and not _is_measurement(values)

    return [c for c in output.generated if all(is_identifier(c, sample) for sample in samples)]


def _digits(time: str) -> str:
    """Reduce a timestamp to the digits that survive reformatting by a database."""
    return re.sub(r"\D", "", time)[:14]


def add_row_numbers(
    outputs: Mapping[str, Output],
    unshifted: Collection[Column],
    full: Results,
    partial: Results | None,
) -> None:
    """Mark the ids of sequences that cannot skip ids as generated.

    The columns that copy those ids are marked too.
    """
    for name, column in unshifted:
        # With few inputs of each kind, both runs may have the same ids.
        if name in outputs and not full.flow.promise.source_traits.is_uniform:
            outputs[name].generated.setdefault(column, [])
    if partial is None:
        return
    numbers = {
        (name, column): [set(map(last_number, s.values(name, column))) for s in (full, partial)]
        for name, output in outputs.items()
        for column in output.columns
        if not copied_fields([full, partial], name, column)
    }
    for ids, fewer_ids in (numbers[column] for column in unshifted if column in numbers):
        for (name, column), (values, fewer) in numbers.items() if "0" not in ids else ():
            if values <= ids and fewer <= fewer_ids and not values <= fewer_ids:
                outputs[name].generated.setdefault(column, [])


def add_references(outputs: Mapping[str, Output], samples: Sequence[Results]) -> None:
    """Link each column of generated ids to the column where the ids originate.

    A primary key is preferred as the origin.
    """
    values = {
        (name, column): [set(sample.values(name, column)) for sample in samples]
        for name, output in outputs.items()
        for column in output.generated
    }
    keys = [column for column in values if _is_primary_key(column, samples[-1])]
    # A single value, such as the id of the process, says nothing about its rows.
    others = [c for c, (*_, v) in values.items() if len(v) > 1 and not _is_measurement(v)]
    others.sort(key=lambda column: medium_of(column[0]).is_stream)
    for source, own in values.items():
        origins = [c for c in (*keys, *others) if all(map(set.issubset, own, values[c]))]
        sizes = {column: len(values[column][-1]) for column in keys if column in origins}
        closest = [column for column, size in sizes.items() if size == min(sizes.values())]
        targets = [source] if source in keys else closest or origins[:1]
        if targets:
            first, *later = (follow(outputs, s.rows, source, targets[0]) for s in samples)
            reference = Reference(source[1], tuple(targets), all(entry == first for entry in later))
            outputs[source[0]].references.append(reference)


def _is_measurement(values: Collection[str]) -> bool:
    return is_time(values) or any(re.search(r"^-?\d*\.\d|\d:\d\d:\d\d", v) for v in values)


def _is_primary_key(column: Column, sample: Results) -> bool:
    rows = sample.rows[column[0]][:1] if medium_of(column[0]) is Medium.TABLE else []
    keys = (Content(value=sample.records[id(row)].content.key) for row in rows)
    return any(list(fields_of(key)) == [column[1]] for key in keys)


def follow(
    outputs: Mapping[str, Output], rows: Mapping[str, Sequence[Row]], source: Column, target: Column
) -> dict[RowKey, set[RowKey | None]]:
    """Map each row of `source` to the rows of `target` that have its id; None for an unknown id."""
    owners: dict[str | None, set[RowKey | None]] = defaultdict(set)
    for row in rows[target[0]]:
        owners[row.get(target[1])].add(key_of(outputs[target[0]], row))
    reached: dict[RowKey, set[RowKey | None]] = defaultdict(set)
    for row in rows[source[0]]:
        if source[1] in row:
            reached[key_of(outputs[source[0]], row)] |= owners.get(row[source[1]], {None})
    return reached
