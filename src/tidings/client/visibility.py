"""Finds out whether a user sees all topics, groups or transactional ids.

Brokers silently leave out of their lists what the user may not describe.
"""

from collections.abc import Sequence

from kio.schema.errors import ErrorCode

from tidings.client.acls import acls
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.protocol.security.acls import AclFilter, PatternType, ResourceType

DESCRIBE_ALL = {
    ResourceType.TOPIC: "Describe on all topics",
    ResourceType.GROUP: "Describe on all groups",
    ResourceType.TRANSACTIONAL_ID: "Describe on all transactional ids",
}
DESCRIBE_CLUSTER = "Describe on the cluster"

_UNUSED_NAME = "_tidings-permission-check"
"""A name, or the end of one, that no ACL is expected to have."""

_AUTHORIZED = (
    ErrorCode.none,
    ErrorCode.coordinator_load_in_progress,
    ErrorCode.coordinator_not_available,
    ErrorCode.group_id_not_found,
    ErrorCode.invalid_topic_exception,
    ErrorCode.leader_not_available,
    ErrorCode.not_coordinator,
    ErrorCode.transactional_id_not_found,
    ErrorCode.unknown_topic_or_partition,
)
"""The results that a broker gives only after it has checked the ACLs."""


async def missing_right(cluster: Cluster, kind: ResourceType) -> str | None:
    """Return None if a list of this kind is known to omit nothing, or else the right to grant.

    The broker decides: it is asked about a name that no ACL has, and about one name for each ACL.
    """
    if not await _may_describe(cluster, kind, [_UNUSED_NAME]):
        return DESCRIBE_ALL[kind]
    if not cluster.first.serves("describe_acls"):
        return DESCRIBE_CLUSTER
    try:
        entries = await acls(cluster, AclFilter(resource_type=kind))
    except BrokerRefused as refused:
        # Without the ACLs, an exception for some names would go unnoticed.
        return None if refused.code is ErrorCode.security_disabled else DESCRIBE_CLUSTER
    names = {
        acl.resource_name + (_UNUSED_NAME if acl.pattern_type is PatternType.PREFIXED else "")
        for acl in entries
    }
    return None if await _may_describe(cluster, kind, sorted(names)) else DESCRIBE_ALL[kind]


async def _may_describe(cluster: Cluster, kind: ResourceType, names: Sequence[str]) -> bool:
    if kind is ResourceType.TOPIC:
        codes = [topic.error_code for topic in (await cluster.metadata(names)).topics]
    elif kind is ResourceType.GROUP:
        groups = (await cluster.first.ask("describe_groups", groups=names)).groups
        codes = [group.error_code for group in groups]
    else:
        response = await cluster.first.ask("describe_transactions", transactional_ids=names)
        codes = [state.error_code for state in response.transaction_states]
    return all(code in _AUTHORIZED for code in codes)
