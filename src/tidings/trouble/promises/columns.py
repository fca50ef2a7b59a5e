"""Learns what the columns of one output depend on: the input, earlier records, or the batches."""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Sequence
from itertools import chain, groupby, pairwise

from msgspec.structs import replace

from tidings.trouble.history.events import What
from tidings.trouble.history.outputs import medium_of
from tidings.trouble.promises import names
from tidings.trouble.promises.baseline import Link, Output
from tidings.trouble.promises.comparison import RowKey, entity_of, key_of, reduced
from tidings.trouble.promises.results import Results, copied_fields, last_number
from tidings.trouble.promises.rows import leaf_of, number_of

EVENT_SHARE_MIN = 0.75
"""A stream is taken to hold events rather than updates if it has this many distinct rows per input,
ignoring running totals."""

_WORD = re.compile(r"[01]|[^\d\x00]*")


def find_link(output: Output, samples: Sequence[Results], keys: Collection[str]) -> Link | None:
    """Return the link from an output column to the input field that the column copies.

    A field in `keys` is preferred, and otherwise the field with the most distinct values.
    """
    ranked, sample = [], max(samples, key=lambda sample: len(sample.rows[output.name]))
    is_uniform = sample.flow.promise.source_traits.is_uniform
    count_min = len({record.content for record in sample.inputs}) if is_uniform else 0
    for column in (column for column in output.columns if column not in output.generated):
        values = set(sample.values(output.name, column))
        for field in copied_fields(samples, output.name, column):
            records = sample.fields[field]
            is_named, is_complete = leaf_of(column) == leaf_of(field), len(values) == len(records)
            # Small numbers of different meaning often coincide.
            if is_named or (len(records) > 1 and (is_complete or None in map(number_of, values))):
                is_unique = len(records) == sum(map(len, records.values())) >= count_min
                rank = field in keys, len(values), is_complete, is_named
                ranked.append((rank, Link(column, field, is_unique)))
    return max(ranked, key=lambda entry: entry[0])[1] if ranked else None


def find_contested(output: Output, sample: Results) -> list[str]:
    """Return the values of the link whose records come from independent producers under one key.

    A producer is recognized by its connection, unless it connects anew for each record.
    """
    rows = sample.rows[output.name]
    writes = [sample.flow.events[sample.records[id(row)].event] for row in rows]
    counts = Counter(connection for _, connection in {(id(e), e.connection) for e in writes})
    producers: dict[tuple[str | None, RowKey], set[object]] = defaultdict(set)
    for row, write in zip(rows, writes, strict=True):
        connection = write.connection if counts[write.connection] > 1 else None
        producers[entity_of(output, row)].add((write.client, connection))
    return sorted({value for (value, _), found in producers.items() if value and len(found) > 1})


def find_positions(name: str, sample: Results) -> dict[str, int]:
    """Return the columns whose values end with the partitions or the offsets of the input."""
    given = set(map(leaf_of, sample.fields))
    columns = [c for c in dict.fromkeys(chain(*sample.rows[name])) if leaf_of(c) not in given]
    numbers = {column: Counter(map(last_number, sample.values(name, column))) for column in columns}
    return {c: sample.positions.index(n) for c, n in numbers.items() if n in sample.positions}


def follows_input(output: Output, column: str, full: Results, partial: Results | None) -> bool:
    """Whether a column's values depend on the input.

    `full` are the results of the whole input, and `partial` those without the first records.
    """
    values = full.values(output.name, column)
    fields = copied_fields([full, partial or full], output.name, column)
    if column in output.generated or leaf_of(column) in map(leaf_of, fields):
        return column not in output.generated
    # A constant, or a number that only counts the rows, begins in the same way with any input.
    others = partial.values(output.name, column) if partial else []
    first = values[: len(others)]
    if not names.describes_delivery(column):
        return others != first if partial else bool(output.link) and len(set(values)) > 1
    # An offset, or a count of records as in a row's version, would change with any fewer records.
    total = sum(number_of(value) or 0 for value in values)
    is_count = len(full.inputs) in (total, total + len(values))
    is_offset = names.is_position(column) and total <= len(values) * len(full.inputs)
    return set(others) != set(first) and not (is_count or is_offset)


def with_running_totals(output: Output, full: Results, partial: Results) -> Output:
    """Return the output with its running totals marked.

    A running total is a column of a stream whose values change if earlier records are left out.
    """
    changed = _spoilers(output, [full, partial], lambda rows, fewer: fewer <= rows)
    own = [c for c in output.columns if not copied_fields([full, partial], output.name, c)]
    running = [column for column in own if column in changed]
    running += [c for c in output.columns if _counts_up(output, full, c, [*running, c])]
    group_count = len(_keys(output, full, running))
    has_events = output.is_per_record or group_count > EVENT_SHARE_MIN * len(full.inputs)
    # A status or a flag may depend on earlier records too, but then each of its values counts.
    totals = [c for c in running if not all(map(_WORD.fullmatch, full.values(output.name, c)))]
    running = totals if has_events or not totals else running
    return replace(output, running=running, has_updates=bool(running) and not has_events)


def _counts_up(output: Output, sample: Results, column: str, without: Sequence[str]) -> bool:
    groups: dict[RowKey, list[str | None]] = {}
    for row in sample.rows[output.name]:
        groups.setdefault(key_of(output, row, without), []).append(row.get(column))
    is_own = not output.is_per_record and leaf_of(column) not in map(leaf_of, sample.fields)
    has_one_each = len(groups) < len(sample.rows[output.name]) == len(sample.inputs)
    is_count = all(value == str(n) for group in groups.values() for n, value in enumerate(group, 1))
    return is_own and has_one_each and is_count and column not in without[:-1]


def with_batching(output: Output, samples: Sequence[Results]) -> Output:
    """Return the output with the columns marked in which baselines disagree because of batching.

    Any other column in which they disagree is marked as `unstable`.
    """
    if agree(output, samples):
        return output
    varying = _spoilers(output, samples, lambda first, *others: all(o == first for o in others))
    if len({len(sample.rows[output.name]) for sample in samples}) == 1:
        sizes = [c for c in varying if all(_is_size(s.values(output.name, c)) for s in samples)]
        generated = {**output.generated, **{column: [] for column in sizes}}
        return replace(output, generated=generated, unstable=[c for c in varying if c not in sizes])
    plain = replace(output, running=[], has_updates=False)
    summed = [
        column
        for column in varying
        if all(None not in map(number_of, s.values(output.name, column)) for s in samples)
        and agree(replace(plain, summed=[column], unstable=_without(varying, [column])), samples)
    ]
    if summed and not (output.is_per_record and output.link and output.link.column in summed):
        link = None if output.link and output.link.column in varying else output.link
        return replace(plain, link=link, summed=summed, unstable=_without(varying, summed))
    # A batch may merge its updates of a row, but then has no more than one of them.
    is_merged = all(max([0, *_keys(output, s, varying).values()]) <= _batches(s) for s in samples)
    merged = replace(output, running=varying, has_updates=True)
    is_stream = medium_of(output.name).is_stream
    if varying and is_stream and is_merged and not output.is_per_record and agree(merged, samples):
        return merged
    is_explained = not varying and (is_merged or output.is_per_record)
    return replace(output, unstable=varying, is_counted=not is_explained)


def agree(output: Output, samples: Sequence[Results]) -> bool:
    """Whether some baselines have the same rows in the compared columns."""
    keys = ([key_of(output, row) for row in reduced(output, s.rows[output.name])] for s in samples)
    counts = [Counter(entry if output.is_counted else set(entry)) for entry in keys]
    return all(one == other for one, other in pairwise(counts))


def _spoilers(output: Output, samples: Sequence[Results], holds: Callable[..., bool]) -> list[str]:
    """Return the columns that must be ignored so that the samples' rows satisfy `holds`."""
    spoilers, link = list(output.columns), output.link and output.link.column
    copies = [column for column in spoilers if copied_fields(samples, output.name, column)]
    for column in sorted(spoilers, key=lambda column: (column != link, column not in copies)):
        rest = _without(spoilers, [column])
        if holds(*(_keys(output, sample, rest).keys() for sample in samples)):
            spoilers = rest
    return spoilers


def _keys(output: Output, sample: Results, without: Sequence[str]) -> Counter[RowKey]:
    return Counter(key_of(output, row, without) for row in sample.rows[output.name])


def _without(columns: Sequence[str], omitted: Sequence[str]) -> list[str]:
    return [column for column in columns if column not in omitted]


def _is_size(values: Sequence[str]) -> bool:
    """Whether a column could hold batch sizes: each value n repeats a multiple of n times."""
    runs = [(number_of(value) or 0, len(list(run))) for value, run in groupby(values)]
    return all(size >= 1 and not count % size for size, count in runs)


def _batches(sample: Results) -> int:
    commits = (event for event in sample.flow.events if event.what is What.COMMITTED)
    return len({(commit.topic, commit.partition, commit.first) for commit in commits})
