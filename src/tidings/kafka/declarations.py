"""How a field of `BrokerSettings` is declared.

The option of `tidings serve`, the broker config and the reference pages are all derived from the
declaration, as they are from a `ConfigDef` in Kafka.
"""

import dataclasses
from collections.abc import Callable
from enum import Enum
from typing import Any, NamedTuple, TypedDict, Unpack

INT_MAX = 2**31 - 1
LONG_MAX = 2**63 - 1
ANY_INT = (-INT_MAX - 1, INT_MAX)
ANY_LONG = (-LONG_MAX - 1, LONG_MAX)

_DECLARATION = "declaration"
_IS_FAST = "is_fast"

Limits = tuple[int, int | None]
"""The lowest and the highest value of a number."""


class Unit(Enum):
    """The unit of a numeric setting, which lets users write `7d` or `64MiB`."""

    NONE = "none"
    BYTES = "bytes"
    MILLISECONDS = "milliseconds"
    MINUTES = "minutes"
    SECONDS = "seconds"
    """The field is in seconds. Its broker config, and the limits of that, are in milliseconds."""


class Details(TypedDict, total=False):
    """The optional parts of a declaration. `Declaration` describes them."""

    option: str
    config: str
    topic_config: str
    is_changeable: bool
    limits: Limits
    choices: tuple[str, ...]
    read: Callable[[str], object]
    metavar: str
    shown_default: str
    fallback: str
    client_minimum: int
    bounds: str


class Declaration(NamedTuple):
    """A setting that users can change."""

    default: object
    meaning: str
    """The description in `--help` and in the reference; empty with `topic_config` or `bounds`."""
    field: str = ""
    """The name of the field, which `declarations_of` adds."""
    option: str = ""
    """The option of `tidings serve`, if it is not named after the field."""
    config: str = ""
    """The name of the broker config, if there is one."""
    topic_config: str = ""
    """The topic config whose default this is. It provides the broker config and the meaning."""
    is_changeable: bool = False
    """Whether clients can change the broker config at run time."""
    limits: Limits = (1, INT_MAX)
    """A broker config has the type LONG if the upper limit exceeds that of an INT."""
    choices: tuple[str, ...] = ()
    read: Callable[[str], object] | None = None
    """Parses the option's text, or raises InvalidRequest. For a broker config, it only checks."""
    metavar: str = "text"
    """What `--help` calls the text that `read` parses."""
    shown_default: str = ""
    """How `--help` shows the default. `{}` stands for the default in words, such as "7 days"."""
    fallback: str = ""
    """The broker config whose value applies while this setting is None."""
    client_minimum: int | None = None
    """For the default of a group config: the lowest value that clients may set for a group."""
    bounds: str = ""
    """The group config for which this is the highest value that clients may set."""

    @property
    def unit(self) -> Unit:
        """The unit that the name of the field states."""
        if "bytes" in self.field:
            return Unit.BYTES
        units = {"ms": Unit.MILLISECONDS, "minutes": Unit.MINUTES, "s": Unit.SECONDS}
        return units.get(self.field.rpartition("_")[2], Unit.NONE)


def setting[T](
    default: T, meaning: str = "", *, fast: bool = False, **details: Unpack[Details]
) -> T:
    """Declare a field that users can set.

    Args:
        default: The field's default.
        meaning: See `Declaration`, also for the `details`.
        fast: Whether the fast paths give the right results with any value. Otherwise they are
            closed while the field differs from its default.
        details: The optional parts.
    """
    metadata = {_DECLARATION: Declaration(default, meaning, **details), _IS_FAST: fast}
    return dataclasses.field(default=default, metadata=metadata)


def assembled[T](default: T, *, fast: bool = False, compare: bool = True) -> T:
    """Declare a field without an option of its own. `fast` is as for `setting`."""
    return dataclasses.field(default=default, compare=compare, metadata={_IS_FAST: fast})


def declarations_of(settings_class: Any) -> dict[str, Declaration]:  # noqa: ANN401 -- a dataclass
    """Return the declarations of a dataclass by field, in the order of its fields."""
    return {
        field.name: field.metadata[_DECLARATION]._replace(field=field.name)
        for field in dataclasses.fields(settings_class)
        if _DECLARATION in field.metadata
    }


def fast_fields(settings_class: Any) -> frozenset[str]:  # noqa: ANN401 -- a dataclass
    """Return the fields of a dataclass that are declared with `fast=True`."""
    fields = dataclasses.fields(settings_class)
    return frozenset(field.name for field in fields if field.metadata.get(_IS_FAST))
