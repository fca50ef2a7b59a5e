"""Asks a Tidings cluster for the state of a share group's jobs."""

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.errors import check
from tidings.protocol.share_status import SHARE_STATUS_RESOURCE, ShareStatus


async def share_status(cluster: Cluster, group: str) -> ShareStatus | None:
    """Return the state of a share group's jobs; None from Kafka, and from Tidings before 0.8.0.

    A group without start offsets has no partitions.

    Raises:
        BrokerRefused: The user may not describe the group.
        Unavailable: The broker did not respond.
    """
    resource = {
        "resource_type": SHARE_STATUS_RESOURCE,
        "resource_name": group,
        "configuration_keys": None,
    }
    response = await cluster.first.ask(
        "describe_configs", resources=[resource], include_synonyms=False
    )
    (result,) = response.results
    if result.error_code == ErrorCode.invalid_request:
        return None
    check(f"group {group}", result.error_code, result.error_message)
    return msgspec.json.decode(result.configs[0].value, type=ShareStatus)
