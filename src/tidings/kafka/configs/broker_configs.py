"""The table of all broker configs, under their Kafka names.

It defines the options of `tidings serve`, the DescribeConfigs response, the dynamic configs, and
docs/reference/configs.md. To add a config that has a setting, add a field to `BrokerSettings`,
a row here, and the option to `tidings.cli.settings.serve`.

Kafka has hundreds more. They are omitted rather than given made-up values.
"""

from collections.abc import Callable
from enum import Enum
from itertools import starmap
from typing import NamedTuple

from msgspec.structs import replace

from tidings.core.membership.assignors import ASSIGNORS
from tidings.inputs.addresses import write_address
from tidings.inputs.config_type import Config, ConfigType, Treatment
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF, TOPIC_CONFIGS
from tidings.kafka.configs.connection_limits import read_overrides
from tidings.kafka.configs.group_configs import (
    DEFAULT_SETTINGS,
    GROUP_CONFIGS,
    UPPER_BOUNDS,
    defaults_of_groups,
    field_of,
)
from tidings.kafka.known_brokers import Listener
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.settings import DEFAULT_RULES, MECHANISMS, OAUTHBEARER, ClientAuth

PARTITION_COUNT_MAX = 10_000
"""The maximum number of partitions per topic. It also limits how many one request may create."""

NUM_PARTITIONS = "num.partitions"
AUTO_CREATE_TOPICS = "auto.create.topics.enable"
REPLICATION_FACTOR = "default.replication.factor"
MAX_CONNECTIONS = "max.connections"
MAX_CONNECTIONS_PER_IP = "max.connections.per.ip"
CONNECTION_OVERRIDES = "max.connections.per.ip.overrides"
CONNECTION_RATE = "max.connection.creation.rate"
PRODUCER_EXPIRATION = "producer.id.expiration.ms"
BLOB_DELETE_DELAY = "blob.delete.delay.ms"
CLEANER_BACKOFF = "log.cleaner.backoff.ms"

_INT_MAX = 2**31 - 1
_LONG_MAX = 2**63 - 1
_ANY_INT = (-_INT_MAX - 1, _INT_MAX)
_ANY_LONG = (-_LONG_MAX - 1, _LONG_MAX)
_DEFAULTS = BrokerSettings()


class Unit(Enum):
    """The unit of a numeric config, so that settings can be written as `7d` or `64MiB`."""

    NONE = "none"
    BYTES = "bytes"
    MILLISECONDS = "milliseconds"
    MINUTES = "minutes"
    SECONDS = "seconds"
    """The `BrokerSettings` field is in seconds, and the config is in milliseconds."""


class Start(NamedTuple):
    """The inputs that determine a broker's static configs."""

    settings: BrokerSettings
    listener: Listener
    """The listener of the requesting client."""
    rack: str | None = None


ValueGetter = Callable[[Start], str | None]


class BrokerConfig(Config, frozen=True, kw_only=True):
    """One broker config."""

    at_start: ValueGetter
    """Returns the config's value at broker startup, or None."""
    is_changeable: bool = False
    """Whether clients can change the config at run time."""
    is_dynamic_only: bool = False
    """Whether DescribeConfigs omits the config until a client sets it."""
    field: str = ""
    """The `BrokerSettings` field that holds the config's value; empty if there is none."""
    unit: Unit = Unit.NONE


def _text(value: object, unit: Unit = Unit.NONE) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if unit is Unit.SECONDS and isinstance(value, int | float):
        return str(round(value * 1000))
    return str(value)


def _of_setting(
    name: str,
    field: str,
    kind: ConfigType,
    meaning: str,
    *,
    unit: Unit = Unit.NONE,
    limits: tuple[int, int | None] = (1, _INT_MAX),
    choices: tuple[str, ...] = (),
    check: Callable[[str], object] | None = None,
    is_changeable: bool = False,
) -> BrokerConfig:
    """Define a config that is backed by a `BrokerSettings` field."""
    is_number = kind in (ConfigType.INT, ConfigType.LONG)
    return BrokerConfig(
        name=name,
        type=kind,
        default=_text(getattr(_DEFAULTS, field), unit),
        treatment=Treatment.OBEYED,
        broker_name=name,
        meaning=meaning,
        minimum=limits[0] if is_number else None,
        maximum=limits[1] if is_number else None,
        choices=choices,
        check=check,
        at_start=lambda start: _text(getattr(start.settings, field), unit),
        is_changeable=is_changeable,
        field=field,
        unit=unit,
    )


def _computed(
    name: str, kind: ConfigType, default: str, meaning: str, value: ValueGetter | None = None
) -> BrokerConfig:
    """Define a read-only config. If `value` is omitted, the config always has its default."""
    return BrokerConfig(
        name=name,
        type=kind,
        default=default,
        treatment=Treatment.OBEYED,
        broker_name=name,
        meaning=meaning,
        at_start=value or (lambda _: default),
    )


# Values that no single field has ------------------------------------------------------------------


def _advertised(start: Start) -> str:
    addresses = []
    for listener in start.settings.every_listener:
        host, port = (
            listener.advertised_host or listener.host,
            listener.advertised_port or listener.port,
        )
        if listener.name == start.listener.name:
            host, port, _ = start.listener
        addresses.append(f"{listener.name or 'PLAINTEXT'}://{write_address(host, port)}")
    return ",".join(addresses)


def _listeners(start: Start) -> str:
    listeners = start.settings.every_listener
    return ",".join(
        f"{listener.name or 'PLAINTEXT'}://{write_address(listener.host, listener.port)}"
        for listener in listeners
    )


def _protocols(start: Start) -> str:
    listeners = start.settings.every_listener
    pairs = (f"{listener.name or 'PLAINTEXT'}:{listener.protocol}" for listener in listeners)
    return ",".join(dict.fromkeys(pairs))


def _mechanisms(start: Start) -> str:
    login = start.settings.login
    tokens = [] if login.tokens is None else [OAUTHBEARER]
    return ",".join(dict.fromkeys([*login.mechanisms, *tokens]))


def _client_auth(start: Start) -> str:
    tls = start.settings.tls
    return (ClientAuth.NONE if tls is None else tls.client_auth).value


def _mapping_rules(start: Start) -> str:
    tls = start.settings.tls
    return DEFAULT_RULES if tls is None else tls.principal_mapping_rules


# The rows -----------------------------------------------------------------------------------------

_ROWS = (
    _computed(
        "advertised.listeners",
        ConfigType.LIST,
        "",
        "The addresses that are advertised to clients.",
        _advertised,
    ),
    _of_setting(
        AUTO_CREATE_TOPICS,
        "auto_create_topics",
        ConfigType.BOOLEAN,
        "Create a missing topic when a client requests it.",
        is_changeable=True,
    ),
    _computed(
        "broker.id",
        ConfigType.INT,
        "-1",
        "The broker's node id.",
        lambda start: str(start.settings.node_id),
    ),
    _computed(
        "broker.rack",
        ConfigType.STRING,
        "",
        "The rack or availability zone of this broker, as clients see it.",
        lambda start: start.rack,
    ),
    _of_setting(
        "connections.max.idle.ms",
        "idle_patience_s",
        ConfigType.LONG,
        "Idle connections are closed after this time; -1 for never.",
        unit=Unit.SECONDS,
        limits=_ANY_LONG,
    ),
    _computed(
        "connections.max.reauth.ms",
        ConfigType.LONG,
        "0",
        "Clients must re-authenticate after this time. 0: only when their token expires.",
        lambda start: str(start.settings.login.reauth_ms_max),
    ),
    BrokerConfig(
        name=REPLICATION_FACTOR,
        type=ConfigType.INT,
        default="1",
        treatment=Treatment.OBEYED,
        broker_name=REPLICATION_FACTOR,
        meaning="The replication factor of topics that are created without one.",
        minimum=1,
        at_start=lambda _: "1",
        is_changeable=True,
    ),
    _computed("delete.topic.enable", ConfigType.BOOLEAN, "true", "Topics can always be deleted."),
    _of_setting(
        "fetch.max.bytes",
        "fetch_bytes_max",
        ConfigType.INT,
        "Maximum size of the records in a fetch response. A larger first batch is still returned.",
        unit=Unit.BYTES,
        limits=(1024, _INT_MAX),
    ),
    _computed(
        "group.consumer.assignors",
        ConfigType.LIST,
        ",".join(ASSIGNORS),
        "The server-side assignors; the first is the default.",
    ),
    _of_setting(
        "group.consumer.migration.policy",
        "group_consumer_migration_policy",
        ConfigType.STRING,
        "Which protocol migrations a non-empty group allows: upgrade to group.protocol=consumer, "
        "downgrade from it, or both. Empty groups can always switch.",
        choices=("bidirectional", "upgrade", "downgrade", "disabled"),
    ),
    _of_setting(
        "group.initial.rebalance.delay.ms",
        "group_initial_rebalance_delay_ms",
        ConfigType.INT,
        "How long a new consumer group waits for more members before its first rebalance.",
        unit=Unit.MILLISECONDS,
        limits=_ANY_INT,
    ),
    _of_setting(
        "group.max.session.timeout.ms",
        "group_session_timeout_max_ms",
        ConfigType.INT,
        "The longest session timeout that a consumer may request.",
        limits=_ANY_INT,
        unit=Unit.MILLISECONDS,
    ),
    _of_setting(
        "group.max.size",
        "group_size_max",
        ConfigType.INT,
        "Maximum number of members in a group.",
    ),
    _of_setting(
        "group.min.session.timeout.ms",
        "group_session_timeout_min_ms",
        ConfigType.INT,
        "The shortest session timeout that a consumer may request.",
        limits=_ANY_INT,
        unit=Unit.MILLISECONDS,
    ),
    _computed(
        "listeners", ConfigType.LIST, "", "The addresses that the broker listens on.", _listeners
    ),
    _computed(
        "listener.security.protocol.map",
        ConfigType.STRING,
        "",
        "The security protocol of each listener.",
        _protocols,
    ),
    _of_setting(
        CLEANER_BACKOFF,
        "compaction_interval_ms",
        ConfigType.LONG,
        "Interval between checks for topics to compact.",
        limits=(0, _LONG_MAX),
        unit=Unit.MILLISECONDS,
        is_changeable=True,
    ),
    _of_setting(
        BLOB_DELETE_DELAY,
        "blob_delete_delay_ms",
        ConfigType.LONG,
        "How long a cluster keeps blobs that it no longer needs. It must exceed the lag of the "
        "order store's replicas.",
        limits=(0, _LONG_MAX),
        unit=Unit.MILLISECONDS,
        is_changeable=True,
    ),
    _of_setting(
        "log.retention.check.interval.ms",
        "retention_check_interval_ms",
        ConfigType.LONG,
        "Interval between checks for expired records.",
        limits=(1, _LONG_MAX),
        unit=Unit.MILLISECONDS,
    ),
    _of_setting(
        CONNECTION_RATE,
        "connection_creation_rate_max",
        ConfigType.INT,
        "Maximum number of new connections per second; further ones wait.",
        limits=(0, _INT_MAX),
        is_changeable=True,
    ),
    _of_setting(
        MAX_CONNECTIONS,
        "connections_max",
        ConfigType.INT,
        "Maximum number of connections; further ones are closed at once.",
        limits=(0, _INT_MAX),
        is_changeable=True,
    ),
    _of_setting(
        MAX_CONNECTIONS_PER_IP,
        "connections_per_ip_max",
        ConfigType.INT,
        "Maximum number of connections from one IP address.",
        limits=(0, _INT_MAX),
        is_changeable=True,
    ),
    _of_setting(
        CONNECTION_OVERRIDES,
        "connections_per_ip_overrides",
        ConfigType.STRING,
        "Other limits for some IP addresses, such as 10.0.0.7:100,127.0.0.1:200.",
        check=read_overrides,
        is_changeable=True,
    ),
    _computed(
        "node.id",
        ConfigType.INT,
        "",
        "The broker's node id.",
        lambda start: str(start.settings.node_id),
    ),
    _of_setting(
        NUM_PARTITIONS,
        "num_partitions",
        ConfigType.INT,
        "Default partition count for new topics.",
        limits=(1, PARTITION_COUNT_MAX),
        is_changeable=True,
    ),
    _of_setting(
        "offsets.retention.minutes",
        "offsets_retention_minutes",
        ConfigType.INT,
        "How long the committed offsets of a consumer group without members are kept.",
        unit=Unit.MINUTES,
    ),
    _of_setting(
        PRODUCER_EXPIRATION,
        "producer_id_expiration_ms",
        ConfigType.INT,
        "How long a partition remembers an idle producer, to detect its retries.",
        unit=Unit.MILLISECONDS,
        is_changeable=True,
    ),
    _computed(
        "sasl.enabled.mechanisms",
        ConfigType.LIST,
        ",".join(MECHANISMS),
        "The mechanisms of SASL_PLAINTEXT and SASL_SSL listeners.",
        _mechanisms,
    ),
    _of_setting(
        "socket.request.max.bytes",
        "request_bytes_max",
        ConfigType.INT,
        "Maximum size of a Produce request.",
        unit=Unit.BYTES,
    ),
    _computed(
        "ssl.client.auth",
        ConfigType.STRING,
        ClientAuth.NONE.value,
        "Whether clients of SSL listeners must present a certificate. Clients of SASL_SSL "
        "listeners need none.",
        _client_auth,
    ),
    _computed(
        "ssl.principal.mapping.rules",
        ConfigType.STRING,
        DEFAULT_RULES,
        "Rules that map the subject of a client certificate to a user name.",
        _mapping_rules,
    ),
    _of_setting(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "transaction_check_interval_ms",
        ConfigType.INT,
        "Interval between checks for transactions that have timed out.",
        unit=Unit.MILLISECONDS,
    ),
    _of_setting(
        "transaction.max.timeout.ms",
        "transaction_timeout_max_ms",
        ConfigType.INT,
        "The longest transaction timeout that a producer may request.",
        unit=Unit.MILLISECONDS,
    ),
    _of_setting(
        "transactional.id.expiration.ms",
        "transactional_id_expiration_ms",
        ConfigType.INT,
        "How long a transactional id is remembered after its last transaction.",
        unit=Unit.MILLISECONDS,
    ),
)

_LONG, _INT, _DOUBLE = ConfigType.LONG, ConfigType.INT, ConfigType.DOUBLE

_THROTTLES = (
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
"""The configs that `kafka-reassign-partitions --throttle` sets."""

_WITHOUT_EFFECT: dict[str, dict[str, tuple[ConfigType, str]]] = {
    "Brokers do not replicate to each other, so there is nothing to throttle.": dict.fromkeys(
        _THROTTLES, (_LONG, str(_LONG_MAX))
    ),
    "One thread serves all requests.": {
        "background.threads": (_INT, "10"),
        "num.io.threads": (_INT, "8"),
        "num.network.threads": (_INT, "3"),
        "num.recovery.threads.per.data.dir": (_INT, "2"),
        "num.replica.fetchers": (_INT, "1"),
    },
    "Compaction limits its own memory and speed.": {
        "log.cleaner.dedupe.buffer.size": (_LONG, "134217728"),
        "log.cleaner.io.buffer.load.factor": (_DOUBLE, "0.9"),
        "log.cleaner.io.buffer.size": (_INT, "524288"),
        "log.cleaner.io.max.bytes.per.second": (_DOUBLE, "1.7976931348623157E308"),
        "log.cleaner.threads": (_INT, "1"),
    },
    "Transactional batches are always verified.": {
        "transaction.partition.verification.enable": (ConfigType.BOOLEAN, "true"),
    },
    "There is no tiered storage.": {
        "remote.fetch.max.wait.ms": (_INT, "500"),
        "remote.list.offsets.request.timeout.ms": (_LONG, "30000"),
        "remote.log.index.file.cache.total.size.bytes": (_LONG, "1073741824"),
        "remote.log.manager.copier.thread.pool.size": (_INT, "10"),
        "remote.log.manager.copy.max.bytes.per.second": (_LONG, str(_LONG_MAX)),
        "remote.log.manager.expiration.thread.pool.size": (_INT, "10"),
        "remote.log.manager.fetch.max.bytes.per.second": (_LONG, str(_LONG_MAX)),
        "remote.log.manager.follower.thread.pool.size": (_INT, "2"),
        "remote.log.reader.threads": (_INT, "10"),
    },
}
"""Dynamic Kafka configs that are accepted but have no effect, grouped by reason."""


def _without_effect(name: str, kind: ConfigType, default: str, reason: str) -> BrokerConfig:
    return BrokerConfig(
        name=name,
        type=kind,
        default=default,
        treatment=Treatment.ACCEPTED,
        broker_name=name,
        meaning=reason,
        minimum=None if kind is _DOUBLE else 0,
        at_start=lambda _: default,
        is_changeable=True,
        is_dynamic_only=name in _THROTTLES,
    )


_TOPIC_FIELDS = {"retention.bytes": "retention_bytes", "retention.ms": "retention_ms"}
"""The `BrokerSettings` fields that hold topic defaults, by topic config."""

_UNBOUNDED_DEFAULTS = ("flush.ms", "retention.ms")
"""The topic configs whose broker-wide default may be any negative number, as in Kafka."""


def _default_of_topics(config: Config) -> BrokerConfig:
    """Return the broker config that sets the default for a topic config."""
    assert config.broker_name is not None, "some have none"
    field = _TOPIC_FIELDS.get(config.name, "")
    return BrokerConfig(
        name=config.broker_name,
        type=config.type,
        default=config.default,
        treatment=config.treatment,
        broker_name=config.broker_name,
        meaning=config.meaning,
        minimum=None if config.name in _UNBOUNDED_DEFAULTS else config.minimum,
        maximum=config.maximum,
        excluded=config.excluded,
        choices=config.choices,
        at_start=lambda start: topic_defaults(start.settings).get(config.name, config.default),
        is_changeable=True,
        field=field,
        unit=Unit.MILLISECONDS if config.name.endswith(".ms") else Unit.BYTES,
    )


def _default_of_groups(config: Config) -> BrokerConfig:
    """Return the broker config that sets the default for a group config."""
    assert config.broker_name is not None, "all have one"
    row = _computed(
        config.broker_name,
        config.type,
        config.default,
        config.meaning,
        lambda start: defaults_of_groups(start.settings)[config.name],
    )
    if config.name not in DEFAULT_SETTINGS:
        return row
    fallback, unit = DEFAULT_SETTINGS[config.name], _unit_of(config.name)
    minimum = config.minimum
    return replace(
        row,
        meaning=f"{config.meaning} Default: {fallback}." if fallback else config.meaning,
        # For testing, an operator may set shorter times than clients are allowed to.
        minimum=1 if minimum and unit is Unit.MILLISECONDS else minimum,
        maximum=config.maximum or _INT_MAX,
        field=field_of(config.broker_name),
        unit=unit,
    )


def _unit_of(name: str) -> Unit:
    return Unit.MILLISECONDS if name.endswith(".ms") else Unit.NONE


def _upper_bound(group_config: str, name: str) -> BrokerConfig:
    meaning = f"The highest {group_config} that clients may set for a group."
    limits = (0, _INT_MAX)
    return _of_setting(name, field_of(name), _INT, meaning, unit=_unit_of(name), limits=limits)


def _max_size(group_type: str) -> BrokerConfig:
    name = f"group.{group_type}.max.size"
    meaning = f"Maximum number of members in a {group_type} group. Default: group.max.size."
    return replace(
        _of_setting(name, field_of(name), _INT, meaning),
        default=str(_DEFAULTS.group_size_max),
        at_start=lambda start: str(
            getattr(start.settings, field_of(name)) or start.settings.group_size_max
        ),
    )


_GROUP_ROWS = (
    *map(_default_of_groups, GROUP_CONFIGS.values()),
    *starmap(_upper_bound, UPPER_BOUNDS.items()),
    *map(_max_size, ("consumer", "share", "streams")),
    _of_setting(
        "group.share.max.share.sessions",
        "group_share_max_share_sessions",
        _INT,
        "Maximum number of share sessions on this broker. Each share consumer opens one.",
    ),
)

GROUP_SETTINGS = sorted(row.name for row in _GROUP_ROWS if row.field)
"""The configs of consumer, share and streams groups that are options of `tidings serve`."""

BROKER_CONFIGS: dict[str, BrokerConfig] = {
    row.name: row
    for row in sorted(
        (
            *_GROUP_ROWS,
            *(_default_of_topics(TOPIC_CONFIGS[name]) for name in TOPIC_CONFIG_OF.values()),
            *(
                _without_effect(name, *row, reason)
                for reason, rows in _WITHOUT_EFFECT.items()
                for name, row in rows.items()
            ),
            *_ROWS,
        ),
        key=lambda row: row.name,
    )
}
"""Every config, by name."""

CLUSTER_CONFIGS = {name: row for name, row in BROKER_CONFIGS.items() if row.is_changeable}
"""The dynamic configs, which clients can change while the cluster runs."""


def topic_defaults(settings: BrokerSettings) -> dict[str, str]:
    """Return the topic defaults set in the broker's settings, keyed by topic config name."""
    chosen = {name: str(getattr(settings, field)) for name, field in _TOPIC_FIELDS.items()}
    chosen.update(settings.topic_defaults)
    return {name: value for name, value in chosen.items() if value != TOPIC_CONFIGS[name].default}
