"""Per-group configs, which clients may set even before the group exists (KIP-848).

The journal holds a small document for each group with configs. Other values come from the broker's
settings.
"""

from collections.abc import Mapping
from functools import cached_property, lru_cache

import msgspec

from tidings.core.sharing import BACKOFF_MS_MAX, SharingRules
from tidings.engine.log import Log
from tidings.errors import InvalidRequest
from tidings.inputs.config_type import Config, ConfigType, InvalidConfig, Treatment
from tidings.inputs.queues import (
    BACKOFF,
    DELIVERY_LIMIT,
    ISOLATION,
    LETTER_COPY,
    LETTER_TOPIC,
    LOCK_DURATION,
    MEMBER_LOCKS,
    OFFSET_RESET,
)
from tidings.inputs.times import read_duration_ms
from tidings.kafka.configs.config_documents import ConfigDocuments, decode_configs
from tidings.kafka.declarations import INT_MAX
from tidings.kafka.settings import DECLARED_CONFIGS, BrokerSettings, effective_value

DOCUMENTS = "group-configs/"
"""The document name prefix. Each document holds one group's configs."""

CACHED_SETTINGS_MAX = 1000
"""How many different sets of group configs are kept in their parsed form."""

_SESSION = "consumer.session.timeout.ms"
_HEARTBEAT = "consumer.heartbeat.interval.ms"
_ASSIGNMENT = "consumer.assignment.interval.ms"
_SHARE_ASSIGNMENT = "share.assignment.interval.ms"
_STREAMS_SESSION = "streams.session.timeout.ms"
_STREAMS_HEARTBEAT = "streams.heartbeat.interval.ms"
_STANDBYS = "streams.num.standby.replicas"
_INITIAL_DELAY = "streams.initial.rebalance.delay.ms"
_SHARE_SESSION = "share.session.timeout.ms"
_SHARE_HEARTBEAT = "share.heartbeat.interval.ms"
_LOCKS = "share.partition.max.record.locks"
_RENEWAL = "share.renew.acknowledge.enable"

READ_COMMITTED = "read_committed"
LATEST = "latest"
EARLIEST = "earliest"
BY_DURATION = "by_duration:"


def _config(
    name: str,
    default: str | int,
    meaning: str,
    *,
    kind: ConfigType = ConfigType.INT,
    limits: tuple[int | None, int | None] = (None, None),
    choices: tuple[str, ...] = (),
) -> Config:
    return Config(
        name=name,
        type=kind,
        default=str(default),
        treatment=Treatment.OBEYED,
        broker_name=f"group.{name}",
        meaning=meaning,
        minimum=limits[0],
        maximum=limits[1],
        choices=choices,
    )


_DEFAULTS = BrokerSettings()


def _of_setting(name: str) -> Config:
    """Define a group config whose default is a setting."""
    declaration = DECLARED_CONFIGS[f"group.{name}"]
    minimum, maximum = declaration.limits
    # A group may exceed the highest default, up to the highest value of its own bound.
    for bound in DECLARED_CONFIGS.values():
        if bound.bounds == name:
            maximum = bound.limits[1]
    return _config(
        name,
        str(effective_value(_DEFAULTS, declaration)),
        declaration.meaning,
        limits=(declaration.client_minimum or minimum, None if maximum == INT_MAX else maximum),
    )


def _without_effect(name: str, kind: ConfigType, default: str, reason: str) -> Config:
    return Config(
        name=name,
        type=kind,
        default=default,
        treatment=Treatment.ACCEPTED,
        broker_name=None,
        meaning=f"No effect, because {reason}.",
        minimum=0 if kind in (ConfigType.INT, ConfigType.LONG) else None,
        check=str,
    )


OFFLOADS = [f"{kind}.assignor.offload.enable" for kind in ("consumer", "share", "streams")]

_AT_ONCE = "a heartbeat computes the assignment at once"
_NO_WARM_UP = "there are no warm-up replicas"

INTERNAL_CONFIGS = {
    config.name: config
    for config in (
        *(_without_effect(name, ConfigType.BOOLEAN, "true", _AT_ONCE) for name in OFFLOADS),
        _without_effect("streams.acceptable.recovery.lag", ConfigType.LONG, "10000", _NO_WARM_UP),
        _without_effect("streams.num.warmup.replicas", ConfigType.INT, "2", _NO_WARM_UP),
        _without_effect("streams.task.offset.interval.ms", ConfigType.INT, "60000", _NO_WARM_UP),
    )
}
"""As in Kafka, DescribeConfigs lists these only for a group that sets them."""


def _check_dead_letter_topic(name: str) -> None:
    if name.startswith("__"):
        raise InvalidRequest("the name of a dead-letter topic must not start with '__'")


GROUP_CONFIGS: dict[str, Config] = {
    config.name: config
    for config in (
        _of_setting(_HEARTBEAT),
        _of_setting(_SESSION),
        _of_setting(_ASSIGNMENT),
        _of_setting(_SHARE_ASSIGNMENT),
        _of_setting(_SHARE_HEARTBEAT),
        _of_setting(_SHARE_SESSION),
        _of_setting(_STREAMS_HEARTBEAT),
        _of_setting(_STREAMS_SESSION),
        _of_setting(_STANDBYS),
        _of_setting(_INITIAL_DELAY),
        _without_effect("streams.assignment.interval.ms", ConfigType.INT, "0", _AT_ONCE),
        Config(
            name="streams.assignor.name",
            type=ConfigType.STRING,
            default="sticky",
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning="The assignor of a streams group.",
            choices=("sticky",),
        ),
        _without_effect(
            "streams.rack.aware.assignment.tags",
            ConfigType.LIST,
            "",
            "standby replicas are placed without regard to racks",
        ),
        _config(
            OFFSET_RESET,
            LATEST,
            "The initial position of a share group in a partition. For example, by_duration:PT1H "
            "starts one hour ago.",
            kind=ConfigType.STRING,
            choices=(LATEST, EARLIEST),
        ),
        _of_setting(LOCK_DURATION),
        _of_setting(DELIVERY_LIMIT),
        _of_setting(_LOCKS),
        _config(
            ISOLATION,
            "read_uncommitted",
            "Whether a share group gets records of open and aborted transactions.",
            kind=ConfigType.STRING,
            choices=("read_uncommitted", READ_COMMITTED),
        ),
        _config(
            _RENEWAL,
            "true",
            "Whether share consumers may renew their locks.",
            kind=ConfigType.BOOLEAN,
        ),
        Config(
            name=BACKOFF,
            type=ConfigType.INT,
            default="0",
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning="How long a share group waits before it redelivers a record. The delay doubles "
            "with each attempt, up to an hour. Kafka does not have this config.",
            minimum=0,
            maximum=BACKOFF_MS_MAX,
        ),
        Config(
            name=MEMBER_LOCKS,
            type=ConfigType.INT,
            default="0",
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning="How many records a member of a share group may hold at a time, and so get "
            "from one poll. With 0, the member's own settings decide. Kafka does not have this "
            "config.",
            minimum=0,
            maximum=10_000,
            first_release=(0, 8),
        ),
        Config(
            name=LETTER_TOPIC,
            type=ConfigType.STRING,
            default="",
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning="The topic that gets a dead letter for each record that a share group rejects, "
            "or delivers too often.",
            check=_check_dead_letter_topic,
        ),
        Config(
            name=LETTER_COPY,
            type=ConfigType.BOOLEAN,
            default="false",
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning="Whether a dead letter has the key and value of its record.",
        ),
    )
} | INTERNAL_CONFIGS
"""All group configs."""

SESSION_CONFIGS = (
    (_SESSION, _HEARTBEAT),
    (_SHARE_SESSION, _SHARE_HEARTBEAT),
    (_STREAMS_SESSION, _STREAMS_HEARTBEAT),
)
"""Pairs of session timeout and heartbeat interval configs. The interval must be the shorter."""


def defaults_of_groups(settings: BrokerSettings) -> dict[str, str]:
    """Return the default group configs."""
    return {
        name: str(effective_value(settings, declaration))
        if (declaration := DECLARED_CONFIGS.get(f"group.{name}"))
        else config.default
        for name, config in GROUP_CONFIGS.items()
    }


class GroupSettings(msgspec.Struct, frozen=True):
    """The effective settings of a group."""

    consumer_session_timeout_ms: int
    consumer_heartbeat_interval_ms: int
    consumer_assignment_interval_ms: int
    share_session_timeout_ms: int
    share_heartbeat_interval_ms: int
    share_assignment_interval_ms: int
    streams_session_timeout_ms: int
    streams_heartbeat_interval_ms: int
    streams_standby_count: int
    streams_initial_delay_ms: int
    sharing: SharingRules
    share_looks_back_ms: int | None
    """How far back a new share group starts reading; None for the earliest offset."""
    share_reads_committed: bool
    share_may_renew: bool
    dead_letter_topic: str
    """Empty if the group has none."""
    copies_to_letters: bool


class GroupConfigRules:
    """The defaults and limits that a broker's settings give to group configs."""

    def __init__(self, settings: BrokerSettings) -> None:
        self._settings = settings

    @cached_property
    def defaults(self) -> dict[str, str]:
        """The default configs. They are derived at first use, which keeps a reset cheap."""
        return defaults_of_groups(self._settings)

    def parse(self, configs: Mapping[str, str]) -> dict[str, str]:
        """Validate group configs from a client, and return them in their stored form.

        Raises:
            InvalidConfig: A config is unknown, invalid, or above this broker's maximum.
        """
        parsed = parse_group_configs(configs)
        for bound in DECLARED_CONFIGS.values():
            if (name := bound.bounds) not in parsed:
                continue
            # If the default exceeds the bound, clients may still set the default.
            maximum = max(getattr(self._settings, bound.field), int(self.defaults[name]))
            if int(parsed[name]) > maximum:
                raise InvalidConfig(
                    f"{name} must be at most {maximum}. For a higher value, start the brokers with "
                    f"a higher {bound.config}."
                )
        return parsed

    def check(self, configs: Mapping[str, str]) -> None:
        """Check that configs do not contradict each other.

        Raises:
            InvalidConfig: A heartbeat interval is not below its session timeout.
        """
        effective = {**self.defaults, **configs}
        for session, heartbeat in SESSION_CONFIGS:
            is_chosen = session in configs or heartbeat in configs
            if is_chosen and int(effective[session]) <= int(effective[heartbeat]):
                raise InvalidConfig(
                    f"{session} ({effective[session]}) must be above "
                    f"{heartbeat} ({effective[heartbeat]})"
                )


class GroupConfigs(GroupConfigRules, ConfigDocuments):
    """The configs of all groups."""

    def __init__(self, log: Log, settings: BrokerSettings) -> None:
        """`settings` provides the default values."""
        GroupConfigRules.__init__(self, settings)
        ConfigDocuments.__init__(self, log, DOCUMENTS)
        self.share_sessions_max = settings.group_share_max_share_sessions
        self._changed_defaults: dict[str, str] = {}
        self._settings_with = lru_cache(CACHED_SETTINGS_MAX)(
            lambda own: _settings_of(
                {**self.defaults, **self._changed_defaults, **decode_configs(own)}
            )
        )

    def set_changed_defaults(self, broker_configs: Mapping[str, str]) -> None:
        """Let the dynamic broker configs replace the defaults from the settings."""
        self._changed_defaults = {
            name: broker_configs[config.broker_name]
            for name, config in GROUP_CONFIGS.items()
            if config.broker_name and config.broker_name in broker_configs
        }
        self._settings_with.cache_clear()

    def of(self, group_id: str) -> GroupSettings:
        """Return the effective settings of a group."""
        return self._settings_with(self._content_of(group_id))

    async def set(self, group_id: str, configs: Mapping[str, str]) -> None:
        """Validate and set some configs of a group.

        Raises:
            InvalidRequest: A config is unknown or invalid.
        """
        try:
            await self.change(group_id, lambda _: self.parse(configs))
        except InvalidConfig as error:
            raise InvalidRequest(f"group {group_id}: {error}") from error


def parse_group_configs(configs: Mapping[str, str]) -> dict[str, str]:
    """Validate group configs, and return them in their stored form.

    Raises:
        InvalidConfig: A config is unknown, or its value is invalid.
    """
    unknown = [name for name in configs if name not in GROUP_CONFIGS]
    if unknown:
        raise InvalidConfig(f"Unknown group config name: {unknown[0]}")
    return {
        name: _parse_reset(value) if name == OFFSET_RESET else GROUP_CONFIGS[name].parse(value)
        for name, value in configs.items()
    }


def _parse_reset(reset: str) -> str:
    if not reset.startswith(BY_DURATION):
        return GROUP_CONFIGS[OFFSET_RESET].parse(reset)
    stored = BY_DURATION + reset.removeprefix(BY_DURATION).upper()
    _looks_back_ms(stored)
    return stored


def _looks_back_ms(reset: str) -> int | None:
    """Return how far back a new share group starts reading: 0 for LATEST, None for EARLIEST.

    Raises:
        InvalidConfig: The duration is malformed.
    """
    if not reset.startswith(BY_DURATION):
        return 0 if reset == LATEST else None
    duration_ms = read_duration_ms(reset.removeprefix(BY_DURATION))
    if duration_ms is None:
        raise InvalidConfig(
            f"{OFFSET_RESET}={reset}: use a duration such as {BY_DURATION}P1DT2H30M"
        )
    return duration_ms


def _settings_of(configs: Mapping[str, str]) -> GroupSettings:
    return GroupSettings(
        consumer_session_timeout_ms=int(configs[_SESSION]),
        consumer_heartbeat_interval_ms=int(configs[_HEARTBEAT]),
        consumer_assignment_interval_ms=int(configs[_ASSIGNMENT]),
        share_session_timeout_ms=int(configs[_SHARE_SESSION]),
        share_heartbeat_interval_ms=int(configs[_SHARE_HEARTBEAT]),
        share_assignment_interval_ms=int(configs[_SHARE_ASSIGNMENT]),
        streams_session_timeout_ms=int(configs[_STREAMS_SESSION]),
        streams_heartbeat_interval_ms=int(configs[_STREAMS_HEARTBEAT]),
        streams_standby_count=int(configs[_STANDBYS]),
        streams_initial_delay_ms=int(configs[_INITIAL_DELAY]),
        sharing=SharingRules(
            lock_ms=int(configs[LOCK_DURATION]),
            deliveries_max=int(configs[DELIVERY_LIMIT]),
            records_max=int(configs[_LOCKS]),
            backoff_ms=int(configs[BACKOFF]),
            has_dead_letters=bool(configs[LETTER_TOPIC]),
            member_locks_max=int(configs[MEMBER_LOCKS]),
        ),
        share_looks_back_ms=_looks_back_ms(configs[OFFSET_RESET]),
        share_reads_committed=configs[ISOLATION] == READ_COMMITTED,
        share_may_renew=configs[_RENEWAL] == "true",
        dead_letter_topic=configs[LETTER_TOPIC],
        copies_to_letters=configs[LETTER_COPY] == "true",
    )
