"""The format level that an operation requires (`tidings.core.levels`).

Older nodes cannot decode some operations, and ignore unknown fields of others. So no operation may
be published before the journal has its level.
"""

import functools

import msgspec

from tidings.core.entry import CommitOffsets, Operation
from tidings.core.levels import EXACT_LEVEL, FIRST_LEVEL, Since
from tidings.core.limits import has_negative_offsets


def needed_level(operation: Operation) -> int:
    """Return the lowest format level at which an operation may be published."""
    needed = max(operation.level, _needed_by_fields(operation))
    if isinstance(operation, CommitOffsets) and has_negative_offsets(operation):
        # Older nodes refuse it.
        needed = max(needed, EXACT_LEVEL)
    transaction = getattr(operation, "transaction", None)
    return needed if transaction is None else max(needed, _needed_by_fields(transaction))


def _needed_by_fields(part: msgspec.Struct) -> int:
    levels = [
        level
        for name, level, default in _later_fields(type(part))
        if getattr(part, name) != default
    ]
    return max(levels, default=FIRST_LEVEL)


@functools.cache
def _later_fields(kind: type[msgspec.Struct]) -> list[tuple[str, int, object]]:
    """Return the name, level and default value of each field marked with `Since`."""
    return [
        (field.name, mark.level, _default(field))
        for field in msgspec.structs.fields(kind)
        for mark in getattr(field.type, "__metadata__", ())
        if isinstance(mark, Since)
    ]


def _default(field: msgspec.structs.FieldInfo) -> object:
    is_made = field.default_factory is not msgspec.NODEFAULT
    return field.default_factory() if is_made else field.default
