"""What the plans that remove ACLs share."""

from collections.abc import AsyncIterator, Sequence

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client import acls as client
from tidings.client.acls import word
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError
from tidings.inputs.quantities import counted
from tidings.protocol.security.acls import ANYTHING, Acl, AclFilter, PatternType, Permission


async def remove_each(cluster: Cluster, acls: Sequence[Acl]) -> AsyncIterator[str]:
    """Remove exactly these ACLs, and yield how many were removed, also before an error."""
    count = 0
    try:
        for acl in acls:
            count += len(await client.remove_acls(cluster, exactly(acl)))
    except BrokerRefused, TidingsError:
        if count:
            yield f"Removed {count:,} of {len(acls):,} ACLs."
        raise
    if acls:
        yield f"Removed {counted(count, 'ACL')}."


def exactly(acl: Acl) -> AclFilter:
    """Return a filter that matches only this ACL."""
    return AclFilter(*msgspec.structs.astuple(acl))


def line_of(acl: Acl) -> str:
    """Describe an ACL."""
    verb = "may not" if acl.permission is Permission.DENY else "may"
    name = acl.resource_name + "*" * (acl.pattern_type is PatternType.PREFIXED)
    host = "" if acl.host == ANYTHING else f" from {acl.host}"
    return f"{acl.principal} {verb} {word(acl.operation)} on {word(acl.resource_type)} {name}{host}"


async def stored_acls(cluster: Cluster, acl_filter: AclFilter) -> list[Acl] | None:
    """Return the matching ACLs, or None if authorization is disabled."""
    try:
        return await client.acls(cluster, acl_filter)
    except BrokerRefused as refused:
        if refused.code is ErrorCode.security_disabled:
            return None
        raise
