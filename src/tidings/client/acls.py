"""Lists, adds and removes ACLs."""

from collections.abc import Sequence
from enum import IntEnum
from typing import TYPE_CHECKING

from tidings.client.cluster import Cluster
from tidings.client.errors import check
from tidings.protocol.security.acls import (
    OPERATIONS_OF,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from tidings.protocol.security.principal import USER, user

if TYPE_CHECKING:
    from tidings.client.messages import (
        CreateAclsRequestCreation,
        DeleteAclsResponseMatchingAcl,
        DescribeAclsRequest,
        DescribeAclsResponseAcl,
        DescribeAclsResponseResource,
    )


def word(value: IntEnum) -> str:
    """Return the command-line spelling of a Kafka enum value, such as `describe-configs`."""
    return value.name.lower().replace("_", "-")


def principal_of(text: str) -> str:
    """Return the principal for `alice` or `User:alice`."""
    kind, colon, name = text.partition(":")
    # Kafka treats `user:alice` as a different principal from `User:alice`, which no client would
    # match.
    return text if colon and kind.lower() != USER.lower() else user(name if colon else text)


def operations_on(*kinds: ResourceType) -> list[Operation]:
    """Return the operations that apply to any of these resource types, with `ALL` first."""
    return [
        operation
        for operation in Operation
        if operation is Operation.ALL or any(OPERATIONS_OF[kind] >> operation & 1 for kind in kinds)
    ]


async def acls(cluster: Cluster, acl_filter: AclFilter) -> list[Acl]:
    """Return the ACLs that a filter matches, sorted.

    Raises:
        BrokerRefused: ACLs are disabled, or the client is not authorized.
    """
    response = await cluster.first.ask("describe_acls", **_filter(acl_filter))
    check("ACLs", response.error_code, response.error_message)
    return sorted(_acl(resource, acl) for resource in response.resources for acl in resource.acls)


async def add_acls(cluster: Cluster, added: Sequence[Acl]) -> None:
    """Add ACLs. Existing ACLs are kept.

    Raises:
        BrokerRefused: An ACL was rejected. Others may have been added.
    """
    creations: list[CreateAclsRequestCreation] = [
        {
            "resource_type": acl.resource_type,
            "resource_name": acl.resource_name,
            "resource_pattern_type": acl.pattern_type,
            "principal": acl.principal,
            "host": acl.host,
            "operation": acl.operation,
            "permission_type": acl.permission,
        }
        for acl in added
    ]
    response = await cluster.first.ask("create_acls", creations=creations)
    for acl, result in zip(added, response.results, strict=True):
        check(f"an ACL for {acl.resource_name}", result.error_code, result.error_message)


async def remove_acls(cluster: Cluster, unwanted: AclFilter) -> list[Acl]:
    """Remove the ACLs that a filter matches, and return them.

    Raises:
        BrokerRefused: The broker rejected the request.
    """
    (result,) = (await cluster.first.ask("delete_acls", filters=[_filter(unwanted)])).filter_results
    check("ACLs", result.error_code, result.error_message)
    return sorted(_acl(acl, acl) for acl in result.matching_acls)


def _filter(acl_filter: AclFilter) -> DescribeAclsRequest:
    return {
        "resource_type_filter": acl_filter.resource_type,
        "resource_name_filter": acl_filter.resource_name,
        "pattern_type_filter": acl_filter.pattern_type,
        "principal_filter": acl_filter.principal,
        "host_filter": acl_filter.host,
        "operation": acl_filter.operation,
        "permission_type": acl_filter.permission,
    }


def _acl(
    resource: DescribeAclsResponseResource | DeleteAclsResponseMatchingAcl,
    entry: DescribeAclsResponseAcl | DeleteAclsResponseMatchingAcl,
) -> Acl:
    return Acl(
        ResourceType(resource.resource_type),
        resource.resource_name,
        PatternType(resource.pattern_type),
        entry.principal,
        entry.host,
        Operation(entry.operation),
        Permission(entry.permission_type),
    )
