"""The order-store cell with the broker configs that clients have changed at run time."""

from collections.abc import Mapping

import msgspec

from tidings.errors import Corrupt
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF

CONFIGS_CELL = "configs"


ERASURE_LAG = "erasure.max.lag.ms"
ERASURE_LAG_MS = 7 * 24 * 60 * 60 * 1000
"""A broker config that the library follows too, and its default."""

ALL_BROKERS = ""
"""The scope of the cluster's defaults. Any other scope is a node id."""


class ScopedValue(msgspec.Struct, frozen=True, array_like=True):
    """A value that a client has set for one broker or for all."""

    scope: str
    name: str
    value: str


class StoredConfigs(msgspec.Struct, frozen=True, array_like=True):
    """The contents of the cell. Fields may be added at the end, with defaults."""

    effective: dict[str, str] = {}
    """The values that apply on all brokers, by config name."""
    scoped: tuple[ScopedValue, ...] = ()
    """The values from which `effective` was derived, oldest first."""

    def of(self, scope: str) -> dict[str, str]:
        """Return the values that are set in one scope."""
        return {entry.name: entry.value for entry in self.scoped if entry.scope == scope}


_decoder = msgspec.msgpack.Decoder(StoredConfigs)


def encode_configs(configs: StoredConfigs) -> bytes:
    """Return the contents of the cell."""
    return msgspec.msgpack.encode(configs)


def decode_configs(cell: bytes | None) -> StoredConfigs:
    """Return the configs in the cell.

    Raises:
        Corrupt: The contents are invalid.
    """
    if cell is None:
        return StoredConfigs()
    try:
        stored = _decoder.decode(cell)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"the cell {CONFIGS_CELL} does not contain valid configs: {error}") from error
    # A version that knows no scopes writes only the effective values.
    defaults = tuple(ScopedValue(ALL_BROKERS, *pair) for pair in stored.effective.items())
    return StoredConfigs(stored.effective, stored.scoped or defaults)


def topic_defaults_of(configs: Mapping[str, str]) -> dict[str, str]:
    """Return the topic defaults among broker configs, by topic config name."""
    return {
        TOPIC_CONFIG_OF[name]: value for name, value in configs.items() if name in TOPIC_CONFIG_OF
    }
