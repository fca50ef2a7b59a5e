"""Tells the operator what a copy from Kafka lacks besides records, and what to do about it."""

from collections.abc import Iterator, Mapping, Sequence

from kio.schema.errors import ErrorCode

from tidings.data.schemas.topic_records import TOPIC as SCHEMAS_TOPIC
from tidings.deployment.stored_retention import NO_COMPACTION
from tidings.kafka.configs.broker_configs import CLUSTER_CONFIGS
from tidings.maintenance.kafka_copy.configs import has_cleaner
from tidings.maintenance.kafka_copy.snapshot import Snapshot, listed
from tidings.maintenance.kafka_copy.source import ACLS, BROKER_CONFIGS, QUOTAS, Refusal
from tidings.protocol.security.acls import DOCUMENTS as ACL_DOCUMENTS

USERS = "user names"
"""The subject of the optional read of SCRAM users."""

_CLIENT_DEFAULTS = ("auto.create.topics.enable", "num.partitions", "message.max.bytes")
"""The broker configs on which applications most often rely."""


def leftovers(
    snapshot: Snapshot,
    refusals: Mapping[str, Refusal],
    broker_configs: Mapping[str, str],
    users: Sequence[str],
) -> Iterator[str]:
    """Describe everything that the copy cannot read, or that does not belong to the data."""
    if any(name.startswith(ACL_DOCUMENTS) for name in snapshot.documents):
        yield "Copied: the ACLs. Start the brokers with --super-users to enforce them."
    for subject in (ACLS, QUOTAS, BROKER_CONFIGS, USERS):
        if subject in refusals and refusals[subject].code is not ErrorCode.security_disabled:
            yield _describe_refusal(subject, refusals[subject])
    yield (
        "Not copied: passwords and delegation tokens. Create users with --users-file or `tidings "
        f"users`{f': {listed(users)}' if users else ''}."
    )
    yield "Not copied: group members and transactional ids. Restart the clients."
    changed = [
        f"{name}={broker_configs[name]}"
        for name in _CLIENT_DEFAULTS
        if broker_configs.get(name) not in (None, CLUSTER_CONFIGS[name].default)
    ]
    yield (
        "Not copied: group configs, and broker configs other than retention"
        f"{f', such as {listed(changed)}' if changed else ''}. Set them on the new brokers. Copied "
        "topics keep the values that they inherited."
    )
    if not has_cleaner(broker_configs):
        yield (
            "The source has log.cleaner.enable=false, so the copy compacts nothing either. To "
            f"compact a topic, remove its {' and '.join(NO_COMPACTION)}."
        )
    if SCHEMAS_TOPIC not in snapshot.topics:
        yield (
            f"Not copied: schemas, for lack of a topic {SCHEMAS_TOPIC}. If a registry keeps them "
            "elsewhere, register them with their ids in the IMPORT mode."
        )
    yield from snapshot.notes


def _describe_refusal(subject: str, refusal: Refusal) -> str:
    if refusal.code is ErrorCode.cluster_authorization_failed:
        text = (
            f"Not copied: {subject}, which this user may not see. Allow it Describe and "
            "DescribeConfigs on the cluster, and restart the copy."
        )
    else:
        text = f"Not copied: {subject}, because the read failed: {refusal.reason}."
    if subject == BROKER_CONFIGS:
        text += " New topics and group offsets do not expire until you set a retention."
    return text
