"""Defines all Kafka 4 topic configs and how Tidings treats them, plus Tidings-specific configs.

Some configs take effect. Others are accepted without effect, because Tidings already behaves as
they request. The rest accept only their default, because another value could not be honored. Lower
bounds are easy to honor ("a tombstone stays at least this long"), so they are accepted where upper
bounds are rejected. Names, types, defaults and limits match DescribeConfigs of Apache Kafka 4.4.
"""

from collections.abc import Mapping

from tidings import extras
from tidings.inputs.type_hints import TYPES_CONFIG, parse_hints
from tidings.topics.config_type import Config, ConfigType, InvalidConfig, Treatment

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
    ),
    Config(
        name="errors.deadletterqueue.group.enable",
        type=ConfigType.BOOLEAN,
        default="false",
        treatment=Treatment.ACCEPTED,
        broker_name=None,
        meaning="Share groups have no dead-letter queues.",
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
    ),
    Config(
        name="min.compaction.lag.ms",
        type=ConfigType.LONG,
        default="0",
        treatment=Treatment.OBEYED,
        broker_name="log.cleaner.min.compaction.lag.ms",
        meaning="Compaction stops at the first record that is younger than this.",
        minimum=0,
    ),
    Config(
        name="min.insync.replicas",
        type=ConfigType.INT,
        default="1",
        treatment=Treatment.ACCEPTED,
        broker_name="min.insync.replicas",
        meaning=("The stores provide replication. The value can be at most the number of brokers."),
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
        minimum=-1,
    ),
    Config(
        name="retention.ms",
        type=ConfigType.LONG,
        default="604800000",
        treatment=Treatment.OBEYED,
        broker_name="log.retention.ms",
        meaning="How long records are kept; -1 keeps them forever.",
        minimum=-1,
    ),
    Config(
        name="segment.bytes",
        type=ConfigType.INT,
        default="1073741824",
        treatment=Treatment.OBEYED,
        broker_name="log.segment.bytes",
        meaning=(
            "Records can be compacted once this many bytes follow them, or their index page is"
            " complete. Partitions have no segment files."
        ),
        minimum=1048576,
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
        meaning=(
            "Records can be compacted once they reach this age, or their index page is complete."
            " Partitions have no segment files."
        ),
        minimum=1,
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

UNLIMITED = "-1"
"""The config value that means no limit."""

_OWN_ROWS = (
    Config(
        name="table.enable",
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
        default=UNLIMITED,
        treatment=Treatment.OBEYED,
        broker_name=None,
        meaning=(
            "How long the table keeps records, such as 30d; -1 for no limit. A file is dropped"
            " once its newest record has expired."
        ),
        minimum=3600,
        maximum=36_500 * 86_400,
        is_duration=True,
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
        name="table.rebuild",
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

TABLE_ENABLE, TABLE_INTERVAL, TABLE_RETENTION, TABLE_TYPES, TABLE_REBUILD = (
    config.name for config in _OWN_ROWS
)

MIN_INSYNC_REPLICAS = "min.insync.replicas"

REPLICATION_FACTOR = "replication.factor"
"""The key under which a topic's replication factor is stored with its configs.

Kafka has no such config, so clients neither see nor change it.
"""

OWN_CONFIGS: dict[str, Config] = {config.name: config for config in _OWN_ROWS}
"""The configs that Kafka does not have, by name."""

TOPIC_CONFIGS: dict[str, Config] = {config.name: config for config in _ROWS} | OWN_CONFIGS
"""Every topic config, by name."""


def parse_configs(configs: Mapping[str, str | None], *, broker_count: int = 1) -> dict[str, str]:
    """Validate a topic's configs, and return their stored form.

    Errors start with Kafka's wording, which tools match. `broker_count` is the number of brokers in
    the cluster.

    Raises:
        InvalidConfig: A name is unknown, or a value is missing, malformed or unsupported.
    """
    missing = [name for name, value in configs.items() if value is None]
    if missing:
        raise InvalidConfig(f"Null value not supported for topic configs: {','.join(missing)}")
    for name in configs:
        if name not in TOPIC_CONFIGS:
            raise InvalidConfig(f"Unknown topic config name: {name}")
    parsed = {
        name: TOPIC_CONFIGS[name].parse(value)
        for name, value in configs.items()
        if value is not None
    }
    check_replicas(parsed, broker_count)
    check_lags(parsed)
    if parsed.get(TABLE_ENABLE) == "true" and not extras.TABLES.is_installed():
        raise InvalidConfig(
            "Invalid value true for configuration table.enable: "
            + extras.TABLES.missing_message("Writing Iceberg tables")
        )
    return parsed


def check_lags(configs: Mapping[str, str]) -> None:
    """Check that the compaction lags are consistent.

    Raises:
        InvalidConfig: The minimum lag exceeds the maximum.
    """
    least, most = (
        int(configs.get(name, TOPIC_CONFIGS[name].default))
        for name in ("min.compaction.lag.ms", "max.compaction.lag.ms")
    )
    if least > most:
        raise InvalidConfig(
            f"conflict topic config setting min.compaction.lag.ms ({least}) > "
            f"max.compaction.lag.ms ({most})"
        )


def check_replicas(configs: Mapping[str, str], broker_count: int) -> None:
    """Check that `min.insync.replicas` is at most the number of brokers.

    Raises:
        InvalidConfig: `min.insync.replicas` is too high.
    """
    min_insync = configs.get(MIN_INSYNC_REPLICAS, "1")
    if int(min_insync) > broker_count:
        raise InvalidConfig(
            f"Invalid value {min_insync} for configuration {MIN_INSYNC_REPLICAS}: "
            f"the cluster has {broker_count} broker(s)"
        )


def own_configs(configs: Mapping[str, str]) -> dict[str, str]:
    """Return the stored configs that clients have set, omitting internal entries."""
    return {name: value for name, value in configs.items() if name in TOPIC_CONFIGS}


def stored_configs(configs: Mapping[str, str], factor: int) -> dict[str, str]:
    """Return the configs to store for a new topic, including its replication factor."""
    return {**configs, REPLICATION_FACTOR: str(factor)} if factor > 1 else dict(configs)


def replication_factor(configs: Mapping[str, str]) -> int:
    """Return the replication factor of a topic with these stored configs."""
    return int(configs.get(REPLICATION_FACTOR, "1"))
