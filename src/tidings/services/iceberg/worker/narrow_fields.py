"""Chooses wider types for the numeric fields of a table, and counts how often each has widened."""

from collections.abc import Container, Iterable, Mapping

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from tidings.data.columns import types
from tidings.data.columns.numbers import Numbers, add_needs, needs_of, scalar_fields, wider
from tidings.data.columns.types import DOUBLE, LONG, Scalar, Type
from tidings.data.schemas.lookup import PARTS
from tidings.inputs.type_hints import PRECISION_MAX
from tidings.services.iceberg.worker.metadata import Metadata

WIDENINGS_MAX = 2
"""How often a field may widen without the operator. Each time, the table is rewritten."""

WIDENINGS = "tidings.widenings"
"""The table property with the number of times that each field has widened."""


def scalars_of(columns: Mapping[str, Type]) -> dict[str, Scalar]:
    """Return the scalar fields of the keys and values, by path."""
    return {
        path: scalar for part in PARTS for path, scalar in scalar_fields(columns.get(part), part)
    }


def wider_types(
    columns: Mapping[str, Type],
    needs: Mapping[str, Numbers],
    stored: Mapping[str, Numbers],
    metadata: Metadata,
    hints: str,
) -> dict[str, Scalar]:
    """Return the new type of each field in `needs` that can and may widen.

    `stored` has the `extremes` of the values that did fit.
    """
    current, counts = scalars_of(columns), _counts(metadata)
    hinted = scalars_of({part: types.hinted_type(types.hints_for(part, hints)) for part in PARTS})
    chosen = {}
    for path, numbers in needs.items():
        type_, left = current.get(path), WIDENINGS_MAX - counts.get(path, 0)
        if type_ is None or left <= 0:
            continue
        # A field that began as a double may get more digits later than a decimal has room for.
        was_long = type_ == DOUBLE and path in counts
        if not (type_ == LONG or was_long or type_.name == types.DECIMAL):
            continue
        wide = wider(type_, numbers | stored.get(path, Numbers()), is_last=left == 1)
        if wide is not None and hinted.get(path, wide) == wide:
            chosen[path] = wide
    return chosen


def add_extremes(
    extremes: dict[str, Numbers], rows: pa.RecordBatch, doubles: Container[str]
) -> None:
    """Add what the integers and decimals of some rows need, and the fields `doubles`."""
    waiting = [(part, rows[part]) for part in PARTS if part in rows.schema.names]
    while waiting:
        path, array = waiting.pop()
        if pa.types.is_struct(array.type):
            waiting += zip((f"{path}.{n}" for n in array.type.names), array.flatten(), strict=True)
        elif pa.types.is_map(array.type):
            start, stop = array.offsets[0].as_py(), array.offsets[-1].as_py()
            waiting.append((f"{path}[]", array.items[start:stop]))
        elif pa.types.is_list(array.type):
            waiting.append((f"{path}[]", array.flatten()))
        elif pa.types.is_int64(array.type) or pa.types.is_decimal(array.type):
            for number in filter(None, pc.min_max(array).as_py().values()):
                add_needs(extremes, path, number)
        elif pa.types.is_float64(array.type) and path in doubles:
            for needs in {*map(needs_of, pc.unique(array.drop_null()).to_pylist())}:
                exact = needs if needs != Numbers() else Numbers(scale=PRECISION_MAX)
                extremes[path] = extremes.get(path, Numbers()) | exact


def count_widenings(metadata: Metadata, widened: Iterable[str], given_up: Iterable[str]) -> None:
    """Record that some fields have widened, and that others must hold no further commit."""
    counts = _counts(metadata)
    counts |= {path: counts.get(path, 0) + 1 for path in widened}
    counts |= dict.fromkeys(given_up, WIDENINGS_MAX)
    if counts:
        metadata.properties[WIDENINGS] = msgspec.json.encode(counts, order="sorted").decode()


def _counts(metadata: Metadata) -> dict[str, int]:
    return msgspec.json.decode(metadata.properties.get(WIDENINGS, "{}"), type=dict[str, int])
