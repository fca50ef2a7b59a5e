"""Builds a column from many payloads of one schema, without a Python object for each value.

The parts of the schema are bound to the fields of the column's type. A part for which no cast
exists is decoded and fitted one distinct value at a time, which costs only its field.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import accumulate
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from tidings.compiled import IS_COMPILED
from tidings.data.columns import types
from tidings.data.columns.arrays import arrow_type
from tidings.data.columns.coercion import Fitter
from tidings.data.columns.conversions import NUMBER
from tidings.data.columns.registered import wire
from tidings.data.columns.registered.casts import cast_for, is_integer_in
from tidings.data.columns.registered.parts import (
    Batch,
    Constant,
    Fallback,
    Items,
    Leaf,
    Part,
    Record,
    Slot,
    Union,
)
from tidings.data.columns.registered.wire import Node, Op
from tidings.data.columns.types import List, Map, Scalar, Struct, Type
from tidings.data.schemas.parsed_schema import Losses
from tidings.data.schemas.record_types import TYPE
from tidings.data.schemas.renames import Renames
from tidings.inputs.type_hints import ItemStep, Path

_NO_RENAMES = Renames(keeps_former=False)


class Bulk(NamedTuple):
    """The records that were converted in bulk."""

    rows: pa.Int32Array
    """Their indexes, in ascending order."""
    array: pa.Array
    misfits: dict[str, pa.BooleanArray]
    """For each field, a mask of the items of `array` in which it differs from the record."""
    observed: Sequence[tuple[Path, Sequence[object], Sequence[int]]]
    """See `Batch`."""


class _Place(NamedTuple):
    """A field of the column, or the items of one."""

    type: Type
    path: str
    steps: Path = ()
    renames: Renames = _NO_RENAMES
    labels: Mapping[str, object] = {}
    """Fields that a record at this place gets besides its own."""

    def inside(self, step: str | ItemStep, type_: Type, source: str | None = None) -> _Place:
        """`source` is the name of the field in the schema, if that is not `step`."""
        path = f"{self.path}.{step}" if isinstance(step, str) else f"{self.path}[]"
        renames = self.renames.inner.get(source or step, _NO_RENAMES)
        return _Place(type_, path, (*self.steps, step), renames)


class _Bound(NamedTuple):
    """How to read a part, and to build the array for its place."""

    node: Node
    build: Callable[[Batch], pa.Array]
    """If the node is `NOTHING`, the array has one value, however often that occurs."""


Reader = Callable[[pa.BinaryArray, int], Bulk]
"""Converts records whose values begin after some bytes. It omits invalid and unusual ones."""


def reader(
    part: Part, fitter: Fitter, *, renames: Renames, labels: Mapping[str, object]
) -> Reader | None:
    """Return a reader that converts to the type of `fitter`, or None if that is impossible."""
    place = _Place(fitter.type, fitter.path, (), renames, labels)
    bound = _Binder(fitter).bind(part, place) if IS_COMPILED else None
    if bound is None or bound.node.op is Op.NOTHING:
        return None
    return partial(_read, bound, wire.Plan(bound.node))


def _read(bound: _Bound, plan: wire.Plan, records: pa.BinaryArray, start: int) -> Bulk:
    batch = Batch(plan.split(records, start))
    rows, array = batch.values[bound.node].rows, bound.build(batch)
    if batch.rejected:
        is_kept = pc.invert(pc.is_in(rows, pa.concat_arrays(batch.rejected)))
        rows, array = rows.filter(is_kept), array.filter(is_kept)
    masks = {path: pc.is_in(rows, pa.concat_arrays(found)) for path, found in batch.misfits.items()}
    misfits = {path: mask for path, mask in masks.items() if mask.true_count}
    return Bulk(rows, array, misfits, batch.observed)


class _Binder:
    """Binds parts to places. The methods return None if a part does not suit its place."""

    def __init__(self, fitter: Fitter) -> None:
        self._fitter = fitter

    def bind(self, part: Part, place: _Place) -> _Bound | None:
        match part, place.type:
            case Constant(value), _:
                return self._constant(value, place)
            case Union(), _:
                return self._union(part, place)
            case Record(), Struct(fields):
                return self._record(part, place, fields)
            case _ if place.labels:
                return None
            case Record(scalar=scalar), Scalar() as target if scalar is not None:
                hint = self._fitter.hint_at(place.path, target)
                is_time = hint is not None and hint.type == types.TIME.name
                leaf = hint and scalar(types.TIME if is_time else target)
                return self._leaf(leaf, place, target) if leaf else None
            case Items(key=None), List(item):
                return self._items(part, place, place.inside(ItemStep.LIST, item))
            case Items(key=key), Map(item) if key is not None:
                return self._items(part, place, place.inside(ItemStep.MAP, item))
            case Leaf(), Scalar() as target:
                return self._leaf(part, place, target)
            case _:
                return None

    def _slot(self, slot: Slot, place: _Place) -> _Bound | None:
        bound = None if slot.needs_fallback else self.bind(slot.part, place)
        if bound is None and slot.fallback is not None and not place.labels:
            return self._fallback(slot.fallback, place)
        return bound

    def _constant(self, value: object, place: _Place) -> _Bound | None:
        if value is None:
            return _Bound(Node(Op.NOTHING), lambda _: pa.nulls(1, arrow_type(place.type)))
        fitted, misfits = self._fitter.fit_at(place.path, place.type)(value)
        if misfits:
            return None
        return _Bound(Node(Op.NOTHING), lambda _: pa.array([fitted], arrow_type(place.type)))

    def _leaf(self, leaf: Leaf, place: _Place, target: Scalar) -> _Bound | None:
        source = NUMBER if leaf.type == types.LONG else leaf.type.name.removesuffix("tz")
        hint = self._fitter.hint_at(place.path, target)
        if hint is not None and hint.type != types.DECIMAL:
            if leaf.type == types.LONG and hint.unit:
                leaf = leaf._replace(type=Scalar(hint.type), unit=hint.unit)
            if leaf.type.name != hint.type:
                return None
        cast = cast_for(leaf, target)
        if cast is None:
            return None

        def build(batch: Batch) -> pa.Array:
            values = leaf.read(batch, leaf.node, place.path)
            if len(values) and target != types.FLOAT:
                self._fitter.note(place.path, target, source)
            if leaf.shadowed is not None:
                is_shadowed = is_integer_in(values, leaf.shadowed)
                batch.note_misfits(leaf.node, is_shadowed, self._fitter.path)
            return cast(batch, leaf.node, values, place.path)

        return _Bound(leaf.node, build)

    def _record(self, record: Record, place: _Place, fields: Mapping[str, Type]) -> _Bound | None:
        columns: dict[str, _Bound] = {}
        for name, label in place.labels.items():
            bound = self._constant(label, place.inside(name, fields.get(name)))
            if bound is None:
                return None
            columns[name] = bound
        names: dict[str, list[str]] = {slot.name: [] for slot in record.fields}
        for name, source in place.renames.fields({n: n for n in names}, lambda _, n: n).items():
            names[source].append(name)
        children = []
        for slot in record.fields:
            places = [place.inside(name, fields.get(name), slot.name) for name in names[slot.name]]
            bounds = self._copies(slot, places)
            if not bounds:
                return None
            children.append(bounds[0].node)
            columns |= zip(names[slot.name], bounds, strict=True)
        node, kind = record.node.having(children), [*arrow_type(place.type)]

        def build(batch: Batch) -> pa.Array:
            length = batch.values[node].length
            if batch.values[node].data:
                batch.misfits.setdefault(place.path, []).append(batch.values[node].skipped)
            # The fields that the column lacks are built too, because their values are misfits.
            arrays = {name: _repeated(bound, batch, length) for name, bound in columns.items()}
            return pa.StructArray.from_arrays(
                [arrays[f.name] if f.name in arrays else pa.nulls(length, f.type) for f in kind],
                fields=kind,
            )

        return _Bound(node, build)

    def _copies(self, slot: Slot, places: Sequence[_Place]) -> list[_Bound]:
        """Bind a field to all its places with one node. A renamed field may have two."""
        is_alike = len(places) == 1 or all(
            place.type == places[0].type and not self._fitter.has_hints_in(place.path)
            for place in places
        )
        can_bind = places and is_alike and not slot.needs_fallback
        if can_bind and (bound := self.bind(slot.part, places[-1])):
            return [bound] * len(places)
        return [self._fallback(slot.fallback, place) for place in places if slot.fallback]

    def _union(self, union: Union, place: _Place) -> _Bound | None:
        members = []
        for slot in union.members:
            labels = {**place.labels, TYPE: slot.name} if union.has_type else place.labels
            is_record = isinstance(slot.part, Record)
            bound = self._slot(slot, place._replace(labels=labels) if is_record else place)
            if bound is None:
                return None
            members.append(bound)
        node = union.node.having([member.node for member in members])
        if node.op is Op.OPTIONAL:
            return _Bound(node, _unless_empty(node, place, members[1].build))
        irregular = [
            index
            for index, slot in enumerate(union.members)
            if isinstance(slot.part, Constant) and not slot.part.is_regular
        ]

        def build(batch: Batch) -> pa.Array:
            stored = batch.values[node]
            counts = [batch.values[member.node].length for member in members]
            if stored.length in counts:
                return _repeated(members[counts.index(stored.length)], batch, stored.length)
            selected = stored.fixed(pa.int32())
            for index in irregular:
                batch.reject(node, pc.equal(selected, pa.scalar(index, pa.int32())))
            arrays = [member.build(batch) for member in members]
            starts = pa.array(accumulate(map(len, arrays), initial=0), pa.int32())
            return pa.concat_arrays(arrays).take(pc.add(starts.take(selected), stored.indexes))

        return _Bound(node, _unless_empty(node, place, build))

    def _items(self, items: Items, place: _Place, item_place: _Place) -> _Bound | None:
        item = self.bind(items.item, item_place)
        key = None if items.key is None else self.bind(items.key, _Place(types.TEXT, ""))
        if item is None:
            return None
        child = items.entry.having([key.node, item.node]) if key and items.entry else item.node
        node, kind = items.node.having([child]), arrow_type(place.type)

        def build(batch: Batch) -> pa.Array:
            offsets = batch.values[node].indexes
            values = _repeated(item, batch, batch.values[child].length)
            if key is None:
                return pa.ListArray.from_arrays(offsets, values, kind)
            keys = key.build(batch)
            batch.reject(child, _are_repeated(offsets, keys))
            return pa.MapArray.from_arrays(offsets, keys, values, kind)

        return _Bound(node, _unless_empty(node, place, build))

    def _fallback(self, fallback: Fallback, place: _Place) -> _Bound:
        node = fallback.node

        def build(batch: Batch) -> pa.Array:
            encoded = batch.values[node].sized(pa.binary()).dictionary_encode()
            fit = self._fitter.fit_at(place.path, place.type)
            values, cells = [], []
            # For each field the distinct values that do not fit it, and for "" the invalid ones.
            problems: dict[str, list[int]] = {}
            for index, data in enumerate(encoded.dictionary.to_pylist()):
                losses: Losses = {}
                try:
                    value = fallback.decode(data, losses)
                except Exception:  # noqa: BLE001 -- see `Fallback.decode`
                    value = None
                    problems.setdefault("", []).append(index)
                value = place.renames.value(value) if place.renames else value
                cell, paths = fit(value)
                for path in [*paths, self._fitter.path] if losses else paths:
                    problems.setdefault(path, []).append(index)
                values.append(value)
                cells.append(cell)
            for path, indexes in problems.items():
                mask = pc.is_in(encoded.indices, pa.array(indexes, pa.int32()))
                if path:
                    batch.note_misfits(node, mask, path)
                else:
                    batch.reject(node, mask)
            # Both list the distinct values in the order of their first occurrence.
            counts = encoded.indices.value_counts().field("counts").to_pylist()
            batch.observed.append((place.steps, values, counts))
            return pa.array(cells, arrow_type(place.type)).take(encoded.indices)

        return _Bound(node, build)


def _repeated(bound: _Bound, batch: Batch, length: int) -> pa.Array:
    """Build an array of a given length, also for a constant or an optional field."""
    array = bound.build(batch)
    if bound.node.op is Op.OPTIONAL and len(array) < length:
        return _scattered(array, batch.values[bound.node].fixed(pa.int32()), length)
    if bound.node.op is not Op.NOTHING:
        return array
    return pa.nulls(length, array.type) if array.null_count else pa.repeat(array[0], length)


def _scattered(values: pa.Array, positions: pa.Int32Array, length: int) -> pa.Array:
    """Return an array that has values at some positions, and null at the others."""
    if not len(values):
        return pa.nulls(length, values.type)
    return values.take(pc.inverse_permutation(positions, max_index=length - 1))


def _unless_empty(
    node: Node, place: _Place, build: Callable[[Batch], pa.Array]
) -> Callable[[Batch], pa.Array]:
    """Skip the work for a part without values. Most parts of a large schema have none."""
    return lambda batch: (
        build(batch) if batch.values[node].length else pa.array([], arrow_type(place.type))
    )


def _are_repeated(offsets: pa.Int32Array, keys: pa.StringArray) -> pa.BooleanArray:
    """Return a mask of the keys that occur more than once in their map."""
    maps = pc.list_parent_indices(pa.ListArray.from_arrays(offsets, keys))
    numbers = keys.dictionary_encode().indices.cast(pa.int64())
    pairs = pc.add(pc.multiply(maps, pa.scalar(len(keys), pa.int64())), numbers)
    counts = pairs.value_counts()
    is_repeated = pc.greater(counts.field("counts"), pa.scalar(1, pa.int64()))
    return pc.is_in(pairs, counts.field("values").filter(is_repeated))
