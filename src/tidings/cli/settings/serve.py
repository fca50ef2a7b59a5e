"""Every setting of `tidings serve`. docs/reference/settings.md is generated from this module."""

from functools import partial

import click

from tidings.cli.logs import FORMATS, LEVELS, OTHER_LEVELS
from tidings.cli.settings.cluster import CLUSTER_SETTINGS
from tidings.cli.settings.console import CONSOLE_SETTINGS
from tidings.cli.settings.http_addresses import HTTP_ANONYMOUS, HTTP_FOLLOWS_LISTENERS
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
from tidings.cli.settings.topics import QUEUE_SETTING, TOPIC_SETTING
from tidings.cli.settings.values import (
    DATA_FOLDER,
    Duration,
    FilePath,
    Integer,
    ParsedValue,
    Size,
    WholeDuration,
    Word,
)
from tidings.errors import InvalidRequest
from tidings.inputs.config_type import ConfigType, InvalidConfig
from tidings.inputs.quantities import DAY, HOUR, MILLISECOND, MINUTE, SECOND, counted, plain_config
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF
from tidings.kafka.configs.broker_configs import (
    BROKER_CONFIGS,
    BrokerConfig,
)
from tidings.kafka.declarations import INT_MAX, Declaration, Unit
from tidings.kafka.settings import DECLARATIONS

_CONFIG_OF_FIELD = {config.field: config for config in BROKER_CONFIGS.values() if config.field}
_DURATION_WORDS = {"day": DAY, "hour": HOUR, "minute": MINUTE, "second": SECOND}


def option_of(declaration: Declaration) -> Setting:
    """Derive the option, the variable and the config file key of a setting."""
    config, topic_config = _CONFIG_OF_FIELD.get(declaration.field), declaration.topic_config
    meaning = config.meaning if config else declaration.meaning
    if topic_config:
        meaning += f" A topic's {topic_config} overrides it."
    shown_default = declaration.shown_default
    if "{}" in shown_default:
        shown_default = shown_default.format(_in_words(declaration))
    return Setting(
        [declaration.option or "--" + declaration.field.replace("_", "-")],
        type=_parameter_type(declaration, config),
        default=declaration.default,
        show_default=shown_default or True,
        help=meaning,
    )


def _in_words(declaration: Declaration) -> str:
    """Return a numeric default as a person would say it, such as "7 days" or "no limit"."""
    value = declaration.default
    assert isinstance(value, int), "only numbers have words"
    if value in (-1, INT_MAX):
        return "no limit"
    if declaration.unit is Unit.BYTES:
        return f"{value / 1024**2:g} MiB"
    seconds = value * (MINUTE if declaration.unit is Unit.MINUTES else MILLISECOND)
    for word, length in _DURATION_WORDS.items():
        if seconds % length == 0:
            return counted(int(seconds / length), word)
    return f"{value} ms"


def _parameter_type(
    declaration: Declaration, config: BrokerConfig | None
) -> click.ParamType[object]:
    if isinstance(declaration.default, bool):
        return click.BOOL
    if declaration.choices:
        return Word(declaration.choices)
    if config and config.type is ConfigType.STRING:
        return ParsedValue(declaration.metavar, partial(_read_string, config))
    # The defaults of topics are checked against the broker configs, which the declarations precede.
    read = _read_topic_defaults if declaration.field == "topic_defaults" else declaration.read
    if read is not None:
        return ParsedValue(declaration.metavar, read)
    least, most = config.integer_range if config else declaration.limits
    match declaration.unit:
        case Unit.BYTES:
            return Size(least, most)
        case Unit.MILLISECONDS:
            return WholeDuration(MILLISECOND, least, most)
        case Unit.MINUTES:
            return WholeDuration(MINUTE, least, most)
        case Unit.SECONDS:
            return Duration(least / 1000 if config else least)
        case Unit.NONE:
            return Integer(least, most)


def _read_plan(text: str) -> object:
    from tidings.trouble.planning.plan import read_plan  # noqa: PLC0415 -- only for --trouble

    return read_plan(text)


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
            defaults[name] = broker_configs[name].parse(plain_config(name, value))
        except InvalidConfig as error:
            raise InvalidRequest(f"{error}.") from error
    return tuple(defaults.items())


_FIELDS = [(field, option_of(declaration)) for field, declaration in DECLARATIONS.items()]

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
    QUEUE_SETTING,
    *(setting for _, setting in _FIELDS),
    *CONSOLE_SETTINGS,
    *REGISTRY_SETTINGS,
    *REST_PROXY_SETTINGS,
    *TABLES_SETTINGS,
    HTTP_FOLLOWS_LISTENERS,
    HTTP_ANONYMOUS,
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
