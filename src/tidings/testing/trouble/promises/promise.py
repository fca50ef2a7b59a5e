"""The promise of an application: each record of a source topic has an output in a sink topic."""

from collections.abc import Sequence

import msgspec

from tidings.errors import InvalidRequest
from tidings.types import Json

RECORD_KEY = ""
"""The key name that stands for the Kafka record key."""


class Promise(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An application's promise to write an output for every input."""

    source: str
    """The input topic."""
    sink: str
    """The output topic."""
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

    @property
    def keys_of_sink(self) -> tuple[str, ...]:
        """The key names that apply to the sink."""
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
    """Validate a user's arguments, and return the promise.

    Raises:
        InvalidRequest: The arguments are invalid.
    """
    if not source or not sink:
        raise InvalidRequest("a promise needs the names of a source and a sink")
    if source == sink:
        raise InvalidRequest(f"{source} is both source and sink: name two different topics")
    keys = _names(key) or (RECORD_KEY,)
    names = _names(sink_key)
    if names and len(names) != len(keys):
        raise InvalidRequest(f"key has {len(keys)} names, but sink_key has {len(names)}")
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


def promise_of_json(fields: dict[str, Json]) -> Promise:
    """Decode a promise from a history.

    Raises:
        InvalidRequest: It is invalid.
    """
    try:
        return msgspec.convert(fields, Promise)
    except msgspec.ValidationError as error:
        raise InvalidRequest(f"invalid promise: {error}") from error


def _names(names: str | Sequence[str] | None) -> tuple[str, ...]:
    if names is None:
        return ()
    return (names,) if isinstance(names, str) else tuple(names)
