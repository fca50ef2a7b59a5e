"""What an application promises: each record of a source has its output in a sink."""

from collections.abc import Sequence

import msgspec

from tidings.errors import InvalidRequest
from tidings.types import Json

RECORD_KEY = ""
"""In the place of a key: the record's own."""


class Promise(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """That an application writes an output for every input."""

    source: str
    """The topic that it reads."""
    sink: str
    """The topic that it writes."""
    key: tuple[str, ...] = (RECORD_KEY,)
    """What an input and its output have in common: fields of JSON values, `header:NAME`, or
    `RECORD_KEY`. Several count together."""
    sink_key: tuple[str, ...] = ()
    """The same for the sink, if it has other names there."""
    once: bool = False
    """Whether there is exactly one output of each input, and not at least one."""
    ordered: bool = True
    """Whether outputs of the same key come in the order of their inputs."""
    group: str = ""
    """The consumer group of the application. Empty: the only one that commits offsets."""
    offsets: bool = True
    """Whether offsets of the source are committed after the output, and only then."""

    @property
    def keys_of_sink(self) -> tuple[str, ...]:
        """What identifies an output."""
        return self.sink_key or self.key


def promise(
    source: str,
    sink: str,
    key: str | Sequence[str] | None = None,
    *,
    sink_key: str | Sequence[str] | None = None,
    once: bool = False,
    ordered: bool = True,
    group: str | None = None,
    offsets: bool = True,
) -> Promise:
    """Return a promise from what a person says.

    Raises:
        InvalidRequest: It cannot be judged.
    """
    if not source or not sink:
        raise InvalidRequest("a promise needs the names of a source and a sink")
    if source == sink:
        raise InvalidRequest(f"{source} is both source and sink: outputs would be inputs again")
    keys = _names(key) or (RECORD_KEY,)
    names = _names(sink_key)
    if names and len(names) != len(keys):
        raise InvalidRequest(f"key has {len(keys)} names and sink_key {len(names)}")
    return Promise(
        source=source,
        sink=sink,
        key=keys,
        sink_key=names,
        once=once,
        ordered=ordered,
        group=group or "",
        offsets=offsets,
    )


def promise_of_json(told: dict[str, Json]) -> Promise:
    """Return a promise from a history.

    Raises:
        InvalidRequest: It is none.
    """
    try:
        return msgspec.convert(told, Promise)
    except msgspec.ValidationError as error:
        raise InvalidRequest(f"not a promise: {error}") from error


def _names(told: str | Sequence[str] | None) -> tuple[str, ...]:
    if told is None:
        return ()
    return (told,) if isinstance(told, str) else tuple(told)
