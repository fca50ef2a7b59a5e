"""DescribeClientQuotas and AlterClientQuotas, v0 to v1 (KIP-546).

v1 is the first flexible version; nothing else has changed.
"""

from collections.abc import Sequence
from enum import IntEnum
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.errors import Conflict, InvalidRequest
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.refusal import (
    NO_ERROR,
    REFUSALS,
    ItemError,
    check_right,
    error_fields,
)
from tidings.kafka.security.quota_limits import (
    CLIENT_ID,
    IP,
    USER,
    QuotaEntity,
    document_content,
    document_name,
    entity_of,
    limit_of,
)
from tidings.kafka.security.rights import ALTER_CLUSTER_CONFIGS, DESCRIBE_CLUSTER_CONFIGS

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AlterClientQuotasRequest,
        AlterClientQuotasRequestEntry,
        AlterClientQuotasRequestOp,
        AlterClientQuotasResponse,
        AlterClientQuotasResponseEntry,
        DescribeClientQuotasRequest,
        DescribeClientQuotasRequestComponent,
        DescribeClientQuotasResponse,
        DescribeClientQuotasResponseEntity,
    )

ATTEMPTS_MAX = 10
"""The maximum number of attempts when other clients change the same quota concurrently."""


class _Match(IntEnum):
    """How a filter matches an entity name. The values are Kafka's."""

    EXACT = 0
    DEFAULT = 1
    ANY = 2


# Describing -------------------------------------------------------------------------------------


async def describe_client_quotas(
    broker: Broker, context: Context, request: DescribeClientQuotasRequest
) -> DescribeClientQuotasResponse:
    """Return the quotas of the entities that match a filter."""
    try:
        check_right(context, DESCRIBE_CLUSTER_CONFIGS)
        _check_filter(request.components)
        await broker.log.barrier()
    except REFUSALS as refusal:
        return {**error_fields(refusal), "entries": None}
    return {
        **NO_ERROR,
        "entries": (
            {
                "entity": _entity_parts(entity),
                "values": ({"key": limit.value, "value": value} for limit, value in values.items()),
            }
            for entity, values in list(broker.quotas.limits)
            if _matches(request, dict(entity))
        ),
    }


def _check_filter(components: Sequence[DescribeClientQuotasRequestComponent]) -> None:
    types = [component.entity_type for component in components]
    if len(set(types)) < len(types):
        raise InvalidRequest("the filter has a duplicate entity type")
    for component in components:
        if component.entity_type not in (USER, CLIENT_ID, IP):
            raise ItemError(
                ErrorCode.unsupported_version, f"unsupported entity type {component.entity_type!r}"
            )
        if component.match_type not in list(_Match):
            raise InvalidRequest(f"unknown match type {component.match_type}")
        has_name, is_exact = component.match is not None, component.match_type == _Match.EXACT
        if has_name != is_exact:
            raise InvalidRequest("an exact match requires a name, and other match types forbid one")
    if IP in types and len(types) > 1:
        raise InvalidRequest("the ip entity type cannot be combined with user or client-id")


def _matches(request: DescribeClientQuotasRequest, names: dict[str, str | None]) -> bool:
    if request.strict and len(names) != len(request.components):
        return False
    return all(
        component.entity_type in names
        and (component.match_type == _Match.ANY or component.match == names[component.entity_type])
        for component in request.components
    )


# Altering ---------------------------------------------------------------------------------------


async def alter_client_quotas(
    broker: Broker, context: Context, request: AlterClientQuotasRequest
) -> AlterClientQuotasResponse:
    """Set and remove quotas, or only validate the changes."""
    return {
        "entries": (await _altered(broker, context, request, entry) for entry in request.entries)
    }


async def _altered(
    broker: Broker,
    context: Context,
    request: AlterClientQuotasRequest,
    entry: AlterClientQuotasRequestEntry,
) -> AlterClientQuotasResponseEntry:
    parts = [(part.entity_type, part.entity_name) for part in entry.entity]
    try:
        check_right(context, ALTER_CLUSTER_CONFIGS)
        await _alter(broker, entity_of(parts), entry.ops, validate_only=request.validate_only)
    except REFUSALS as refusal:
        fields = error_fields(refusal)
    else:
        fields = NO_ERROR
    return {**fields, "entity": _entity_parts(tuple(parts))}


async def _alter(
    broker: Broker,
    entity: QuotaEntity,
    operations: Sequence[AlterClientQuotasRequestOp],
    *,
    validate_only: bool,
) -> None:
    keys = {operation.key for operation in operations}
    if len(keys) < len(operations):
        raise InvalidRequest("a quota appears more than once for the same entity")
    # As in Kafka, any quota that is not set can be removed, even one that does not exist.
    changes = {
        limit_of(entity, operation.key, operation.value): operation.value
        for operation in operations
        if not operation.remove
    }
    name = document_name(entity)
    for _ in range(ATTEMPTS_MAX):
        await broker.log.barrier()
        document = broker.log.state.shared.by_name.get(name)
        values = {
            limit: value
            for limit, value in broker.quotas.limits.of(entity).items()
            if limit.value not in keys
        } | changes
        if validate_only or values == broker.quotas.limits.of(entity):
            return
        versions = {name: document.version if document else 0}
        try:
            await broker.log.save_documents(
                {name: document_content(entity, values)}, versions=versions
            )
        except Conflict:
            continue
        return
    raise ItemError(
        ErrorCode.request_timed_out, "this quota is being changed concurrently; try again"
    )


def _entity_parts(entity: QuotaEntity) -> list[DescribeClientQuotasResponseEntity]:
    return [{"entity_type": kind, "entity_name": name} for kind, name in entity]
