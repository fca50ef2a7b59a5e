"""DescribeAcls, CreateAcls, DeleteAcls, v0 to v3 (KIP-11, KIP-290).

If the broker does not check ACLs, all three return SECURITY_DISABLED, as user interfaces and
MirrorMaker expect. v1 adds pattern types; v0 creates and matches only literal ones. v2 is
the first flexible version; v3 adds resources of the type USER.
"""

import itertools
import logging
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest, TidingsError
from tidings.kafka.broker import Broker, Context
from tidings.kafka.errors import code_of
from tidings.kafka.handlers.refusal import NO_ERROR, ItemError, check_right, error_fields
from tidings.kafka.security.rights import ALTER_CLUSTER, DESCRIBE_CLUSTER, Right
from tidings.pacing import Pace
from tidings.protocol.security.acls import (
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    check_acl,
    document,
    is_host,
)

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        CreateAclsRequest,
        CreateAclsRequestCreation,
        CreateAclsResponse,
        DeleteAclsRequest,
        DeleteAclsRequestFilter,
        DeleteAclsResponse,
        DeleteAclsResponseFilterResult,
        DeleteAclsResponseMatchingAcl,
        DescribeAclsRequest,
        DescribeAclsResponse,
        DescribeAclsResponseAcl,
        ErrorFields,
    )

logger = logging.getLogger(__name__)

ACLS_MAX = 10_000
"""The maximum number of ACLs that one request creates or deletes, as in Kafka."""

SAVED_TOGETHER = 1_000
"""The maximum number of ACLs saved per journal operation."""


async def describe_acls(
    broker: Broker, context: Context, request: DescribeAclsRequest
) -> DescribeAclsResponse:
    """Return the ACLs that match a filter, grouped by resource."""
    acl_filter = _filter(request)
    try:
        await _check(broker, context, DESCRIBE_CLUSTER)
    except (ItemError, TidingsError) as refusal:
        return {**error_fields(refusal), "resources": []}
    matching = (await _matching(broker, [acl_filter], Pace()))[acl_filter]
    by_resource = itertools.groupby(
        matching, lambda acl: (acl.resource_type, acl.resource_name, acl.pattern_type)
    )
    return {
        **NO_ERROR,
        "resources": (
            {
                "resource_type": resource_type,
                "resource_name": name,
                "pattern_type": pattern_type,
                "acls": (_entry(acl) for acl in acls),
            }
            for (resource_type, name, pattern_type), acls in by_resource
        ),
    }


async def create_acls(
    broker: Broker, context: Context, request: CreateAclsRequest
) -> CreateAclsResponse:
    """Create ACLs. Creating an ACL that already exists is not an error."""
    count = len(request.creations)
    try:
        await _check(broker, context, ALTER_CLUSTER)
        _check_count(count)
    except (ItemError, TidingsError) as refusal:
        return {"results": [error_fields(refusal)] * count}
    pace = Pace()
    results: list[ErrorFields] = []
    valid: dict[Acl, None] = {}
    async for creation in pace.over(request.creations):
        acl = _acl(creation)
        results.append(_checked(acl))
        if results[-1] is NO_ERROR:
            valid[acl] = None
    try:
        await _save(broker, {document(acl)[0]: document(acl)[1] async for acl in pace.over(valid)})
    except TidingsError as error:
        return {"results": [error_fields(error)] * count}
    async for acl in pace.over(valid):
        logger.info("%r added %s", context.client.principal, acl)
        if not is_host(acl.host):
            logger.warning(
                "%r is not an IP address, so this ACL matches no client: %s", acl.host, acl
            )
    return {"results": results}


async def delete_acls(
    broker: Broker, context: Context, request: DeleteAclsRequest
) -> DeleteAclsResponse:
    """Delete the ACLs that each filter matches, and return them."""
    pace = Pace()
    filters = [_filter(acl_filter) async for acl_filter in pace.over(request.filters)]
    try:
        await _check(broker, context, ALTER_CLUSTER)
        by_filter = await _matching(broker, filters, pace)
        # An ACL that several filters match is deleted once, and returned for each.
        matched = dict.fromkeys(itertools.chain.from_iterable(by_filter.values()))
        _check_count(len(matched))
        await _save(broker, {document(acl)[0]: None async for acl in pace.over(matched)})
    except (ItemError, TidingsError) as refusal:
        refused: DeleteAclsResponseFilterResult = {**error_fields(refusal), "matching_acls": []}
        return {"filter_results": [refused] * len(filters)}
    async for acl in pace.over(matched):
        logger.info("%r deleted %s", context.client.principal, acl)
    return {
        "filter_results": (
            {
                **NO_ERROR,
                "matching_acls": (
                    {**NO_ERROR, **_resource(acl), **_entry(acl)} for acl in by_filter[acl_filter]
                ),
            }
            for acl_filter in filters
        )
    }


async def _matching(
    broker: Broker, filters: Iterable[AclFilter], pace: Pace
) -> dict[AclFilter, list[Acl]]:
    """Return the sorted list of matching ACLs for each filter."""
    existing = dict.fromkeys(broker.authorizer.acls)
    by_filter: dict[AclFilter, list[Acl]] = {}
    async for acl_filter in pace.over(dict.fromkeys(filters)):
        exact = _only_match(acl_filter)
        if exact in existing:
            by_filter[acl_filter] = [exact]
        else:
            by_filter[acl_filter] = sorted(
                [acl async for acl in pace.over(existing) if acl_filter.matches(acl)]
            )
    return by_filter


def _only_match(acl_filter: AclFilter) -> Acl | None:
    """Return the single ACL that an exact filter matches, or None for a broader filter."""
    name, principal, host = acl_filter.resource_name, acl_filter.principal, acl_filter.host
    if name is None or principal is None or host is None:
        return None
    kinds = (
        acl_filter.resource_type,
        acl_filter.pattern_type,
        acl_filter.operation,
        acl_filter.permission,
    )
    if acl_filter.pattern_type is PatternType.MATCH or any(kind.name == "ANY" for kind in kinds):
        return None
    return Acl(kinds[0], name, kinds[1], principal, host, kinds[2], kinds[3])


async def _check(broker: Broker, context: Context, right: Right) -> None:
    """Authorize the client, and catch up with changes made by other brokers.

    Raises:
        Refused: The client is not authorized, or ACLs are disabled.
        TidingsError: The journal cannot be read.
    """
    if not broker.authorizer.is_on:
        raise ItemError(
            ErrorCode.security_disabled, "ACLs are disabled: start the broker with --super-users"
        )
    check_right(context, right)
    await broker.log.barrier()


def _check_count(count: int) -> None:
    if count > ACLS_MAX:
        raise InvalidRequest(f"a request may change at most {ACLS_MAX} ACLs, not {count}")


async def _save(broker: Broker, documents: Mapping[str, bytes | None]) -> None:
    remaining = iter(documents.items())
    while chunk := dict(itertools.islice(remaining, SAVED_TOGETHER)):
        await broker.log.save_documents(chunk)


def _checked(acl: Acl) -> ErrorFields:
    try:
        check_acl(acl)
    except InvalidRequest as error:
        return {"error_code": code_of(error), "error_message": str(error)}
    return NO_ERROR


def _acl(creation: CreateAclsRequestCreation) -> Acl:
    """Decode one ACL from a CreateAcls request.

    Raises:
        InvalidRequest: It has an unknown enum value. The connection is closed, as in Kafka.
    """
    try:
        return Acl(
            ResourceType(creation.resource_type),
            creation.resource_name,
            PatternType(getattr(creation, "resource_pattern_type", PatternType.LITERAL)),
            creation.principal,
            creation.host,
            Operation(creation.operation),
            Permission(creation.permission_type),
        )
    except ValueError as error:
        raise InvalidRequest(f"invalid ACL: {error}") from error


def _filter(fields: DescribeAclsRequest | DeleteAclsRequestFilter) -> AclFilter:
    """Decode the filter of a request.

    Raises:
        InvalidRequest: It has an unknown enum value.
    """
    try:
        return AclFilter(
            ResourceType(fields.resource_type_filter),
            fields.resource_name_filter,
            PatternType(getattr(fields, "pattern_type_filter", PatternType.LITERAL)),
            fields.principal_filter,
            fields.host_filter,
            Operation(fields.operation),
            Permission(fields.permission_type),
        )
    except ValueError as error:
        raise InvalidRequest(f"invalid ACL filter: {error}") from error


def _resource(acl: Acl) -> DeleteAclsResponseMatchingAcl:
    return {
        "resource_type": acl.resource_type,
        "resource_name": acl.resource_name,
        "pattern_type": acl.pattern_type,
    }


def _entry(acl: Acl) -> DescribeAclsResponseAcl:
    return {
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation,
        "permission_type": acl.permission,
    }
