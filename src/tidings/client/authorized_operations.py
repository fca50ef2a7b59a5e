"""The authorized operations that brokers report for the current user (KIP-430)."""

from tidings.client.cluster import Cluster
from tidings.protocol.security.acls import Operation

_NOT_REPORTED = -(2**31)
"""The value sent by brokers that do not report authorized operations."""


async def may_describe_cluster(cluster: Cluster) -> bool:
    """Whether the user may describe the cluster. True if the broker does not report permissions.

    Raises:
        Unavailable: A broker did not respond.
    """
    if not cluster.first.serves("describe_cluster"):
        return True
    response = await cluster.first.ask(
        "describe_cluster", include_cluster_authorized_operations=True
    )
    return _has(response.cluster_authorized_operations, Operation.DESCRIBE)


async def may_read(cluster: Cluster, topic: str) -> bool:
    """Whether the user may read a topic.

    Returns False if the topic is missing or has a metadata error, and True if the broker does not
    report permissions.

    Raises:
        Unavailable: A broker did not respond.
    """
    response = await cluster.first.ask(
        "metadata",
        topics=[{"name": topic}],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    (described,) = response.topics
    if described.error_code:
        return False
    return _has(getattr(described, "topic_authorized_operations", _NOT_REPORTED), Operation.READ)


def _has(operations: int, operation: Operation) -> bool:
    return operations == _NOT_REPORTED or bool(operations >> operation & 1)
