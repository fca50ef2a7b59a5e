"""FindCoordinator v0 to v6: the preferred broker for a group or a transactional id.

v1 adds transactional ids, and v4 batches of keys. v6 adds share coordinators, which only Kafka's
own brokers need.
"""

from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.refusal import error_fields, lacking
from tidings.kafka.known_brokers import group_key, preferred_broker, transaction_key
from tidings.kafka.security.rights import DESCRIBE_GROUP, DESCRIBE_TRANSACTIONAL_ID

if TYPE_CHECKING:
    from typing_extensions import TypedDict

    from tidings.kafka.messages import FindCoordinatorRequest, FindCoordinatorResponse

    class _Coordinator(TypedDict, total=False, closed=True):
        """The whole response before v4, and the result for one key from then on."""

        error_code: ErrorCode
        error_message: str | None
        node_id: int
        host: str
        port: int


_GROUP, _TRANSACTION = 0, 1
_KEY_OF = {_GROUP: group_key, _TRANSACTION: transaction_key}

_RIGHT_OF = {_GROUP: DESCRIBE_GROUP, _TRANSACTION: DESCRIBE_TRANSACTIONAL_ID}

_MANY_KEYS_FROM = 4

_NO_COORDINATOR: _Coordinator = {"node_id": -1, "host": "", "port": -1}


async def find_coordinator(
    broker: Broker, context: Context, request: FindCoordinatorRequest
) -> FindCoordinatorResponse:
    """Return the coordinator of each requested key."""
    key_type = getattr(request, "key_type", _GROUP)
    if context.api_version < _MANY_KEYS_FROM:
        return _coordinator(broker, context, key_type, getattr(request, "key", ""))
    return {
        "coordinators": (
            {"key": key, **_coordinator(broker, context, key_type, key)}
            for key in getattr(request, "coordinator_keys", ())
        )
    }


def _coordinator(broker: Broker, context: Context, key_type: int, key: str) -> _Coordinator:
    if key_type in _KEY_OF:
        right = _RIGHT_OF[key_type]
        if not context.allows(right, key):
            return {**error_fields(lacking(right, key)), **_NO_COORDINATOR}
        coordinator = preferred_broker(broker.brokers, context.listener, _KEY_OF[key_type](key))
        if coordinator is None:
            return {
                "error_code": ErrorCode.coordinator_not_available,
                "error_message": (
                    "the coordinator has no listener matching the one that received this request"
                ),
                **_NO_COORDINATOR,
            }
        return {
            "error_code": ErrorCode.none,
            "node_id": coordinator.node_id,
            "host": coordinator.host,
            "port": coordinator.port,
        }
    return {
        "error_code": ErrorCode.invalid_request,
        "error_message": f"unsupported coordinator key type {key_type}",
        **_NO_COORDINATOR,
    }
