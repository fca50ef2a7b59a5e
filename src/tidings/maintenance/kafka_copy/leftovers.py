"""Tells the operator what a copy from Kafka lacks, and what to do about it."""

from collections.abc import Iterable, Mapping

from kio.schema.errors import ErrorCode

from tidings.client.acls import acls
from tidings.client.errors import BrokerRefused
from tidings.client.users import users
from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.engine.log import Log
from tidings.kafka.configs.broker_configs import CLUSTER_CONFIGS
from tidings.maintenance.kafka_copy.snapshot import Snapshot
from tidings.maintenance.kafka_copy.source import KafkaSource
from tidings.protocol.security.acls import AclFilter

LISTED_NAMES_MAX = 10

_CLIENT_DEFAULTS = ("auto.create.topics.enable", "num.partitions", "message.max.bytes")
"""The broker configs on which applications most often rely."""


def listed(names: Iterable[str]) -> str:
    """Join the first names for a message."""
    ordered = sorted(names)
    more = len(ordered) - LISTED_NAMES_MAX
    return ", ".join(ordered[:LISTED_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")


async def warn_of_leftovers(
    source: KafkaSource, snapshot: Snapshot, broker_configs: Mapping[str, str]
) -> None:
    """Warn of everything that no client can read, or that does not belong to the data."""
    if await _has_authorizer(source):
        source.warn(
            "The source has ACLs, which can hide topics and groups from the copy without an error. "
            "Copy as a super user. Brokers enforce the copied ACLs only with --super-users."
        )
    names = await source.optional(
        "describe_user_scram_credentials", "user names", lambda: users(source.cluster)
    )
    source.warn(
        "Not copied: passwords and delegation tokens. Create users with --users-file or `tidings "
        f"users`{f': {listed(names)}' if names else ''}."
    )
    source.warn("Not copied: group members and transactional ids. Restart the clients.")
    changed = [
        f"{name}={broker_configs[name]}"
        for name in _CLIENT_DEFAULTS
        if broker_configs.get(name) not in (None, CLUSTER_CONFIGS[name].default)
    ]
    source.warn(
        "Not copied: group configs, and broker configs other than retention"
        f"{f', such as {listed(changed)}' if changed else ''}. Set them on the new brokers. Copied "
        "topics keep the values that they inherited."
    )
    if SCHEMAS_TOPIC not in snapshot.topics:
        source.warn(
            f"Not copied: schemas, for lack of a topic {SCHEMAS_TOPIC}. If a registry keeps them "
            "elsewhere, register them with their ids in the IMPORT mode."
        )


async def _has_authorizer(source: KafkaSource) -> bool:
    try:
        if source.cluster.first.serves("describe_acls"):
            await acls(source.cluster, AclFilter())
    except BrokerRefused as refused:
        return refused.code is not ErrorCode.security_disabled
    return True


async def warn_of_expired(source: KafkaSource, log: Log, now_ms: int) -> None:
    """Warn of records that Kafka still has only because it deletes whole segments."""
    topics = set()
    for name, partition in list(log.state.partitions.items()):
        config = log.config_of(log.state.topics[name.topic])
        if name.topic in topics or not config.deletes or not partition.size_bytes:
            continue
        if 0 <= config.retention_bytes < partition.size_bytes:
            topics.add(name.topic)
        elif config.retention_ms >= 0:
            for oldest in await log.fetch(name, partition.log_start_offset, 0):
                if oldest.max_timestamp_ms < now_ms - config.retention_ms:
                    topics.add(name.topic)
    if topics:
        source.warn(
            f"Some records of {listed(topics)} are beyond their retention. Kafka waits for the end "
            "of a segment, but Tidings deletes them when it starts. To keep them, raise the "
            "retention at the source before the copy ends."
        )
