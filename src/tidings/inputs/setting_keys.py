"""The keys and values of broker settings, as all their sources provide them."""

import re
from typing import NamedTuple

LISTENER_PREFIX = "listener_name_"
"""The key prefix of per-listener settings; see `tidings.cli.settings.listener_overrides`."""


class ResolvedValue(NamedTuple):
    """The value of a setting as the user wrote it."""

    place: str
    """The source of the value, for error messages."""
    value: object


def key_of(name: str) -> str:
    """Normalize a dotted Kafka name or a dashed option name to a setting key."""
    return re.sub("[-.]", "_", name).lower()
