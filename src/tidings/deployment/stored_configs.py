"""The order-store cell with the broker configs that clients have changed at run time."""

from collections.abc import Mapping

import msgspec

from tidings.errors import Corrupt
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF

CONFIGS_CELL = "configs"


class _Document(msgspec.Struct, frozen=True, array_like=True):
    """The contents of the cell. Fields may be added at the end, with defaults."""

    configs: dict[str, str]


_decoder = msgspec.msgpack.Decoder(_Document)


def encode_configs(configs: dict[str, str]) -> bytes:
    """Return the contents of the cell."""
    return msgspec.msgpack.encode(_Document(configs))


def decode_configs(cell: bytes | None) -> dict[str, str]:
    """Return the configs in the cell, by broker config name.

    Raises:
        Corrupt: The contents are invalid.
    """
    if cell is None:
        return {}
    try:
        return _decoder.decode(cell).configs
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"the cell {CONFIGS_CELL} does not contain valid configs: {error}") from error


def topic_defaults_of(configs: Mapping[str, str]) -> dict[str, str]:
    """Return the topic defaults among broker configs, by topic config name."""
    return {
        TOPIC_CONFIG_OF[name]: value for name, value in configs.items() if name in TOPIC_CONFIG_OF
    }
