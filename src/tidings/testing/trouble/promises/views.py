"""Finds the views of one output that are the same in all baselines.

A column that varies is not given up at once: it may be a counter, whose set of values or final
value is stable. Variation that no correct application has, a missing row or a wrong sum, is a
conflict instead.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import chain, pairwise
from math import isclose
from typing import NamedTuple

import msgspec

from tidings.testing.trouble.history.outputs import medium_of
from tidings.testing.trouble.promises import columns
from tidings.testing.trouble.promises.baseline import Link, Output, Reduction, View, number_of
from tidings.testing.trouble.promises.rows import Row, describe_row, leaf_of

VARIES = "varies"
GENERATED = "generated id"
BY_OPTION = "--ignore"
_POSITION = "position in the input"
_DELIVERY = "describes the delivery"
_BOOKKEEPING = "bookkeeping: its rows vary, and are not about the input"

COUNTER_VALUES_MIN = 3
"""A column with fewer distinct values may be stable by chance."""

DISTINCT_SHARE_MIN = 0.75
"""A running total has a new value in at least this share of its rows."""

CHECKED_ROWS_MAX = 100
"""How many rows of each baseline decide among several links."""


class Inputs:
    """The fields of the input records."""

    def __init__(self, records: Sequence[Sequence[Row]], preferred: Collection[str] = ()) -> None:
        """`records` has the rows of each record; `preferred` are the fields that the user named."""
        self.records = records
        self.preferred = preferred
        self.values: dict[str, set[str]] = defaultdict(set)
        self._counts: Counter[str] = Counter()
        for rows in records:
            for field, value in dict.fromkeys(pair for row in rows for pair in row.items()):
                self.values[field].add(value)
                self._counts[field] += 1
        self.leaves = set(map(leaf_of, self.values))

    def is_unique(self, field: str) -> bool:
        """Whether each record has one value of a field, which no other record has."""
        return len(self.values[field]) == self._counts[field] == len(self.records)

    def totals(self, group: str) -> Iterator[tuple[str, dict[str | None, float]]]:
        """Yield the sum of each numeric field, and under "" the number of records, by a field."""
        numeric = [f for f, values in self.values.items() if None not in map(number_of, values)]
        for field in ("", *numeric):
            totals: dict[str | None, float] = defaultdict(float)
            for rows in self.records:
                for row in rows if "[]" in field else rows[:1]:
                    totals[row.get(group)] += (number_of(row.get(field)) or 0.0) if field else 1.0
            yield field, totals


class Conflict(NamedTuple):
    """A difference between baselines that is no legal variation."""

    sample: int
    """The index of the baseline that is wrong."""
    sentence: str


class OutputLearner:
    """Learns one output from its rows in each baseline."""

    def __init__(
        self,
        name: str,
        samples: Sequence[Sequence[Row]],
        inputs: Inputs,
        *,
        primary_key: Collection[str] = (),
        is_ignored: Callable[[str], bool],
        is_strict: bool,
    ) -> None:
        """`is_ignored` tells the columns that the user has excluded."""
        self._name = name
        self._samples = samples
        self._inputs = inputs
        self._primary_key = primary_key
        self._is_strict = is_strict
        self._is_stream = medium_of(name).is_stream
        names = dict.fromkeys(column for rows in samples for row in rows for column in row)
        self._values = {
            column: [{row[column] for row in rows if column in row} for rows in samples]
            for column in names
        }
        # The fields of the input that have all values of a column.
        self._copied = {
            column: [
                field
                for field, known in inputs.values.items()
                if all(values <= known for values in self._values[column])
            ]
            for column in names
        }
        self._ignored = {column: BY_OPTION for column in names if is_ignored(column)}
        for column in names:
            if leaf_of(column) not in inputs.leaves:
                if columns.is_position(column):
                    self._ignored.setdefault(column, _POSITION)
                elif columns.describes_delivery(column):
                    self._ignored.setdefault(column, _DELIVERY)
        self._link = self._find_link()
        self._group = (self._link.column,) if self._link else ()
        self._totals = list(inputs.totals(self._link.field if self._link else ""))
        for column, reason in list(self._ignored.items()):
            if reason == _DELIVERY and self._is_aggregate(column):
                del self._ignored[column]
        for column in self._candidates():
            if self._is_serial(column):
                self._ignored[column] = GENERATED
        self._rows = self._stable_rows()

    def _candidates(self) -> list[str]:
        return [column for column in self._values if column not in self._ignored]

    def _has_stable_values(self, column: str) -> bool:
        first, *others = self._values[column]
        return all(other == first for other in others)

    def _is_surrogate(self, column: str) -> bool:
        is_key = column in self._primary_key and len(self._primary_key) == 1
        return is_key or columns.is_id(column)

    # Links to the input -------------------------------------------------------------------------

    def _has_same_name(self, column: str, field: str) -> bool:
        """Whether the names agree. A table's own `id` may count from 1 like that of the input."""
        leaf, known = leaf_of(column).replace("_", ""), self._inputs.values[field]
        may_be_serial = leaf == "id" and not self._is_stream and all(map(str.isdecimal, known))
        is_plausible = not may_be_serial or self._values[column][0] == known
        return leaf == leaf_of(field).replace("_", "") and is_plausible

    def _find_link(self) -> Link | None:
        """Return the column that best tells which input records a row is about."""
        ranked = []
        for column in self._candidates():
            for field in self._copied[column]:
                known = self._inputs.values[field]
                is_named = self._has_same_name(column, field)
                # Small numbers of different meaning often coincide.
                is_evident = len(known) > 1 and (
                    self._values[column][0] == known or not all(map(str.isdecimal, known))
                )
                if is_named or (is_evident and self._has_stable_values(column)):
                    link = Link(column, field, self._inputs.is_unique(field))
                    rank = (
                        field in self._inputs.preferred,
                        all(column in row for row in chain(*self._samples)),
                        self._is_consistent(link),
                        # One row for each customer is about that, whichever order updated it last.
                        self._values[column][0] == known and len(known) == len(self._samples[0]),
                        link.is_unique,
                        max(map(len, self._values[column])),
                        columns.is_id(field),
                        self._is_stream or leaf_of(column) != "id",
                        is_named,
                    )
                    ranked.append((rank, link))
        ranked.sort(key=lambda entry: entry[0], reverse=True)
        return next((link for _, link in ranked if not self._is_sampled(link.column)), None)

    def _is_consistent(self, link: Link) -> bool:
        """Whether the rows agree with the linked input records in the other fields of both."""
        shared = [
            (column, field)
            for column in self._candidates()
            for field in self._copied[column]
            if leaf_of(column) == leaf_of(field) != "id"
        ]
        inputs = defaultdict(list)
        for row in chain(*self._inputs.records):
            inputs[row.get(link.field)].append(row)
        return all(
            any(row[column] == other.get(field) for other in inputs[row.get(link.column)])
            for rows in self._samples
            for row in rows[:CHECKED_ROWS_MAX]
            for column, field in shared
            if column in row
        )

    def _is_sampled(self, column: str) -> bool:
        """Whether a column has other values of the input in each baseline, as the latest id has."""
        return not self._has_stable_values(column) and len(set(map(len, self._samples))) == 1

    def _is_serial(self, column: str) -> bool:
        """Whether a column numbers the rows. Rollbacks and repeats change such numbers."""
        values = self._values[column][0]
        is_candidate = column not in self._group if self._link else leaf_of(column) == "id"
        if not is_candidate or len(values) < COUNTER_VALUES_MIN:
            return False
        is_copy = leaf_of(column) != "id" and any(
            self._has_same_name(column, field) for field in self._copied[column]
        )
        if is_copy or not all(value.isdecimal() and len(value) < 20 for value in values):
            return False
        numbers = sorted(map(int, values))
        is_consecutive = numbers[-1] - numbers[0] == len(numbers) - 1
        subjects = self._values[self._link.column][0] if self._link else self._inputs.records
        is_dense = len(values) >= len(subjects)
        return is_consecutive and is_dense and (self._is_surrogate(column) or not self._is_strict)

    def _is_aggregate(self, column: str) -> bool:
        """Whether a column sums up input records, although its name suggests otherwise."""
        if self._link is not None and self._link.is_unique:
            return False
        is_statistic = columns.is_statistic(column) and any(map(number_of, self._values[column][0]))
        return (is_statistic and self._link is not None) or self._adds_up(column)

    def _adds_up(self, column: str, *, may_count: bool = False) -> bool:
        """Whether a column's sum is that of an input field, or the number of records."""
        view = View(reduction=Reduction.SUM, group=self._group, columns=(column,))
        sums = {v[0] if self._link else None: v[-1] for v in view.apply(self._samples[0])}
        return view.is_stable(self._samples) and any(
            all(_is_close(sums.get(key), total) for key, total in totals.items())
            for field, totals in self._totals
            # The sum of a constant only counts the records.
            if (len(self._inputs.values[field]) > 1 if field else may_count)
        )

    # Views --------------------------------------------------------------------------------------

    def _stable_rows(self) -> View:
        """Return the view with as many columns as are stable together."""
        group = self._group
        candidates = [
            c for c in self._candidates() if c not in group and self._has_stable_values(c)
        ]
        view = View(group=group, columns=tuple(candidates))
        if not view.is_stable(self._samples):
            view = View(group=group)
            # A generated id is stable by itself, and would then displace all other columns.
            for column in sorted(candidates, key=self._is_surrogate):
                wider = msgspec.structs.replace(view, columns=(*view.columns, column))
                view = wider if wider.is_stable(self._samples) else view
        for column in self._candidates():
            if column not in view.names:
                wider = msgspec.structs.replace(view, masked=(*view.masked, column))
                view = wider if wider.is_stable(self._samples) else view
        return view

    def _counter_view(self, column: str) -> View | None:
        """Return a stable view of a column that depends on the order of records, if any."""
        if self._adds_up(column, may_count=self._link is not None):
            return View(reduction=Reduction.SUM, group=self._group, columns=(column,))
        stable = (*self._rows.group, *self._rows.columns)
        groups = list(dict.fromkeys((stable, *((name,) for name in stable), ())))
        values = self._values[column]
        is_numeric = None not in map(number_of, set().union(*values))
        is_counter = min(map(len, values)) >= COUNTER_VALUES_MIN
        counts = [Counter(row.get(column) for row in rows) for rows in self._samples]
        reductions = [
            *[Reduction.VALUES] * (is_counter and all(count == counts[0] for count in counts)),
            *[Reduction.LAST] * (self._is_stream and is_numeric),
            *[Reduction.HIGHEST, Reduction.LOWEST] * (is_counter and is_numeric),
        ]
        views = (
            View(reduction=reduction, group=group, columns=(column,))
            for reduction in reductions
            for group in groups
        )
        return next(
            (v for v in views if v.is_stable(self._samples) and not self._is_chance(v)), None
        )

    def _is_chance(self, view: View) -> bool:
        """Whether a column takes so few values that any of them is likely to recur."""
        rows = max(reversed(self._samples), key=len)
        distinct = set(map(view.values_of, rows))
        if view.reduction in (Reduction.HIGHEST, Reduction.LOWEST):
            return len(distinct) < DISTINCT_SHARE_MIN * len(rows)
        return len({values[-1] for values in distinct}) == 1

    def _final_view(self) -> View | None:
        """Return the view of the last updates, if the output is a stream of updates."""
        rows = self._rows
        if self._link is not None:
            is_update = not self._link.is_unique
        else:
            is_update = len(self._samples[0]) == 1 or any(map(self._is_growing, rows.columns))
        view = View(reduction=Reduction.LAST, group=rows.group, columns=rows.columns)
        is_useful = self._is_stream and is_update and rows.columns
        return view if is_useful and view.is_stable(self._samples) else None

    def _is_growing(self, column: str) -> bool:
        numbers = [number_of(row.get(column)) for row in self._samples[0]]
        return not self._copied[column] and all(
            earlier is not None and later is not None and earlier < later
            for earlier, later in pairwise(numbers)
        )

    def learn(self, *, is_ordered: bool) -> Output | str:
        """Return the output, or the reason why it cannot be compared.

        Without `is_ordered`, the order of writing says nothing about which update is the last.
        """
        views, ignored = [self._rows], dict(self._ignored)
        for column in self._candidates():
            if column in (*self._rows.group, *self._rows.columns):
                continue
            is_surrogate = self._is_surrogate(column)
            view = self._counter_view(column) if self._is_strict and not is_surrogate else None
            if view is None:
                ignored[column] = GENERATED if is_surrogate else VARIES
            else:
                views.append(view)
        has_stable_count = len(set(map(len, self._samples))) == 1
        if self._link is None and len(views) == 1:
            is_positional = _POSITION in ignored.values() and not self._has_results()
            if is_positional or not all(self._samples) or not self._has_stable_rows():
                return _BOOKKEEPING
        final = self._final_view() if self._is_strict and is_ordered else None
        has_last = any(view.reduction is Reduction.LAST for view in views)
        if final is not None and not has_last:
            views.append(final)
        has_effects = self._link is not None or 2 * len(self._samples[0]) >= len(
            self._inputs.records
        )
        return Output(
            name=self._name,
            views=tuple(view.expecting(self._samples) for view in views),
            link=self._link,
            ignored=tuple(ignored.items()),
            counts_repeats=has_stable_count
            and has_effects
            and not self._name.startswith(("PUT ", "DELETE ")),
        )

    def _has_results(self) -> bool:
        """Whether rows with offsets also have a sum of the input, or a string for each record."""
        return any(
            self._adds_up(column)
            or sum(number_of(value) is None for value in self._values[column][0])
            >= max(COUNTER_VALUES_MIN, len(self._inputs.records))
            for column in self._rows.columns
        )

    def _has_stable_rows(self) -> bool:
        """Whether an output without a link has more in common than some constants."""
        if len(set(map(len, self._samples))) > 1:
            return len(self._rows.apply(self._samples[0])) > 1
        return bool(self._rows.columns) or len(self._samples[0]) >= len(self._inputs.records)

    # Conflicts ----------------------------------------------------------------------------------

    def conflicts(self) -> list[Conflict]:
        """Return the rows that a baseline lacks, and the sums that it has wrong."""
        return list(self._missing_rows()) or list(self._wrong_totals())

    def _missing_rows(self) -> Iterator[Conflict]:
        # Columns with fresh values in each baseline would make all rows differ.
        shared = [
            column
            for column in self._candidates()
            if column != (self._link and self._link.column)
            and set.intersection(*filter(None, self._values[column]))
            and (column in self._rows.columns or not self._adds_up(column))
        ]
        group, input_count = self._rows.group, len(self._inputs.records)
        lines = [c for c in shared if c in self._rows.columns or self._copied[c]]
        for view in (View(group=group), View(group=group, columns=tuple(lines or shared))):
            counts = [view.apply(rows) for rows in self._samples]
            complete = max(counts, key=len)
            for index, count in enumerate(counts):
                missing = [values for values in complete if values not in count]
                # Other rows may be intermediate results, or stand for batches.
                is_per_input = len(complete) % input_count == 0 and len(missing) <= len(count)
                is_subset = count.keys() <= complete.keys()
                is_event = not self._is_stream or self._link is None or self._link.is_unique
                is_certain = not view.columns or (is_per_input and is_subset and is_event)
                if missing and view.names and is_certain and not self._has_final_value(view):
                    row = describe_row(dict(zip(view.names, missing[0], strict=True)))
                    more = f" and {len(missing) - 1} more" * (len(missing) > 1)
                    yield Conflict(index, f"{self._name} lacks {row}{more}")
                    return

    def _has_final_value(self, view: View) -> bool:
        """Whether the rows that a baseline lacks may be the intermediate values of a total."""
        last = View(reduction=Reduction.LAST, columns=view.columns)
        return self._is_stream and self._link is None and last.is_stable(self._samples)

    def _wrong_totals(self) -> Iterator[Conflict]:
        """Find a column that is the sum of its input records in some baselines, but not in all."""
        link = self._link
        if link is not None and link.is_unique:
            return
        for column in self._candidates():
            view = View(reduction=Reduction.LAST, group=self._rows.group, columns=(column,))
            finals = [{v[0] if link else None: v[-1] for v in view.apply(s)} for s in self._samples]
            is_one_each = all(len(f) == len(s) for f, s in zip(finals, self._samples, strict=True))
            if not (self._is_stream or is_one_each) or not all(finals):
                continue
            if self._adds_up(column, may_count=True):  # Each batch has its subtotal.
                continue
            for field, totals in self._totals:
                wrong = [
                    [key for key in final if not _is_close(final[key], totals[key])]
                    for final in finals
                ]
                if any(wrong) and not all(wrong) and (field or columns.is_total(column)):
                    index = next(index for index, keys in enumerate(wrong) if keys)
                    key = wrong[index][0]
                    row = {**dict.fromkeys(view.group, key), column: finals[index][key]}
                    sentence = f"{self._name} has {describe_row(row)} instead of {totals[key]:.12g}"
                    yield Conflict(index, sentence)
                    return


def _is_close(value: str | None, total: float) -> bool:
    number = number_of(value)
    return number is not None and isclose(number, total, rel_tol=1e-5)
