"""What an application's runs without trouble have shown, and other runs must therefore match.

Each output is compared through one or more views, which leave out what may vary. `learning`
creates them, and `differences` applies them.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from enum import Enum
from math import inf

import msgspec

from tidings.testing.trouble.history.outputs import medium_of
from tidings.testing.trouble.promises.rows import Row

Values = tuple[str | None, ...]
"""A row's values in the columns of a view."""

SUM_DIGITS = 10
"""The significant digits of a sum, whose terms have been rounded."""

PRESENT = "(any)"
"""Stands for a value of which only the presence is compared."""


class Reduction(Enum):
    """Which rows of a group a view keeps."""

    ROWS = "rows"
    VALUES = "set of values"
    LAST = "last value"
    HIGHEST = "highest value"
    LOWEST = "lowest value"
    SUM = "sum"


class ExpectedRow(msgspec.Struct, frozen=True, array_like=True):
    """A row of a view, and the least and the greatest number of times that a baseline had it."""

    values: Values
    least: int
    most: int


class View(msgspec.Struct, frozen=True, kw_only=True):
    """A projection of an output that is the same in all baselines."""

    reduction: Reduction = Reduction.ROWS
    group: tuple[str, ...] = ()
    """The columns that tell what a row is about. They come first in its values."""
    columns: tuple[str, ...] = ()
    masked: tuple[str, ...] = ()
    """Columns whose values vary, but in which a null is no variation, such as `deleted_at`."""
    rows: tuple[ExpectedRow, ...] = ()
    groups: tuple[Values, ...] = ()
    """The groups that have a row in every baseline."""

    @property
    def names(self) -> tuple[str, ...]:
        """The columns of a row's values."""
        return *self.group, *self.columns, *self.masked

    def group_of(self, values: Values) -> Values:
        """Return the group of a row."""
        return values[: len(self.group)]

    def values_of(self, row: Row) -> Values:
        """Project a row."""
        shown = (row.get(column) for column in (*self.group, *self.columns))
        return *shown, *(PRESENT if column in row else None for column in self.masked)

    def apply(self, rows: Iterable[Row]) -> Counter[Values]:
        """Project and reduce the rows of an output, which are in the order of writing."""
        projected = list(map(self.values_of, rows))
        if self.reduction is Reduction.ROWS:
            return Counter(projected)
        if self.reduction is Reduction.VALUES:
            return Counter(dict.fromkeys(projected, 1))
        if self.reduction is Reduction.SUM:
            sums: dict[Values, float] = defaultdict(float)
            for values in projected:
                sums[self.group_of(values)] += final_number(values)
            return Counter((*group, f"{sums[group]:.{SUM_DIGITS}g}") for group in sums)
        if self.reduction is not Reduction.LAST:
            projected.sort(key=final_number, reverse=self.reduction is Reduction.LOWEST)
        return Counter({self.group_of(values): values for values in projected}.values())

    def is_stable(self, samples: Sequence[Sequence[Row]]) -> bool:
        """Whether several baselines have the same rows in this view, apart from repeats."""
        first, *others = (self.apply(rows).keys() for rows in samples)
        return all(other == first for other in others)

    def expecting(self, samples: Sequence[Sequence[Row]]) -> "View":
        """Return the view with the rows that some baselines have."""
        counts = [self.apply(rows) for rows in samples]
        # If the number of equal rows depends on the batches, no baseline shows its minimum.
        least_max = inf if all(count == counts[0] for count in counts) else 1
        rows = []
        for values in dict.fromkeys(values for count in counts for values in count):
            least, most = min(c[values] for c in counts), max(c[values] for c in counts)
            rows.append(ExpectedRow(values, int(min(least, least_max)), most))
        first, *others = (dict.fromkeys(map(self.group_of, count)) for count in counts)
        groups = [group for group in first if all(group in other for other in others)]
        return msgspec.structs.replace(self, rows=tuple(rows), groups=tuple(groups))


class Link(msgspec.Struct, frozen=True):
    """A column of an output that has the values of a field of the input."""

    column: str
    field: str
    is_unique: bool
    """Whether each input record has a value of its own."""


class Output(msgspec.Struct, frozen=True, kw_only=True):
    """A topic, a table, a route of HTTP requests, or a listing, as the baselines have it."""

    name: str
    views: tuple[View, ...]
    """The first one has the rows."""
    link: Link | None = None
    ignored: tuple[tuple[str, str], ...] = ()
    """The columns that are not compared, each with the reason."""
    counts_repeats: bool = False
    """Whether a row that occurs more often than in a baseline is a repeated effect."""
    mirrors_input: bool = False
    """Whether every input record has rows of its own here, which also holds for a part of them."""
    is_ordered: bool = False
    """Whether its records must be in the order of their inputs."""
    is_disordered: bool = False
    """Whether a baseline has broken the order of a key."""


class Baseline(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The results of an application without trouble. An empty one requires nothing."""

    outputs: tuple[Output, ...] = ()
    ignored: tuple[tuple[str, str], ...] = ()
    """The outputs that are not compared, each with the reason."""
    is_confirmed: bool = False
    """Whether it comes from several runs. One run cannot show what varies."""
    is_strict: bool = True
    """Whether any difference is a violation. Otherwise only missing outputs and the values of
    listed rows are, since the user has stated a promise that says no more."""
    once: bool = False
    """Whether a repeated effect is a violation, rather than a warning."""
    key: str = ""
    """The field that identifies an input record in the outputs that have a unique link to it."""
    commits_all: bool = True
    """Whether the application commits its whole input."""
    commits_after_output: bool = False
    commits_promptly: bool = False
    """Whether early and late commits are violations."""
    has_stages: bool = False
    """Whether an output may follow long after its input was committed, as from an outbox."""
    ends_at_stop: bool = False
    """Whether the results are complete only once the application has been stopped."""
    dead_letters: tuple[str, ...] = ()
    """The ids of the dead letters that exist even without trouble."""
    input_digest: str = ""
    """Identifies the input, if it may differ between runs."""
    generated_fields: tuple[str, ...] = ()
    """The fields of the input that have new values in each run, such as ids and timestamps."""

    @property
    def has_listed_values(self) -> bool:
        """Whether rows are compared by more than their key, which a redelivery may change."""
        return any(
            len(output.views[0].names) > 1 and not medium_of(output.name).is_stream
            for output in self.outputs
        )

    def only(self, names: Collection[str]) -> "Baseline":
        """Return the baseline with only some of its outputs."""
        outputs = tuple(output for output in self.outputs if output.name in names)
        return msgspec.structs.replace(self, outputs=outputs)


def final_number(values: Values) -> float:
    """Return the number in the last column of a view, or 0."""
    return number_of(values[-1]) or 0.0


def number_of(value: str | None) -> float | None:
    """Return the number that a value spells, if any."""
    try:
        return float(value or "")
    except ValueError:
        return None
