"""Every setting of `tidings serve`. docs/reference/settings.md is generated from this module."""

from functools import partial

import click

from tidings.cli.logs import FORMATS, LEVELS, OTHER_LEVELS
from tidings.cli.settings.cluster import CLUSTER_SETTINGS
from tidings.cli.settings.console import CONSOLE_SETTINGS
from tidings.cli.settings.http_addresses import HTTP_FOLLOWS_LISTENERS
from tidings.cli.settings.listeners import (
    ADVERTISE_METAVAR,
    LISTEN_METAVAR,
    advertised_of,
    listeners_of,
)
from tidings.cli.settings.registry import REGISTRY_SETTINGS
from tidings.cli.settings.resolution import Setting
from tidings.cli.settings.rest_proxy import REST_PROXY_SETTINGS
from tidings.cli.settings.security import SECURITY_SETTINGS
from tidings.cli.settings.tables import TABLES_SETTINGS
from tidings.cli.settings.topics import TOPIC_SETTING
from tidings.cli.settings.values import (
    DATA_FOLDER,
    HOST,
    Duration,
    FilePath,
    Integer,
    ParsedValue,
    Size,
    WholeDuration,
    Word,
)
from tidings.core.levels import NEWEST_LEVEL, VERIFIED_LEVEL
from tidings.errors import InvalidRequest
from tidings.inputs.config_type import ConfigType, InvalidConfig
from tidings.inputs.quantities import MILLISECOND, MINUTE
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF
from tidings.inputs.zones import read_zone_subnets
from tidings.kafka.configs.broker_configs import (
    BROKER_CONFIGS,
    GROUP_SETTINGS,
    BrokerConfig,
    Unit,
)
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.principal import read_principals

_PORT = Integer(0, 2**16 - 1)
_COUNT = Integer(1, 2**31 - 1)
_BYTES = Size(1024, 2**31 - 1)
_MILLISECONDS = WholeDuration(MILLISECOND)

_DEFAULTS = BrokerSettings()


def _read_plan(text: str) -> object:
    from tidings.trouble.planning.plan import read_plan  # noqa: PLC0415 -- only for --trouble

    return read_plan(text)


def _field(
    field: str,
    kind: "click.ParamType[object]",
    meaning: str,
    *,
    option: str = "",
    default: str = "",
) -> tuple[str, Setting]:
    """Pair a `BrokerSettings` field with a new setting. `default` describes the default in help."""
    setting = Setting(
        [option or "--" + field.replace("_", "-")],
        type=kind,
        default=getattr(_DEFAULTS, field),
        show_default=default or True,
        help=meaning,
    )
    return field, setting


def _config(name: str, *, option: str = "", default: str = "") -> tuple[str, Setting]:
    """Return the setting of a broker config; see `BROKER_CONFIGS`."""
    config = BROKER_CONFIGS[name]
    overriding = TOPIC_CONFIG_OF.get(name)
    more = f" A topic's {overriding} overrides it." if overriding else ""
    return _field(
        config.field, _kind(config), config.meaning + more, option=option, default=default
    )


def _kind(config: BrokerConfig) -> "click.ParamType[object]":
    """Return the click type for a broker config."""
    if config.type is ConfigType.BOOLEAN:
        return click.BOOL
    if config.choices:
        return Word(config.choices)
    if config.type is ConfigType.STRING:
        return ParsedValue("text", partial(_read_string, config))
    least, most = config.integer_range
    match config.unit:
        case Unit.BYTES:
            return Size(least, most)
        case Unit.MILLISECONDS:
            return WholeDuration(MILLISECOND, least, most)
        case Unit.MINUTES:
            return WholeDuration(MINUTE, least, most)
        case Unit.SECONDS:
            return Duration(least / 1000)
        case Unit.NONE:
            return Integer(least, most)


def _read_string(config: BrokerConfig, text: str) -> str:
    try:
        return config.parse(text)
    except InvalidConfig as error:
        raise InvalidRequest(str(error)) from error


def _read_topic_defaults(text: str) -> tuple[tuple[str, str], ...]:
    """Parse `NAME=VALUE;NAME=VALUE`. Semicolons separate the pairs, because values have commas."""
    broker_configs = {topic: BROKER_CONFIGS[name] for name, topic in TOPIC_CONFIG_OF.items()}
    defaults = {}
    for pair in filter(str.strip, text.split(";")):
        name, equals, value = (part.strip() for part in pair.partition("="))
        if not equals or name not in broker_configs:
            raise InvalidRequest(
                "Expected NAME=VALUE, where NAME is a topic config with a broker-wide default, "
                f"not {pair!r}."
            )
        if field := broker_configs[name].field:
            raise InvalidRequest(f"Use --{field.replace('_', '-')} for the default of {name}.")
        try:
            defaults[name] = broker_configs[name].parse(value)
        except InvalidConfig as error:
            raise InvalidRequest(f"{error}.") from error
    return tuple(defaults.items())


_FIELDS = [
    _field("host", HOST, "The address to listen on. Use 0.0.0.0 for all IPv4 interfaces."),
    _field(
        "port",
        _PORT,
        "The port to listen on; 0 picks a free one, and prints it.",
    ),
    _field(
        "metrics_port",
        _PORT,
        "The port for /metrics (Prometheus), /healthz, /readyz and /servingz; 0 picks a free one. "
        "Default: metrics are off.",
    ),
    _field(
        "metrics_host",
        HOST,
        "The address for --metrics-port. If a listener uses TLS or SASL, metrics on a "
        "non-loopback address require a user and password, and use HTTPS if the broker has a "
        "certificate.",
        default="--host, or 127.0.0.1 if a listener uses TLS or SASL",
    ),
    _config("auto.create.topics.enable", option="--auto-create/--no-auto-create"),
    _config("num.partitions", option="--partitions"),
    _config("log.retention.ms", default="7 days, or the stored value if longer"),
    _config("log.retention.bytes", default="no limit"),
    _field(
        "topic_defaults",
        ParsedValue("NAME=VALUE;…", _read_topic_defaults),
        "Defaults for other topic configs, such as max.message.bytes=5000000;compression.type=lz4.",
    ),
    _config("log.retention.check.interval.ms", default="5 minutes"),
    _config("log.cleaner.backoff.ms", default="15 seconds"),
    _config("blob.delete.delay.ms", default="20 seconds"),
    _config("offsets.retention.minutes", default="7 days, or the stored value if longer"),
    _field(
        "hold_format_level",
        Integer(VERIFIED_LEVEL, NEWEST_LEVEL),
        "Keep the data at this format level, and refuse configs that the previous version lacks, "
        "so that an upgrade can be undone. Version 0.2.0 has level 10.",
        default="off",
    ),
    _field(
        "offsets_topic",
        click.BOOL,
        "Create the topic __consumer_offsets, which mirrors committed offsets for lag monitors.",
        option="--offsets-topic/--no-offsets-topic",
    ),
    _field(
        "super_users",
        ParsedValue("User:name;…", read_principals),
        "Users with all permissions, such as User:admin;User:ops. Setting this enables ACLs for "
        "everyone else.",
    ),
    _field(
        "allow_everyone_if_no_acl_found",
        click.BOOL,
        "Enforce ACLs, but allow all operations on resources that have no ACL.",
        option="--allow-everyone-if-no-acl-found/--no-allow-everyone-if-no-acl-found",
    ),
    _config("transaction.max.timeout.ms", default="15 minutes"),
    _config("transaction.abort.timed.out.transaction.cleanup.interval.ms", default="1 second"),
    _config("transactional.id.expiration.ms", default="7 days"),
    _config("producer.id.expiration.ms", default="1 day"),
    _field(
        "shutdown_patience_s",
        Duration(0),
        "How long the broker may take to finish in-flight requests after SIGTERM or Ctrl-C. "
        "Then it closes their connections.",
        option="--shutdown-timeout",
    ),
    _config("max.connections"),
    _config("max.connections.per.ip", default="no limit"),
    _config("max.connections.per.ip.overrides"),
    _config("max.connection.creation.rate", default="no limit"),
    _config("connections.max.idle.ms", option="--idle-timeout"),
    _field(
        "stall_patience_s",
        Duration(1),
        "How long a client may take to read a response, or to send the rest of a request. "
        "--stall-bytes-per-s extends it for large ones.",
        option="--stall-timeout",
    ),
    _field(
        "stall_bytes_per_s",
        Size(1, 2**31 - 1),
        "The minimum transfer rate. --stall-timeout is extended by the time that a request or "
        "response takes at this rate.",
    ),
    _field(
        "memory_bytes_max",
        Size(1024 * 1024),
        "Maximum total memory for requests and responses, across all connections.",
        default="256 MiB, or less under a memory limit",
    ),
    _field(
        "cache_bytes_max",
        Size(1024 * 1024),
        "Maximum memory for caching records that were written or read recently.",
        default="144 MiB, or less under a memory limit",
    ),
    _config("fetch.max.bytes", default="55 MiB"),
    _config("socket.request.max.bytes", default="100 MiB, or less under a memory limit"),
    _field(
        "other_request_bytes_max",
        _BYTES,
        "Maximum size of a request other than Produce.",
        default="4 MiB",
    ),
    _field(
        "pipelined_requests_max",
        _COUNT,
        "Maximum number of in-flight requests per connection. The broker reads no further "
        "requests until one completes. If a topic has blob.linger.ms, up to 16 times as many "
        "are allowed.",
    ),
    _field(
        "pipelined_bytes_max",
        Size(1, 2**31 - 1),
        "Maximum total size of the in-flight requests on one connection. The last request "
        "accepted may exceed the limit.",
        default="16 MiB, or 32 MiB in a cluster",
    ),
    _config("group.initial.rebalance.delay.ms"),
    _config("group.min.session.timeout.ms", default="6 seconds"),
    _config("group.max.session.timeout.ms", default="30 minutes"),
    _config("group.max.size"),
    _config("group.consumer.migration.policy"),
    *map(_config, GROUP_SETTINGS),
    _field(
        "node_id",
        Integer(0, 2**31 - 1),
        "The broker's node id. Default in a cluster: an unused id.",
    ),
    _field("rack", click.STRING, BROKER_CONFIGS["broker.rack"].meaning),
    _field(
        "client_zones",
        ParsedValue("ZONE=SUBNET,…;…", read_zone_subnets),
        "The subnets of each zone, such as a=10.0.0.0/20;b=10.0.16.0/20. Their clients get leaders "
        "among the brokers with that --rack. Give all brokers the same value.",
        default="none",
    ),
]

FIELDS = {setting.key: field for field, setting in _FIELDS}
"""Maps each setting key to its `BrokerSettings` field."""

SERVE_SETTINGS = [
    Setting(
        ["--data"],
        type=DATA_FOLDER,
        default="tidings-data",
        help="The folder for all data; created if it does not exist. memory: is the same as "
        "--memory.",
    ),
    Setting(
        ["--memory/--no-memory"],
        default=False,
        help="Keep all data in memory; it is lost when the broker stops.",
    ),
    Setting(
        ["--listen"],
        metavar=LISTEN_METAVAR,
        default=None,
        callback=listeners_of,
        help="Addresses to listen on. HOST:PORT replaces --host and --port. NAME=HOST:PORT adds a "
        "named listener for clients on another network. Clients receive the advertised addresses "
        "of the listener that they connected to. Prefix HOST:PORT with SSL://, SASL_PLAINTEXT:// "
        "or SASL_SSL:// to require TLS or SASL.",
    ),
    Setting(
        ["--advertise"],
        metavar=ADVERTISE_METAVAR,
        default=None,
        callback=advertised_of,
        help="The address that clients should connect to, if it differs from the listen address, "
        "for example behind NAT or in a container. Use NAME=HOST:PORT for a named listener. "
        "Default: the address that the client connected to.",
    ),
    *SECURITY_SETTINGS,
    TOPIC_SETTING,
    *(setting for _, setting in _FIELDS),
    *CONSOLE_SETTINGS,
    *REGISTRY_SETTINGS,
    *REST_PROXY_SETTINGS,
    *TABLES_SETTINGS,
    HTTP_FOLLOWS_LISTENERS,
    *CLUSTER_SETTINGS,
    Setting(
        ["--trouble"],
        type=ParsedValue("seed", _read_plan),
        default=None,
        help="Inject the faults of real Kafka clusters, to test an application during "
        "development. The value is a random seed, such as 7.",
    ),
    Setting(
        ["--ready-file"],
        type=FilePath(dir_okay=False),
        default=None,
        help="Once clients can connect, write the listeners' addresses to this file, as JSON.",
    ),
    Setting(
        ["--log-format"],
        type=Word(tuple(FORMATS)),
        default="text",
        help="The format of the log on stderr and of the startup line on stdout.",
    ),
    Setting(
        ["--log-level"],
        type=Word(LEVELS, OTHER_LEVELS),
        default="info",
        help="The minimum log level.",
    ),
]
