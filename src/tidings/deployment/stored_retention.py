"""The order-store cell with the defaults that can delete something, and the rules that change it.

Any broker deletes the expired records of all partitions. If each followed only its own options, one
forgotten option would delete the history of a cluster, or of a restored backup. So the values are
stored with the data, beside the options of each broker.

A broker that omits an option stands for the stored value. So that value begins to delete more only
when every broker says so explicitly.

The cell also marks a backup, in which nothing is deleted whatever the options say.
"""

import logging
from collections.abc import Mapping, Sequence

import msgspec

from tidings.engine.calls.base import ban_of
from tidings.engine.log import Log
from tidings.errors import Corrupt
from tidings.inputs.deleting_configs import KEEPING_ALL, MAX_LAG, MIN_LAG, TIME, most_retaining
from tidings.inputs.topic_configs import TOPIC_CONFIGS

logger = logging.getLogger(__name__)

RETENTION_CELL = "retention"

OFFSETS = "offsets.retention.minutes"

TOPIC_DEFAULTS = {
    name: value for name, value in KEEPING_ALL.items() if TOPIC_CONFIGS[name].broker_name
}
"""The topic configs whose defaults are stored, each with the value that deletes the least."""

BUILT_IN = {name: TOPIC_CONFIGS[name].default for name in TOPIC_DEFAULTS} | {OFFSETS: "10080"}
"""Kafka's defaults."""

KEEP_ALL = TOPIC_DEFAULTS | {OFFSETS: str(2**31 - 1)}
"""The values that together delete nothing."""

NO_COMPACTION = {name: KEEP_ALL[name] for name in (MIN_LAG, MAX_LAG)}
"""The topic configs that have the effect of Kafka's `log.cleaner.enable=false`."""

FOR_EXISTING_DATA = BUILT_IN | {name: KEEP_ALL[name] for name in (TIME, OFFSETS)}
"""The values for data that has none, because the library or an early version wrote it.

Nobody has agreed to a default retention for that data. The topics' own configs still apply.
"""

BACKUP_NOTICE = (
    "this data is a backup, so nothing is deleted from it, not even by retention or compaction. "
    "You can read and query it. To put it into service, restore it with `tidings copy "
    "--keep-source --from BACKUP --to NEW`, and use the new copy"
)


class BrokerOptions(msgspec.Struct, frozen=True, array_like=True):
    """The retention options with which a broker was started. A single broker has no identity."""

    explicit: dict[str, str]
    node_id: int = 0
    incarnation: str = ""
    address: tuple[str, int] = ("", 0)


class StoredRetention(msgspec.Struct, frozen=True, array_like=True):
    """The contents of the cell. Fields may be added at the end, with defaults."""

    values: dict[str, str] = {}
    """By config name. They are missing until a broker has served the data."""
    brokers: tuple[BrokerOptions, ...] = ()
    """The brokers that run, or may be restarting."""
    is_backup: bool | None = None
    """Set by `tidings copy` in its destination. Its versions before 0.8.0 left this out."""

    @property
    def is_unserved_older_copy(self) -> bool:
        """Whether an earlier version has copied the data, and no broker has started on it since.

        That is what its backups look like: only a copy stores values without any broker.
        """
        return self.is_backup is None and bool(self.values) and not self.brokers

    def with_brokers(
        self, brokers: Sequence[BrokerOptions], initial: Mapping[str, str]
    ) -> StoredRetention:
        """Return the contents for other brokers. `initial` stands in for missing values."""
        values = {**initial, **self.values}
        for name in _customized(values, brokers):
            wanted = [(values | broker.explicit)[name] for broker in brokers]
            values[name] = most_retaining(name, wanted)
        return StoredRetention(values, tuple(brokers), self.is_backup)

    @property
    def customized(self) -> list[str]:
        """The names of the defaults that may differ from the built-in values."""
        return _customized(self.values, self.brokers)

    def effective(self, name: str) -> str:
        """Return the value that every broker applies."""
        wanted = [broker.explicit.get(name, BUILT_IN[name]) for broker in self.brokers]
        return most_retaining(name, [*wanted, self.values[name]])


def _customized(values: Mapping[str, str], brokers: Sequence[BrokerOptions]) -> list[str]:
    explicit = {name for broker in brokers for name in broker.explicit}
    return [name for name in BUILT_IN if name in explicit or values.get(name) != BUILT_IN[name]]


def protect_backup(log: Log, retention: StoredRetention) -> None:
    """Ban all deletions on a log that has not run yet, if its data is a backup."""
    if retention.is_backup:
        ban_of(log).reason = BACKUP_NOTICE
        logger.warning("%s", BACKUP_NOTICE)


def encode_retention(retention: StoredRetention) -> bytes:
    """Return the contents of the cell."""
    return msgspec.msgpack.encode(retention)


def decode_retention(cell: bytes | None) -> StoredRetention:
    """Decode the cell. Raises `Corrupt` if it is invalid."""
    if cell is None:
        return StoredRetention()
    try:
        return msgspec.msgpack.decode(cell, type=StoredRetention)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt(f"the cell {RETENTION_CELL} holds no valid defaults: {error}") from error
