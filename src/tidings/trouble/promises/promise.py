"""The promise of an application: each record of a source has an output in a sink."""

from collections.abc import Sequence
from enum import Enum

import msgspec

from tidings.errors import InvalidRequest
from tidings.trouble.history.keys import RECORD_KEY
from tidings.trouble.promises.baseline import Baseline
from tidings.types import Json


class Commits(Enum):
    """What a group's commit means for a record that needs no output in a sink."""

    REQUIRED = "required"
    """Without the commit, the record is unprocessed."""
    AWAITED = "awaited"
    """The record's results may arrive until the commit, as they do with Kafka Streams."""
    OPTIONAL = "optional"
    """The application leaves records uncommitted even without trouble."""


class SourceTraits(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How a kind of input behaves. The defaults describe the records of a topic or a listing."""

    noun: str = "record"
    """The noun for one input in messages."""
    failures: str = ""
    """The listing of the inputs that were not accepted, and so need no results, if any."""
    is_uniform: bool = True
    """Whether there are many inputs, and all of them have the same fields."""
    is_polled: bool = True
    """Whether the application reads the source itself, instead of being sent each input."""
    has_late_results: bool = False
    """Whether any result may follow the acknowledgement of its input."""


class Promise(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An application's promise to write an output for every input."""

    source: str
    """The first source: a topic, or the name of a listing."""
    sink: str
    """The first sink; empty if only the consumption of the sources is judged."""
    key: tuple[str, ...] = (RECORD_KEY,)
    """The names that link an input to its output: JSON fields, `header:NAME`, or `RECORD_KEY`.
    Several names form a composite key."""
    sink_key: tuple[str, ...] = ()
    """The key names in the sink's records; empty if they are the same as `key`."""
    once: bool = False
    """Whether there is exactly one output for each input, instead of at least one."""
    ordered: bool = True
    """Whether outputs with the same key must be in the order of their inputs."""
    group: str = ""
    """The application's consumer group. If empty, the only group that commits offsets."""
    offsets: bool = True
    """Whether source offsets may be committed only after the output was written."""
    other_sources: tuple[str, ...] = ()
    other_sinks: tuple[str, ...] = ()
    listed_in_order: bool = False
    """Whether sinks outside Kafka list their records in the order in which they were written."""
    required_sinks: tuple[str, ...] = ()
    """The sinks that each need an output, unless the record has an output in an optional sink."""
    parallel_sinks: tuple[str, ...] = ()
    """In one of the `parts` of a promise: the required sinks that the other parts judge."""
    duplicate_inputs: bool = False
    """Whether equal source records are one input, which its producer has sent more than once."""
    baseline: Baseline | None = None
    """The results of runs without trouble, which other runs must match."""
    commits: Commits = Commits.REQUIRED
    checks_early_commits: bool = True
    checks_late_commits: bool = True
    source_traits: SourceTraits = SourceTraits()

    def with_baseline(self, **changes: object) -> Promise:
        """Return the promise with some fields of its baseline replaced."""
        baseline = self.baseline and msgspec.structs.replace(self.baseline, **changes)
        return msgspec.structs.replace(self, baseline=baseline)

    def requiring(self, sinks: tuple[str, ...]) -> Promise:
        """Return the promise with these `required_sinks`."""
        return msgspec.structs.replace(self, required_sinks=sinks)

    @property
    def parts(self) -> list[Promise]:
        """One promise for each required sink, or else this promise. All parts must be judged."""
        alternatives = tuple(name for name in self.sinks if name not in self.required_sinks)
        parts: list[Promise] = []
        for name in self.required_sinks:
            parallel = tuple(other for other in self.required_sinks if other != name)
            baseline = self.baseline
            if baseline is not None:  # The first part also has the outputs that are in no other.
                others = [output.name for output in baseline.outputs if output.name not in parallel]
                baseline = baseline.only([name] if parts else others)
            parts.append(
                msgspec.structs.replace(
                    self,
                    sink=name,
                    other_sinks=alternatives,
                    required_sinks=(),
                    parallel_sinks=parallel,
                    baseline=baseline,
                )
            )
        return parts or [self]

    @property
    def forbids_early_commits(self) -> bool:
        """Whether an input may be committed only after it has an output."""
        return self.offsets and self.checks_early_commits

    @property
    def forbids_late_commits(self) -> bool:
        """Whether an input must be committed as soon as it has its outputs."""
        return self.offsets and self.checks_late_commits

    @property
    def sources(self) -> tuple[str, ...]:
        """All sources."""
        return self.source, *self.other_sources

    @property
    def sinks(self) -> tuple[str, ...]:
        """All sinks. An output in any one of them is enough, unless there are `required_sinks`."""
        return (self.sink, *self.other_sinks) if self.sink else ()

    @property
    def alternative_sinks(self) -> tuple[str, ...]:
        """Mutually exclusive sinks: an output in any one of them is enough."""
        return self.sinks if self.other_sinks and not self.parallel_sinks else self.other_sinks

    @property
    def retry_topics(self) -> tuple[str, ...]:
        """The topics that are both source and sink. Their records still need an output."""
        return tuple(name for name in self.sources if name in self.sinks)

    @property
    def origins(self) -> tuple[str, ...]:
        """The sources that are not retry topics."""
        return tuple(name for name in self.sources if name not in self.sinks)

    @property
    def destinations(self) -> tuple[str, ...]:
        """The sinks that are not retry topics."""
        return tuple(name for name in self.sinks if name not in self.sources)

    @property
    def keys_of_sink(self) -> tuple[str, ...]:
        """The key names that apply to the sink."""
        return self.sink_key or self.key


def promise(
    source: str | Sequence[str],
    sink: str | Sequence[str] | None,
    key: str | Sequence[str] | None = None,
    *,
    sink_key: str | Sequence[str] | None = None,
    once: bool = False,
    ordered: bool = True,
    group: str | None = None,
    offsets: bool = True,
    listed_in_order: bool = False,
    each_sink: bool = False,
    duplicate_inputs: bool = False,
) -> Promise:
    """Validate a user's arguments, and return the promise.

    Raises:
        InvalidRequest: The arguments are invalid.
    """
    sources, sinks = tuple(dict.fromkeys(_names(source))), tuple(dict.fromkeys(_names(sink)))
    if not sources or not all((*sources, *sinks)):
        raise InvalidRequest("a promise needs the names of a source and a sink")
    for side in (sources, sinks):
        if side and set(side) <= set(sources) & set(sinks):
            raise InvalidRequest(f"{side[0]} is both source and sink: name two different topics")
    keys = _names(key) or (RECORD_KEY,)
    names = _names(sink_key)
    if names and len(names) != len(keys):
        raise InvalidRequest(
            f"key has {len(keys)} names, but sink_key has {len(names)}: give both the same number "
            "of names"
        )
    destinations = tuple(name for name in sinks if name not in sources)
    return Promise(
        source=sources[0],
        sink=sinks[0] if sinks else "",
        key=keys,
        sink_key=names,
        once=once,
        ordered=ordered,
        group=group or "",
        offsets=offsets,
        other_sources=sources[1:],
        other_sinks=sinks[1:],
        listed_in_order=listed_in_order,
        required_sinks=destinations if each_sink and len(destinations) > 1 else (),
        duplicate_inputs=duplicate_inputs,
    )


def promise_of_json(fields: dict[str, Json]) -> Promise:
    """Decode a promise from a history.

    Raises:
        InvalidRequest: It is invalid.
    """
    try:
        return msgspec.convert(fields, Promise)
    except msgspec.ValidationError as error:
        raise InvalidRequest(
            f"invalid promise: {error}. Check the history with the version that saved it."
        ) from error


def _names(names: str | Sequence[str] | None) -> tuple[str, ...]:
    if names is None:
        return ()
    return (names,) if isinstance(names, str) else tuple(names)
