"""Dynamic broker configs, which clients change while the cluster runs (KIP-226).

As in Kafka, a value is set in a *scope*: for one broker, or as the default of all. A request reads
and changes only its own scope, so removing a broker's value uncovers the default.

Unlike in Kafka, one *effective* value applies on all brokers. Any broker serves any partition and
deletes its expired records, so the shortest retention of any broker would apply to all records. In
a cluster, the effective value is the latest that is still set. On a single broker, its own value
overrides the default. Configs without effect, such as throttles, stay with their broker.

The values are stored in one cell of the order store, so they survive restarts. Configs that are set
in no scope come from each broker's settings.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping

from tidings.deployment.cells import update_cell
from tidings.deployment.stored_configs import (
    ALL_BROKERS,
    CONFIGS_CELL,
    ERASURE_LAG,
    ScopedValue,
    StoredConfigs,
    decode_configs,
    encode_configs,
    topic_defaults_of,
)
from tidings.deployment.waiting import wait_for_stores
from tidings.errors import TidingsError
from tidings.inputs.config_type import InvalidConfig, Treatment
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF
from tidings.kafka.configs.broker_configs import (
    AUTO_CREATE_TOPICS,
    BLOB_DELETE_DELAY,
    CLEANER_BACKOFF,
    CLUSTER_CONFIGS,
    CONNECTION_OVERRIDES,
    CONNECTION_RATE,
    DEAD_LETTER_AUTO_CREATE,
    DEAD_LETTER_PREFIX,
    MAX_CONNECTIONS,
    MAX_CONNECTIONS_PER_IP,
    NUM_PARTITIONS,
    PRODUCER_EXPIRATION,
    REPLICATION_FACTOR,
)
from tidings.kafka.configs.config_documents import ConfigChange
from tidings.kafka.connection_limits import ConnectionLimits, read_overrides
from tidings.kafka.settings import BrokerSettings
from tidings.ports import OrderStore
from tidings.system.outage_log import OutageLog

REFRESH_S = 2.0
"""The interval for rereading the configs, which other brokers may have changed."""

logger = logging.getLogger(__name__)


def parse_cluster_configs(configs: Mapping[str, str]) -> dict[str, str]:
    """Validate dynamic broker configs, and return them in their stored form.

    Raises:
        InvalidConfig: A config is read-only, or its value is invalid.
    """
    fixed = [name for name in configs if name not in CLUSTER_CONFIGS]
    if fixed:
        is_tls = any("ssl." in name for name in fixed)
        hint = (
            ". To change a certificate, replace its file; the broker reloads it" if is_tls else ""
        )
        raise InvalidConfig(f"Cannot update these configs dynamically: {', '.join(fixed)}{hint}")
    return {name: CLUSTER_CONFIGS[name].parse(value) for name, value in configs.items()}


class ClusterConfigs:
    """This broker's view of the dynamic configs."""

    def __init__(
        self,
        order: OrderStore,
        settings: BrokerSettings,
        on_change: Callable[[ClusterConfigs], None],
    ) -> None:
        """Start with no overrides. `on_change` is called whenever the dynamic configs change."""
        self._order = order
        self.settings = settings
        """The values that apply unless a dynamic config overrides them."""
        self._on_change = on_change
        self.changed: Mapping[str, str] = {}
        """The effective values, keyed by broker config name."""
        self.own: Mapping[str, str] = {}
        """The values that are set for this broker."""
        self.defaults: Mapping[str, str] = {}
        """The values that are set for all brokers."""
        self.topic_defaults: Mapping[str, str] = dict(settings.topic_defaults)
        """The effective topic defaults, including those that the broker was started with."""
        self.connection_limits = self._connection_limits({})

    def set_settings(self, settings: BrokerSettings) -> None:
        """Replace the settings with ones that have other retention defaults."""
        if settings is not self.settings:
            self.settings = settings
            self.topic_defaults = dict(settings.topic_defaults) | topic_defaults_of(self.changed)
            self._on_change(self)

    @property
    def overridden(self) -> set[str]:
        """The `BrokerSettings` fields that dynamic configs override, apart from topic defaults.

        A config that has an effect but no field is listed by its name.
        """
        rows = (CLUSTER_CONFIGS[name] for name in self.changed if name not in TOPIC_CONFIG_OF)
        return {row.field or row.name for row in rows if row.treatment is Treatment.OBEYED}

    @property
    def num_partitions(self) -> int:
        """The default partition count for new topics."""
        return int(self.changed.get(NUM_PARTITIONS, self.settings.num_partitions))

    @property
    def auto_create_topics(self) -> bool:
        """Whether a missing topic is created when a client requests its metadata."""
        changed = self.changed.get(AUTO_CREATE_TOPICS)
        return self.settings.auto_create_topics if changed is None else changed == "true"

    @property
    def dead_letter_auto_create(self) -> bool:
        """Whether a missing dead-letter topic is created for its first letter."""
        changed = self.changed.get(DEAD_LETTER_AUTO_CREATE)
        return self.settings.dead_letter_auto_create if changed is None else changed == "true"

    @property
    def dead_letter_topic_prefix(self) -> str:
        """The required beginning of the name of a dead-letter topic."""
        return self.changed.get(DEAD_LETTER_PREFIX, self.settings.dead_letter_topic_prefix)

    @property
    def replication_factor(self) -> int:
        """The default replication factor for new topics."""
        return int(
            self.changed.get(REPLICATION_FACTOR, CLUSTER_CONFIGS[REPLICATION_FACTOR].default)
        )

    @property
    def producer_expiration_ms(self) -> int:
        """How long a partition remembers an idle producer."""
        # Earlier versions stored 0 too, without effect.
        changed = int(self.changed.get(PRODUCER_EXPIRATION, 0))
        return changed or self.settings.producer_id_expiration_ms

    @property
    def compaction_interval_s(self) -> float | None:
        """The time between two checks for partitions to compact, if a client has set it."""
        changed = self.changed.get(CLEANER_BACKOFF)
        return None if changed is None else max(int(changed), 1) / 1000

    @property
    def delete_delay_s(self) -> float:
        """How long a blob is kept after it has become garbage."""
        return int(self.changed.get(BLOB_DELETE_DELAY, self.settings.blob_delete_delay_ms)) / 1000

    @property
    def erasure_lag_ms(self) -> int:
        """How long the bytes of deleted records may stay in the stores; -1 for no limit."""
        return int(self.changed.get(ERASURE_LAG, self.settings.erasure_max_lag_ms))

    def _check(self, configs: Mapping[str, str]) -> None:
        """Check a complete set of effective values.

        Raises:
            InvalidConfig: No client could connect any more, not even to undo the change.
        """
        limits = self._connection_limits(configs)
        if not limits.total:
            raise InvalidConfig(f"{MAX_CONNECTIONS}=0 would lock out every client; use at least 1")
        if not limits.per_ip and max(limits.overrides.values(), default=0) < 1:
            raise InvalidConfig(
                f"{MAX_CONNECTIONS_PER_IP}=0 needs an address in {CONNECTION_OVERRIDES}"
            )

    def _connection_limits(self, configs: Mapping[str, str]) -> ConnectionLimits:
        def value(name: str) -> str:
            changed = configs.get(name)
            static = getattr(self.settings, CLUSTER_CONFIGS[name].field)
            return str(static) if changed is None else changed

        return ConnectionLimits(
            total=int(value(MAX_CONNECTIONS)),
            per_ip=int(value(MAX_CONNECTIONS_PER_IP)),
            overrides=read_overrides(value(CONNECTION_OVERRIDES)),
            per_s=int(value(CONNECTION_RATE)),
        )

    async def refresh(self) -> None:
        """Read the configs from the order store.

        Raises:
            Unavailable: The order store did not respond.
            Corrupt: The cell's contents are invalid.
        """
        self._take(decode_configs(await self._order.read_cell(CONFIGS_CELL)))

    async def load(self) -> None:
        """Read the configs at startup, and wait for the order store if it is down.

        Raises:
            AccessDenied, Corrupt: The cell cannot be read.
        """
        await wait_for_stores(self.refresh)

    async def run(self) -> None:
        """Poll for other brokers' changes until cancelled. A standalone broker returns at once."""
        outage = OutageLog(
            logger, "cannot read the cluster's configs", "the configs can be read again"
        )
        while not self._order.is_exclusive:
            await asyncio.sleep(REFRESH_S)
            try:
                await self.refresh()
            except TidingsError as error:
                outage.note_failure(error)
            else:
                outage.note_success()

    async def change(
        self, plan: ConfigChange, scope: str = ALL_BROKERS, *, validate_only: bool = False
    ) -> None:
        """Update the values of one scope: a node id, or `ALL_BROKERS`.

        Raises:
            InvalidConfig: `plan` raised it, or the result would lock out every client.
            Unavailable: The order store did not respond, or every attempt lost to another broker.
            Corrupt: The cell's contents are invalid.
        """

        def change_cell(cell: bytes | None) -> bytes | None:
            present = decode_configs(cell)
            changes = plan(present.of(scope))
            configs = self._with_changes(present, scope, changes)
            self._check(configs.effective)
            return None if validate_only or configs == present else encode_configs(configs)

        self._take(decode_configs(await update_cell(self._order, CONFIGS_CELL, change_cell)))

    def _with_changes(
        self, present: StoredConfigs, scope: str, changes: Mapping[str, str | None]
    ) -> StoredConfigs:
        scoped = [
            entry for entry in present.scoped if entry.scope != scope or entry.name not in changes
        ]
        scoped += [
            ScopedValue(scope, name, value) for name, value in changes.items() if value is not None
        ]
        shared = list(filter(_applies_to_all, scoped))
        if self._order.is_exclusive:
            shared.sort(key=lambda entry: entry.scope == str(self.settings.node_id))
        return StoredConfigs({entry.name: entry.value for entry in shared}, tuple(scoped))

    def _take(self, configs: StoredConfigs) -> None:
        self.own = _supported(configs.of(str(self.settings.node_id)))
        self.defaults = _supported(configs.of(ALL_BROKERS))
        supported = _supported(configs.effective)
        if supported == self.changed:
            return
        self.changed = supported
        self.topic_defaults = dict(self.settings.topic_defaults) | topic_defaults_of(supported)
        self.connection_limits = self._connection_limits(supported)
        logger.info(
            "the cluster's configs: %s", supported, extra={"fields": {"configs": supported}}
        )
        self._on_change(self)


def _applies_to_all(entry: ScopedValue) -> bool:
    config = CLUSTER_CONFIGS.get(entry.name)
    return entry.scope == ALL_BROKERS or not config or config.treatment is Treatment.OBEYED


def _supported(configs: Mapping[str, str]) -> dict[str, str]:
    """Omit the configs that only a newer broker knows."""
    return {name: value for name, value in configs.items() if name in CLUSTER_CONFIGS}
