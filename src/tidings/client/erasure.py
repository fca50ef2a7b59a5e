"""Requests an erasure pass from a Tidings cluster, and follows it."""

from typing import TYPE_CHECKING

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.errors import check
from tidings.errors import InvalidRequest
from tidings.protocol.erasure import ERASURE_RESOURCE, ErasureStatus

if TYPE_CHECKING:
    from tidings.client.messages import (
        DescribeConfigsRequestResource,
        IncrementalAlterConfigsRequestResource,
    )

_SUBJECT = "erasure"


async def request_erasure(cluster: Cluster) -> ErasureStatus:
    """Request a pass, and return its first status.

    Raises:
        BrokerRefused: The user may not alter the cluster, or the broker cannot store the request.
        InvalidRequest: The broker does not know this request.
        Unavailable: The broker did not respond.
    """
    resource: IncrementalAlterConfigsRequestResource = {
        "resource_type": ERASURE_RESOURCE,
        "resource_name": "",
        "configs": [],
    }
    response = await cluster.first.ask(
        "incremental_alter_configs", resources=[resource], validate_only=False
    )
    (result,) = response.responses
    if result.error_code == ErrorCode.invalid_request:
        raise InvalidRequest(
            "this broker cannot erase on request. Use a Tidings broker that is newer than 0.6.0"
        )
    check(_SUBJECT, result.error_code, result.error_message)
    return await erasure_status(cluster)


async def erasure_status(cluster: Cluster, request: int | None = None) -> ErasureStatus:
    """Return the status of a request, by default the newest.

    Raises:
        BrokerRefused, Unavailable: See `request_erasure`.
    """
    name = "" if request is None else str(request)
    resource: DescribeConfigsRequestResource = {
        "resource_type": ERASURE_RESOURCE,
        "resource_name": name,
        "configuration_keys": None,
    }
    response = await cluster.first.ask(
        "describe_configs", resources=[resource], include_synonyms=False
    )
    (result,) = response.results
    check(_SUBJECT, result.error_code, result.error_message)
    status, *tables = (config.value or "" for config in result.configs)
    return msgspec.structs.replace(msgspec.json.decode(status, type=ErasureStatus), tables=tables)
