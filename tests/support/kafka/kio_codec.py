"""kio's readers and writers, on kio's own classes instead of the broker's copies."""

import dataclasses
import operator
import types
import typing
from functools import cache, reduce
from importlib import import_module

from kio import serial

_CONSTANTS = ("__type__", "__version__", "__flexible__", "__api_key__")


def entity_reader(entity):
    """Return kio's reader for a class from `tidings.protocol.wire.schema`."""
    return serial.entity_reader(kio_class(entity))


def entity_writer(entity):
    """Return kio's writer for a class from `tidings.protocol.wire.schema`."""
    return serial.entity_writer(kio_class(entity))


@cache
def kio_class(entity):
    """Return kio's class for an entity, or an ordinary dataclass if kio lacks its version."""
    if entity.__module__.startswith("kio."):
        return getattr(import_module(entity.__module__), entity.__name__)
    fields = [
        (
            field.name,
            _kio_type(field.type),
            dataclasses.field(default=field.default, metadata=field.metadata),
        )
        for field in dataclasses.fields(entity)
    ]
    constants = {name: getattr(entity, name) for name in _CONSTANTS if hasattr(entity, name)}
    return dataclasses.make_dataclass(
        entity.__name__, fields, namespace=constants, frozen=True, kw_only=True
    )


def _kio_type(annotation):
    if isinstance(annotation, types.UnionType):
        return reduce(operator.or_, map(_kio_type, typing.get_args(annotation)))
    if typing.get_origin(annotation) is tuple:
        return tuple[_kio_type(typing.get_args(annotation)[0]), ...]
    return kio_class(annotation) if dataclasses.is_dataclass(annotation) else annotation
