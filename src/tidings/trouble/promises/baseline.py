"""The expected results of an application, learned from its runs without trouble."""

from collections.abc import Collection
from fnmatch import fnmatchcase

import msgspec

from tidings.trouble.history.outputs import TABLE_PREFIX, medium_of
from tidings.trouble.promises.rows import Row

EVERYTHING = "*"
"""The `--ignore` pattern that skips the comparison."""

Column = tuple[str, str]
"""The name of an output, and one of its columns."""


def subject_of(output: str, column: str) -> str:
    """Return the name of an output, or of one of its columns."""
    return f"{output}.{column}" if column else output


class Rules(msgspec.Struct, frozen=True, kw_only=True):
    """The command-line options for the comparison."""

    topics: tuple[str, ...] = ()
    """The sinks that the user has named without a key. They hold results, whatever their names."""
    ignored: tuple[str, ...] = ()
    """The `--ignore` patterns, which match names of outputs and columns."""
    is_sparse: bool = False
    """Whether the application filters or aggregates, so that most inputs need reach no topic."""
    has_fixed_input: bool = True
    """Whether every run gets the same records, so that baselines can use subsets of them."""

    @property
    def ignores_all(self) -> bool:
        """Whether the user has turned the comparison off."""
        return EVERYTHING in self.ignored

    def ignores(self, output: str, column: str = "") -> bool:
        """Whether the user has excluded an output, or one of its columns."""
        name = subject_of(output, column).removeprefix(TABLE_PREFIX)
        return any(name == pattern or fnmatchcase(name, pattern) for pattern in self.ignored)


class Link(msgspec.Struct, frozen=True):
    """A column of an output that has the values of a field of the input."""

    column: str
    field: str
    is_unique: bool
    """Whether each input record has a value of its own."""


class Reference(msgspec.Struct, frozen=True):
    """A column of generated ids that refer to the rows of a target column, like a foreign key."""

    column: str
    targets: tuple[Column, ...]
    """The referenced column, or all candidates if the baselines cannot tell them apart. If the ids
    originate in this column, it refers to itself."""
    is_exact: bool
    """Whether the ids lead to the same rows in all baselines. A batch id only has to exist."""


class Output(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The baselines' contents of a topic, a table, a route of HTTP requests or a listing."""

    name: str
    rows: list[Row] = []
    """The expected rows, in the order of writing."""
    columns: list[str] = []
    """The columns that are not always null."""
    link: Link | None = None
    generated: dict[str, list[str]] = {}
    """The columns with new values in each run, each with the values that all baselines share."""
    identifiers: list[str] = []
    """The generated columns that tell otherwise equal rows apart. An equal value is a repeat."""
    references: list[Reference] = []
    following: list[str] = []
    """The columns that follow the input."""
    unstable: list[str] = []
    """The columns in which the baselines disagree, and that therefore cannot be compared."""
    running: list[str] = []
    """The columns of a stream that depend on earlier records too, as running totals do."""
    has_updates: bool = False
    """Whether a record replaces earlier records that differ only in the `running` columns."""
    keeps_latest: bool = False
    """Whether repeating a key's older record after its latest record is a violation."""
    contested: list[str] = []
    """The values of the link that several producers write under one key, and so in any order."""
    summed: list[str] = []
    """The columns with a subtotal for each batch."""
    directions: dict[str, int] = {}
    """The totals that only rise (1) or only fall (-1) while the input arrives."""
    positions: dict[str, int] = {}
    """The columns that have partitions or offsets of the input: see `Results.positions`."""
    is_counted: bool = True
    """Whether each row occurs equally often in all baselines."""
    counts_repeats: bool = False
    """Whether a row that occurs more often than in a baseline is a repeated effect."""
    precedes_input: bool = False
    """Whether the application writes the output while it starts, such as a migration log."""
    is_ordered: bool = False
    """Whether the output's records must be in the order of their inputs."""

    @property
    def is_per_record(self) -> bool:
        """Whether each row can be traced to one input record."""
        return self.link is not None and self.link.is_unique


class Baseline(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The results of an application without trouble. An empty baseline requires nothing."""

    rules: Rules = Rules()
    outputs: tuple[Output, ...] = ()
    names: tuple[str, ...] = ()
    """The names of all outputs, including the outputs that `only` has left out."""
    uncertain: dict[str, str] = {}
    """The subjects in which a difference is only a doubt, each with the reason."""
    unawaited: tuple[tuple[str, ...], ...] = ()
    """The options that would ignore known differences. No run waits for those to disappear."""
    once: bool = False
    """Whether a repeated effect is a violation, rather than a warning."""
    key: str = ""
    """The field that identifies an input record in the outputs that have a unique link to it."""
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
        """Whether any table or listing has columns besides its key.

        A redelivery may change the values in those columns.
        """
        return any(len(o.columns) > 1 and not medium_of(o.name).is_stream for o in self.outputs)

    def only(self, names: Collection[str]) -> Baseline:
        """Return the baseline with only some of its outputs."""
        outputs = tuple(output for output in self.outputs if output.name in names)
        return msgspec.structs.replace(self, outputs=outputs)
