"""The table of topic configs, and `TopicConfig`: the typed values that apply to one topic.

Some configs take effect. Others are accepted without effect, because Tidings already behaves as
they request. The rest accept only their default, because another value could not be honored. Lower
bounds are easy to honor ("a tombstone stays at least this long"), so they are accepted where upper
bounds are rejected. Names, types, defaults and limits match DescribeConfigs of Apache Kafka 4.4.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.config_type import Config, ConfigType, Deletes, Removal, Treatment
from tidings.inputs.record_formats import FORMATS_CONFIG, parse_formats
from tidings.inputs.type_hints import TYPES_CONFIG, parse_hints

UNLIMITED = -1
"""The value of a time or size limit that means no limit."""

BLOB_LINGER = "blob.linger.ms"
BLOB_MERGE_AGE = "blob.merge.age.ms"
DEAD_LETTERS_ENABLE = "errors.deadletterqueue.group.enable"
RETENTION_GROUPS = "retention.share.groups"
TABLE_ENABLE = "table.enable"
TABLE_REBUILD = "table.rebuild"

RESOLVED_MAX = 1024
"""The maximum number of distinct topic configs that `TopicDefaults` caches."""

_FOREVER = str(2**63 - 1)

_ROWS = (
    Config(
        name="cleanup.policy",
        type=ConfigType.LIST,
        default="delete",
        treatment=Treatment.OBEYED,
        broker_name="log.cleanup.policy",
        meaning=(
            "With 'delete', retention removes old records. With 'compact', the latest record of"
            " each key is kept, and records without a key are rejected. They can be combined."
        ),
        choices=("compact", "delete"),
        deletes=Deletes(Removal.RETENTION, keeps_all=""),
    ),
    Config(
        name="compression.gzip.level",
        type=ConfigType.INT,
        default="-1",
        treatment=Treatment.OBEYED,
        broker_name="compression.gzip.level",
        meaning="The level for batches that the broker compresses with gzip.",
        minimum=-1,
        maximum=9,
        excluded=0,
    ),
    Config(
        name="compression.lz4.level",
        type=ConfigType.INT,
        default="9",
        treatment=Treatment.OBEYED,
        broker_name="compression.lz4.level",
        meaning="The level for batches that the broker compresses with lz4.",
        minimum=1,
        maximum=17,
    ),
    Config(
        name="compression.type",
        type=ConfigType.STRING,
        default="producer",
        treatment=Treatment.OBEYED,
        broker_name="compression.type",
        meaning=(
            "The compression of stored batches. 'producer' keeps the producer's codec; any other "
            "value makes the broker recompress batches that use a different codec."
        ),
        choices=("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
    ),
    Config(
        name="compression.zstd.level",
        type=ConfigType.INT,
        default="3",
        treatment=Treatment.OBEYED,
        broker_name="compression.zstd.level",
        meaning="The level for batches that the broker compresses with zstd.",
        minimum=-131072,
        maximum=22,
    ),
    Config(
        name="delete.retention.ms",
        type=ConfigType.LONG,
        default="86400000",
        treatment=Treatment.OBEYED,
        broker_name="log.cleaner.delete.retention.ms",
        meaning=(
            "How long a tombstone is kept after its first compaction. The"
            " next compaction after that removes it."
        ),
        minimum=0,
        deletes=Deletes(Removal.TOMBSTONES, keeps_all=_FOREVER),
    ),
    Config(
        name=DEAD_LETTERS_ENABLE,
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning="Whether share groups may write their dead letters to this topic.",
    ),
    Config(
        name="file.delete.delay.ms",
        type=ConfigType.LONG,
        default="60000",
        treatment=Treatment.ACCEPTED,
        broker_name="log.segment.delete.delay.ms",
        meaning="Partitions have no segment files.",
        minimum=0,
    ),
    Config(
        name="flush.messages",
        type=ConfigType.LONG,
        default="9223372036854775807",
        treatment=Treatment.ACCEPTED,
        broker_name="log.flush.interval.messages",
        meaning="Every record is on disk before it is acknowledged.",
        minimum=1,
    ),
    Config(
        name="flush.ms",
        type=ConfigType.LONG,
        default="9223372036854775807",
        treatment=Treatment.ACCEPTED,
        broker_name="log.flush.interval.ms",
        meaning="Every record is on disk before it is acknowledged.",
        minimum=0,
    ),
    Config(
        name="follower.replication.throttled.replicas",
        type=ConfigType.LIST,
        default="",
        treatment=Treatment.ACCEPTED,
        broker_name=None,
        meaning="Brokers hold no replicas.",
    ),
    Config(
        name="index.interval.bytes",
        type=ConfigType.INT,
        default="4096",
        treatment=Treatment.ACCEPTED,
        broker_name="log.index.interval.bytes",
        meaning="Partitions have no segment files.",
        minimum=0,
    ),
    Config(
        name="leader.replication.throttled.replicas",
        type=ConfigType.LIST,
        default="",
        treatment=Treatment.ACCEPTED,
        broker_name=None,
        meaning="Brokers hold no replicas.",
    ),
    Config(
        name="local.retention.bytes",
        type=ConfigType.LONG,
        default="-2",
        treatment=Treatment.ACCEPTED,
        broker_name="log.local.retention.bytes",
        meaning="There is no tiered storage.",
        minimum=-2,
    ),
    Config(
        name="local.retention.ms",
        type=ConfigType.LONG,
        default="-2",
        treatment=Treatment.ACCEPTED,
        broker_name="log.local.retention.ms",
        meaning="There is no tiered storage.",
        minimum=-2,
    ),
    Config(
        name="max.compaction.lag.ms",
        type=ConfigType.LONG,
        default="9223372036854775807",
        treatment=Treatment.OBEYED,
        broker_name="log.cleaner.max.compaction.lag.ms",
        meaning="A partition is compacted when its oldest uncompacted record reaches this age.",
        minimum=1,
        deletes=Deletes(Removal.COMPACTION, keeps_all=_FOREVER),
    ),
    Config(
        name="max.decompressed.message.bytes",
        type=ConfigType.INT,
        default="2147483639",
        treatment=Treatment.OBEYED,
        broker_name="max.decompressed.message.bytes",
        meaning="The largest record that a compressed batch may contain, after decompression.",
        minimum=1,
        maximum=2147483639,
    ),
    Config(
        name="max.message.bytes",
        type=ConfigType.INT,
        default="1048588",
        treatment=Treatment.OBEYED,
        broker_name="message.max.bytes",
        meaning="The largest record batch that a producer may send, after compression.",
        minimum=0,
    ),
    Config(
        name="message.timestamp.after.max.ms",
        type=ConfigType.LONG,
        default="3600000",
        treatment=Treatment.OBEYED,
        broker_name="log.message.timestamp.after.max.ms",
        meaning="How far in the future a record's timestamp may be.",
        minimum=0,
    ),
    Config(
        name="message.timestamp.before.max.ms",
        type=ConfigType.LONG,
        default="9223372036854775807",
        treatment=Treatment.OBEYED,
        broker_name="log.message.timestamp.before.max.ms",
        meaning="How far in the past a record's timestamp may be.",
        minimum=0,
    ),
    Config(
        name="message.timestamp.type",
        type=ConfigType.STRING,
        default="CreateTime",
        treatment=Treatment.OBEYED,
        broker_name="log.message.timestamp.type",
        meaning="Whether records keep the producer's timestamp or get the broker's append time.",
        choices=("CreateTime", "LogAppendTime"),
    ),
    Config(
        name="min.cleanable.dirty.ratio",
        type=ConfigType.DOUBLE,
        default="0.5",
        treatment=Treatment.OBEYED,
        broker_name="log.cleaner.min.cleanable.ratio",
        meaning="A partition is compacted when more than this fraction of its bytes is "
        "uncompacted.",
        minimum=0,
        maximum=1,
        deletes=Deletes(Removal.COMPACTION, keeps_all="1.0"),
    ),
    Config(
        name="min.compaction.lag.ms",
        type=ConfigType.LONG,
        default="0",
        treatment=Treatment.OBEYED,
        broker_name="log.cleaner.min.compaction.lag.ms",
        meaning="Compaction stops at the first record that is younger than this.",
        minimum=0,
        deletes=Deletes(Removal.COMPACTION, keeps_all=_FOREVER),
    ),
    Config(
        name="min.insync.replicas",
        type=ConfigType.INT,
        default="1",
        treatment=Treatment.ACCEPTED,
        broker_name="min.insync.replicas",
        meaning="The stores provide replication.",
        minimum=1,
    ),
    Config(
        name="preallocate",
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.ACCEPTED,
        broker_name="log.preallocate",
        meaning="Partitions have no segment files.",
    ),
    Config(
        name="remote.copy.lag.bytes",
        type=ConfigType.LONG,
        default="-1",
        treatment=Treatment.ACCEPTED,
        broker_name="log.remote.copy.lag.bytes",
        meaning="There is no tiered storage.",
        minimum=-1,
    ),
    Config(
        name="remote.copy.lag.ms",
        type=ConfigType.LONG,
        default="0",
        treatment=Treatment.ACCEPTED,
        broker_name="log.remote.copy.lag.ms",
        meaning="There is no tiered storage.",
        minimum=-1,
    ),
    Config(
        name="remote.log.copy.disable",
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.ACCEPTED,
        broker_name=None,
        meaning="There is no tiered storage.",
    ),
    Config(
        name="remote.log.delete.on.disable",
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.ACCEPTED,
        broker_name=None,
        meaning="There is no tiered storage.",
    ),
    Config(
        name="remote.storage.enable",
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.DEFAULT_ONLY,
        broker_name=None,
        meaning="there is no tiered storage",
    ),
    Config(
        name="retention.bytes",
        type=ConfigType.LONG,
        default="-1",
        treatment=Treatment.OBEYED,
        broker_name="log.retention.bytes",
        meaning="The maximum size to retain per partition; -1 for no limit.",
        deletes=Deletes(Removal.RETENTION, keeps_all=str(UNLIMITED)),
    ),
    Config(
        name="retention.ms",
        type=ConfigType.LONG,
        default="604800000",
        treatment=Treatment.OBEYED,
        broker_name="log.retention.ms",
        meaning="How long records are kept; -1 keeps them forever.",
        minimum=-1,
        deletes=Deletes(Removal.RETENTION, keeps_all=str(UNLIMITED)),
    ),
    Config(
        name="segment.bytes",
        type=ConfigType.INT,
        default="1073741824",
        treatment=Treatment.OBEYED,
        broker_name="log.segment.bytes",
        meaning=(
            "Records can be compacted once this many bytes follow them. Partitions have no segment"
            " files."
        ),
        minimum=1048576,
        deletes=Deletes(Removal.COMPACTION, keeps_all=str(2**31 - 1)),
    ),
    Config(
        name="segment.index.bytes",
        type=ConfigType.INT,
        default="10485760",
        treatment=Treatment.ACCEPTED,
        broker_name="log.index.size.max.bytes",
        meaning="Partitions have no segment files.",
        minimum=4,
    ),
    Config(
        name="segment.jitter.ms",
        type=ConfigType.LONG,
        default="0",
        treatment=Treatment.ACCEPTED,
        broker_name="log.roll.jitter.ms",
        meaning="Partitions have no segment files.",
        minimum=0,
    ),
    Config(
        name="segment.ms",
        type=ConfigType.LONG,
        default="604800000",
        treatment=Treatment.OBEYED,
        broker_name="log.roll.ms",
        meaning="Records can be compacted once they reach this age.",
        minimum=1,
        deletes=Deletes(Removal.COMPACTION, keeps_all=_FOREVER),
    ),
    Config(
        name="unclean.leader.election.enable",
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.ACCEPTED,
        broker_name="unclean.leader.election.enable",
        meaning="Brokers hold no replicas.",
    ),
)

_OWN_ROWS = (
    Config(
        name=BLOB_LINGER,
        type=ConfigType.INT,
        default="0",
        treatment=Treatment.OBEYED,
        broker_name="log.blob.linger.ms",
        meaning=(
            "How long records wait to share a blob with others, but at most a quarter of their"
            " request's timeout. They then never enter the order store. With 0, small batches do."
        ),
        minimum=0,
        maximum=5000,
    ),
    Config(
        name=BLOB_MERGE_AGE,
        type=ConfigType.LONG,
        default="-1",
        treatment=Treatment.OBEYED,
        broker_name="log.blob.merge.age.ms",
        meaning=(
            "The age at which small blobs are merged into large ones, or -1 for never. An older"
            " backup of only the order store then needs the deleted blobs."
        ),
        minimum=-1,
    ),
    Config(
        name=RETENTION_GROUPS,
        type=ConfigType.LIST,
        default="",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "The share groups that retention and compaction wait for. A record is kept until each"
            " of these groups has finished it."
        ),
        check=str,
        first_release=(0, 8),
    ),
    Config(
        name=TABLE_ENABLE,
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "Whether the topic is also an Iceberg table. If this is switched off, the table stays"
            " as it is."
        ),
    ),
    Config(
        name="table.interval",
        type=ConfigType.STRING,
        default="1m",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning="How often new records are added to the table.",
        minimum=1,
        maximum=86_400,
        is_duration=True,
    ),
    Config(
        name="table.retention",
        type=ConfigType.STRING,
        default=str(UNLIMITED),
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "How long the table keeps records, such as 30d; -1 for no limit. A file is dropped"
            " once its newest record has expired."
        ),
        minimum=3600,
        maximum=36_500 * 86_400,
        deletes=Deletes(Removal.TABLE, keeps_all=str(UNLIMITED)),
        is_duration=True,
    ),
    Config(
        name=FORMATS_CONFIG,
        type=ConfigType.STRING,
        default="",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "How to decode keys, values and headers that carry no schema id, such as key:long. "
            "It applies to the console, tidings consume, queries, exports and the table."
        ),
        check=parse_formats,
    ),
    Config(
        name=TYPES_CONFIG,
        type=ConfigType.STRING,
        default="",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "The types of fields in queries, exports and the table, such as value.total:double. "
            "An existing table field keeps its type until the table is rebuilt."
        ),
        check=parse_hints,
    ),
    Config(
        name=TABLE_REBUILD,
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "Requests a rewrite of the table with the types of table.types. The broker removes this"
            " config when it has finished."
        ),
    ),
)
"""Configs that Kafka does not have."""

TOPIC_NAME, RECORD_NAME = "TopicNameStrategy", "RecordNameStrategy"
_STRATEGIES = (TOPIC_NAME, RECORD_NAME, "TopicRecordNameStrategy")
_STRATEGY_PACKAGE = "io.confluent.kafka.serializers.subject."

_VALIDATION_NAMES = [
    (part, f"{vendor}.{part}.{switch}", f"{vendor}.{part}.subject.name.strategy")
    for vendor, switch in (("confluent", "schema.validation"), ("redpanda", "schema.id.validation"))
    for part in ("key", "value")
]
"""For each vendor: a part of a record, the config that validates it, and that of its strategy."""

VALIDATION_SWITCHES = tuple(switch for _, switch, _ in _VALIDATION_NAMES)
"""The configs that turn schema ID validation on."""

SWITCH_SYNONYMS = tuple(
    tuple(switch for own_part, switch, _ in _VALIDATION_NAMES if own_part == part)
    for part in ("key", "value")
)
"""For keys and for values, the two configs that turn validation on."""

STRATEGY_SYNONYMS = tuple(
    tuple(strategy for own_part, _, strategy in _VALIDATION_NAMES if own_part == part)
    for part in ("key", "value")
)
"""For keys and for values, the two configs that name the subject name strategy."""

VALIDATION_CONFIGS = {
    config.name: config
    for part, switch, strategy in _VALIDATION_NAMES
    for config in (
        Config(
            name=switch,
            type=ConfigType.BOOLEAN,
            default="false",
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning=f"Whether a record is rejected if its {part} has no registered schema.",
        ),
        Config(
            name=strategy,
            type=ConfigType.STRING,
            default=TOPIC_NAME if switch.startswith("redpanda") else _STRATEGY_PACKAGE + TOPIC_NAME,
            treatment=Treatment.OBEYED,
            broker_name=None,
            meaning=f"The subject under which the schema must be registered, for {switch}.",
            choices=(*_STRATEGIES, *(_STRATEGY_PACKAGE + name for name in _STRATEGIES)),
        ),
    )
}
"""The configs of schema ID validation, with the names that Confluent and Redpanda use."""

OWN_CONFIGS: dict[str, Config] = {config.name: config for config in _OWN_ROWS} | VALIDATION_CONFIGS
"""The configs that Kafka does not have, by name."""

TOPIC_CONFIGS: dict[str, Config] = {config.name: config for config in _ROWS} | OWN_CONFIGS
"""Every topic config, by name."""

TOPIC_CONFIG_OF = {row.broker_name: name for name, row in TOPIC_CONFIGS.items() if row.broker_name}
"""Maps each broker config to the topic config whose default it sets."""


class SchemaRule(NamedTuple):
    """Requires a registered schema for the `key` or `value` of each record."""

    part: str
    strategy: str
    """The subject name strategy, without its Java package."""


class TopicConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The effective value of each config that Tidings obeys. Fields are named after the configs."""

    configured: frozenset[str]
    """The names of the configs that are set for the topic or for all topics."""

    blob_linger_ms: int
    blob_merge_age_ms: int
    cleanup_policy: tuple[str, ...]
    compression_gzip_level: int
    compression_lz4_level: int
    compression_type: str
    compression_zstd_level: int
    delete_retention_ms: int
    errors_deadletterqueue_group_enable: bool
    max_compaction_lag_ms: int
    max_decompressed_message_bytes: int
    max_message_bytes: int
    message_timestamp_after_max_ms: int
    message_timestamp_before_max_ms: int
    message_timestamp_type: str
    min_cleanable_dirty_ratio: float
    min_compaction_lag_ms: int
    min_insync_replicas: int
    retention_bytes: int
    retention_ms: int
    retention_share_groups: tuple[str, ...]
    segment_bytes: int
    segment_ms: int
    table_enable: bool
    table_interval_ms: int
    table_rebuild: bool
    table_retention_ms: int
    table_types: str
    record_formats: str
    schema_rules: tuple[SchemaRule, ...]
    """The result of all `VALIDATION_CONFIGS`."""

    @property
    def compacts(self) -> bool:
        """Whether only the latest record of each key is kept."""
        return "compact" in self.cleanup_policy

    @property
    def deletes(self) -> bool:
        """Whether records are deleted by age and size."""
        return "delete" in self.cleanup_policy


def field_of(config: Config) -> str:
    """Return the name of a config's field in `TopicConfig`."""
    return config.name.replace(".", "_") + ("_ms" if config.is_duration else "")


_FIELDS = TopicConfig.__struct_fields__
_RESOLVED = [config for config in TOPIC_CONFIGS.values() if field_of(config) in _FIELDS]


class TopicDefaults:
    """Resolves a topic's config: its overrides, then the cluster's defaults, then Kafka's."""

    def __init__(self, static: Mapping[str, str] | None = None) -> None:
        """`static` holds defaults that apply unless `update` replaces them."""
        self._static = self.configured = static or {}
        """The defaults that the cluster sets, by name."""
        self._resolved: dict[tuple[tuple[str, str], ...], TopicConfig] = {}

    def update(self, defaults: Mapping[str, str]) -> None:
        """Replace the defaults of the previous call."""
        self.configured = {**self._static, **defaults}
        self._resolved.clear()

    def resolve(self, overrides: Mapping[str, str]) -> TopicConfig:
        """Return the config of a topic. A malformed stored value counts as not set."""
        key = tuple(overrides.items())
        resolved = self._resolved.get(key)
        if resolved is None:
            if len(self._resolved) >= RESOLVED_MAX:
                self._resolved.clear()
            values = {field_of(config): self._value(config, overrides) for config in _RESOLVED}
            configured = frozenset([*overrides, *self.configured])
            rules = self._schema_rules(overrides)
            resolved = TopicConfig(configured=configured, schema_rules=rules, **values)
            self._resolved[key] = resolved
        return resolved

    def _schema_rules(self, overrides: Mapping[str, str]) -> tuple[SchemaRule, ...]:
        """Return the rules. The vendors' names are synonyms, and a topic's own configs win."""
        values = {name: self._value(row, overrides) for name, row in VALIDATION_CONFIGS.items()}
        strategies = {
            part: values[name].removeprefix(_STRATEGY_PACKAGE)
            for source in (self.configured, overrides)
            for part, _, name in _VALIDATION_NAMES
            if name in source
        }
        own_parts = [part for part, switch, _ in _VALIDATION_NAMES if switch in overrides]
        parts = dict.fromkeys(
            part
            for part, switch, _ in _VALIDATION_NAMES
            if values[switch] and (switch in overrides or part not in own_parts)
        )
        return tuple(SchemaRule(part, strategies.get(part, TOPIC_NAME)) for part in parts)

    def _value(self, config: Config, overrides: Mapping[str, str]) -> Any:  # noqa: ANN401
        for source in (overrides, self.configured):
            if config.name in source:
                with suppress(ValueError, InvalidRequest):
                    return config.value_of(source[config.name])
        return config.value_of(config.default)


KAFKA_DEFAULTS = TopicDefaults().resolve({})
"""The config of a topic for which nothing is set."""
