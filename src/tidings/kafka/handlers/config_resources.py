"""ListConfigResources, v0 to v1: lists the resources that have configs (KIP-1142).

v0 lists only client metrics subscriptions.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.errors import TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.configs.client_metrics import subscriptions
from tidings.kafka.handlers.configs import Resource
from tidings.kafka.handlers.refusal import ItemError, check_right, refusal_code
from tidings.kafka.security.rights import DESCRIBE_CLUSTER_CONFIGS

if TYPE_CHECKING:
    from tidings.kafka.messages import ListConfigResourcesRequest, ListConfigResourcesResponse


def _topics(broker: Broker) -> Iterable[str]:
    return sorted(broker.log.state.topics)


def _brokers(broker: Broker) -> Iterable[str]:
    return map(str, broker.brokers.node_ids)


_NAMES: dict[int, Callable[[Broker], Iterable[str]]] = {
    Resource.TOPIC: _topics,
    Resource.BROKER: _brokers,
    Resource.BROKER_LOGGER: _brokers,
    Resource.CLIENT_METRICS: lambda broker: subscriptions(broker.log).names(),
    Resource.GROUP: lambda broker: broker.group_configs.names(),
}


async def list_config_resources(
    broker: Broker, context: Context, request: ListConfigResourcesRequest
) -> ListConfigResourcesResponse:
    """Return the names of all resources of the requested types, or of all types."""
    types: Sequence[int] = getattr(request, "resource_types", (Resource.CLIENT_METRICS,))
    types = types or list(_NAMES)
    if not _NAMES.keys() >= set(types):
        return {"error_code": ErrorCode.unsupported_version, "config_resources": []}
    try:
        check_right(context, DESCRIBE_CLUSTER_CONFIGS)
        await broker.log.barrier()
    except (ItemError, TidingsError) as refusal:
        return {"error_code": refusal_code(refusal), "config_resources": []}
    return {
        "error_code": ErrorCode.none,
        "config_resources": [
            {"resource_name": name, "resource_type": kind}
            for kind in types
            for name in _NAMES[kind](broker)
        ],
    }
