"""Maps the scalar formats of Kafka's serializers to parts."""

import pyarrow as pa

from tidings.data.columns import types
from tidings.data.columns.arrays import arrow_type
from tidings.data.columns.registered.casts import UNSCALED
from tidings.data.columns.registered.parts import Batch, Leaf, Root
from tidings.data.columns.registered.wire import Node, Op
from tidings.data.schemas.serdes import SIZES

_TYPES = {
    **dict.fromkeys(("short", "int", "long"), types.LONG),
    "float": types.FLOAT,
    "double": types.DOUBLE,
}


def root_of(name: str) -> Root | None:
    """Map a format, or return None if its records must be decoded one at a time."""
    if name not in _TYPES:
        return None
    kind = arrow_type(_TYPES[name])

    def read(batch: Batch, node: Node, _path: str) -> pa.Array:
        bits = pa.int32() if kind == pa.float32() else pa.int64()
        return batch.values[node].fixed(UNSCALED).cast(bits).view(kind)

    # Like these numbers, the digits of a decimal are big-endian.
    return Root(Leaf(_TYPES[name], Node(Op.DECIMAL, size=SIZES[name]), read), lambda _: (0, 0))
