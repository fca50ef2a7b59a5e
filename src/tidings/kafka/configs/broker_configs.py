"""The table of all broker configs, under their Kafka names.

It defines the DescribeConfigs response, the dynamic configs, and docs/reference/configs.md. The
row of a config that has a setting is derived from its declaration in `BrokerSettings`.

Kafka has hundreds more. They are omitted rather than given made-up values.
"""

from collections.abc import Callable
from typing import NamedTuple

from tidings.core.membership.assignors import ASSIGNORS
from tidings.inputs.addresses import write_address
from tidings.inputs.config_type import Config, ConfigType, Treatment
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF, TOPIC_CONFIGS
from tidings.kafka.configs.group_configs import (
    GROUP_CONFIGS,
    OFFLOADS,
)
from tidings.kafka.declarations import INT_MAX, LONG_MAX, Declaration, Unit
from tidings.kafka.known_brokers import Listener
from tidings.kafka.settings import DECLARATIONS, DECLARED_CONFIGS, BrokerSettings, effective_value
from tidings.protocol.security.settings import DEFAULT_RULES, MECHANISMS, OAUTHBEARER, ClientAuth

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
DEAD_LETTER_PREFIX = "errors.deadletterqueue.topic.name.prefix"
DEAD_LETTER_AUTO_CREATE = "errors.deadletterqueue.auto.create.topics.enable"

_DEFAULTS = BrokerSettings()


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


def _of_setting(declaration: Declaration) -> BrokerConfig:
    """Define the config of a field of `BrokerSettings`."""
    default, unit = effective_value(_DEFAULTS, declaration), declaration.unit
    minimum, maximum = declaration.limits
    if isinstance(default, bool | str):
        kind = ConfigType.BOOLEAN if isinstance(default, bool) else ConfigType.STRING
    else:
        kind = ConfigType.INT if maximum and maximum <= INT_MAX else ConfigType.LONG
    is_number = kind in (ConfigType.INT, ConfigType.LONG)
    meaning = declaration.meaning
    if declaration.bounds:
        meaning = f"The highest {declaration.bounds} that clients may set for a group."
    if declaration.fallback:
        meaning += f" Default: {declaration.fallback}."
    return BrokerConfig(
        name=declaration.config,
        type=kind,
        default=_text(default, unit),
        treatment=Treatment.OBEYED,
        broker_name=declaration.config,
        meaning=meaning,
        minimum=minimum if is_number else None,
        maximum=maximum if is_number else None,
        choices=declaration.choices,
        check=declaration.read,
        at_start=lambda start: _text(effective_value(start.settings, declaration), unit),
        is_changeable=declaration.is_changeable,
        field=declaration.field,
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
        DECLARATIONS["rack"].meaning,
        lambda start: start.rack,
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
    _computed(
        "group.consumer.assignors",
        ConfigType.LIST,
        ",".join(ASSIGNORS),
        "The server-side assignors; the first is the default.",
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
    _computed(
        "node.id",
        ConfigType.INT,
        "",
        "The broker's node id.",
        lambda start: str(start.settings.node_id),
    ),
    _computed(
        "sasl.enabled.mechanisms",
        ConfigType.LIST,
        ",".join(MECHANISMS),
        "The mechanisms of SASL_PLAINTEXT and SASL_SSL listeners.",
        _mechanisms,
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
)

_LONG, _INT, _DOUBLE = ConfigType.LONG, ConfigType.INT, ConfigType.DOUBLE

_THROTTLES = (
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
"""The configs that `kafka-reassign-partitions --throttle` sets."""

_OFFLOADS = [f"group.{name}" for name in OFFLOADS]

_WITHOUT_EFFECT: dict[str, dict[str, tuple[ConfigType, str]]] = {
    "Brokers do not replicate to each other, so there is nothing to throttle.": dict.fromkeys(
        _THROTTLES, (_LONG, str(LONG_MAX))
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
    "Groups are stored in the journal, and assigned within a heartbeat.": {
        "group.coordinator.cached.buffer.max.bytes": (_INT, "1048588"),
        "share.coordinator.cached.buffer.max.bytes": (_INT, "1048588"),
        "group.streams.assignment.interval.ms": (_INT, "0"),
        **dict.fromkeys(_OFFLOADS, (ConfigType.BOOLEAN, "true")),
    },
    "Transactional batches are always verified.": {
        "transaction.partition.verification.enable": (ConfigType.BOOLEAN, "true"),
    },
    "There is no tiered storage.": {
        "follower.fetch.last.tiered.offset.enable": (ConfigType.BOOLEAN, "false"),
        "remote.fetch.max.wait.ms": (_INT, "500"),
        "remote.list.offsets.request.timeout.ms": (_LONG, "30000"),
        "remote.log.index.file.cache.total.size.bytes": (_LONG, "1073741824"),
        "remote.log.manager.copier.thread.pool.size": (_INT, "10"),
        "remote.log.manager.copy.max.bytes.per.second": (_LONG, str(LONG_MAX)),
        "remote.log.manager.expiration.thread.pool.size": (_INT, "10"),
        "remote.log.manager.fetch.max.bytes.per.second": (_LONG, str(LONG_MAX)),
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
        is_dynamic_only=name in (*_THROTTLES, *_OFFLOADS),
    )


_TOPIC_FIELDS = {
    item.topic_config: item.field for item in DECLARATIONS.values() if item.topic_config
}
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
    """Return the broker config that shows the default of a group config without a setting."""
    return _computed(f"group.{config.name}", config.type, config.default, config.meaning)


BROKER_CONFIGS: dict[str, BrokerConfig] = {
    row.name: row
    for row in sorted(
        (
            *map(_of_setting, DECLARED_CONFIGS.values()),
            *(
                _default_of_groups(config)
                for config in GROUP_CONFIGS.values()
                if config.broker_name and config.broker_name not in DECLARED_CONFIGS
            ),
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
