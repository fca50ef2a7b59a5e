"""The semantics and storage format of ACLs (KIP-11, KIP-290).

An ACL specifies that a principal, connecting from a host, is allowed or denied an operation on a
set of resources. A request is refused if any ACL denies it, or if none allows it.

Allowing READ, WRITE, DELETE or ALTER implies DESCRIBE. Allowing ALTER_CONFIGS implies
DESCRIBE_CONFIGS. Denying an operation implies nothing.
"""

import hashlib
import ipaddress
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

import msgspec

from tidings.core.limits import DOCUMENT_BYTES_MAX
from tidings.errors import InvalidRequest
from tidings.protocol.security.principal import USER, Client

ANYTHING = "*"
"""The wildcard for resource names, hosts and users (`User:*`)."""

EVERYBODY = f"{USER}:{ANYTHING}"

HOSTS_MAX = 10_000
"""The size of the cache of parsed host addresses."""

CLUSTER_NAME = "kafka-cluster"
"""The name of the only CLUSTER resource."""


class ResourceType(IntEnum):
    """Types of resources, with Kafka's numeric codes."""

    ANY = 1
    """Valid only in filters."""
    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7

    __hash__ = int.__hash__  # Enum's hash is slower, and members are looked up for each request.


class PatternType(IntEnum):
    """How an ACL's name matches resources, with Kafka's numeric codes."""

    ANY = 1
    """Valid only in filters: matches literal and prefixed patterns."""
    MATCH = 2
    """Valid only in filters: matches all ACLs that apply to the named resource."""
    LITERAL = 3
    PREFIXED = 4

    __hash__ = int.__hash__


class Operation(IntEnum):
    """Operations, with Kafka's numeric codes."""

    ANY = 1
    """Valid only in filters."""
    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15

    __hash__ = int.__hash__


class Permission(IntEnum):
    """Whether an ACL allows or denies, with Kafka's numeric codes."""

    ANY = 1
    """Valid only in filters."""
    DENY = 2
    ALLOW = 3

    __hash__ = int.__hash__


Operations = int
"""A set of operations as a bit mask: the sum of `1 << operation`."""


def operations(*members: Operation) -> Operations:
    """Return these operations as a bit mask."""
    return sum(1 << operation for operation in members)


ALL_OPERATIONS = operations(*(operation for operation in Operation if operation > Operation.ALL))

_IMPLIED = {
    Operation.READ: Operation.DESCRIBE,
    Operation.WRITE: Operation.DESCRIBE,
    Operation.DELETE: Operation.DESCRIBE,
    Operation.ALTER: Operation.DESCRIBE,
    Operation.ALTER_CONFIGS: Operation.DESCRIBE_CONFIGS,
}
"""Implied operations: allowing the key also allows the value."""

OPERATIONS_OF = {
    ResourceType.TOPIC: operations(
        Operation.READ,
        Operation.WRITE,
        Operation.CREATE,
        Operation.DELETE,
        Operation.ALTER,
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
    ),
    ResourceType.GROUP: operations(
        Operation.READ,
        Operation.DELETE,
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
    ),
    ResourceType.CLUSTER: operations(
        Operation.CREATE,
        Operation.ALTER,
        Operation.DESCRIBE,
        Operation.CLUSTER_ACTION,
        Operation.DESCRIBE_CONFIGS,
        Operation.ALTER_CONFIGS,
        Operation.IDEMPOTENT_WRITE,
    ),
    ResourceType.TRANSACTIONAL_ID: operations(
        Operation.WRITE,
        Operation.DESCRIBE,
        Operation.TWO_PHASE_COMMIT,
    ),
}
"""The operations that a response can report as authorized, by resource type."""


class Acl(msgspec.Struct, frozen=True, array_like=True, gc=False, order=True):
    """One ACL. This is also its stored form."""

    resource_type: ResourceType
    resource_name: str
    pattern_type: PatternType
    principal: str
    host: str
    operation: Operation
    permission: Permission

    def __str__(self) -> str:
        """Describe the ACL for log messages."""
        names = "names from" if self.pattern_type is PatternType.PREFIXED else "the name"
        return (
            f"{self.permission.name} {self.operation.name} on {self.resource_type.name}, {names} "
            f"{self.resource_name!r}, for {self.principal!r} from {self.host!r}"
        )


class AclFilter(NamedTuple):
    """Matches ACLs with these values; None and ANY match everything."""

    resource_type: ResourceType = ResourceType.ANY
    resource_name: str | None = None
    pattern_type: PatternType = PatternType.ANY
    principal: str | None = None
    host: str | None = None
    operation: Operation = Operation.ANY
    permission: Permission = Permission.ANY

    def matches(self, acl: Acl) -> bool:
        """Whether an ACL matches."""
        return (
            self.resource_type in (ResourceType.ANY, acl.resource_type)
            and self._matches_pattern(acl)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (Operation.ANY, acl.operation)
            and self.permission in (Permission.ANY, acl.permission)
        )

    def _matches_pattern(self, acl: Acl) -> bool:
        if self.pattern_type is PatternType.MATCH:
            return self.resource_name is None or _applies_to(acl, self.resource_name)
        return self.pattern_type in (PatternType.ANY, acl.pattern_type) and (
            self.resource_name in (None, acl.resource_name)
        )


def _applies_to(acl: Acl, name: str) -> bool:
    """Whether an ACL applies to the resource with this name."""
    if acl.pattern_type is PatternType.PREFIXED:
        return name.startswith(acl.resource_name)
    return acl.resource_name in (ANYTHING, name)


def check_acl(acl: Acl) -> None:
    """Check that an ACL can be added.

    Raises:
        InvalidRequest: The ACL uses a filter-only value, has an empty name, or is too long.
    """
    for value in (acl.resource_type, acl.operation, acl.permission):
        if value.name == "ANY":
            raise InvalidRequest(f"{type(value).__name__} ANY is for filters, not for ACLs")
    if acl.pattern_type not in (PatternType.LITERAL, PatternType.PREFIXED):
        raise InvalidRequest(
            f"the pattern type must be LITERAL or PREFIXED; {acl.pattern_type.name} is for filters"
        )
    if not acl.resource_name:
        raise InvalidRequest("the resource name is empty; use * for all resources of a type")
    if acl.resource_type is ResourceType.CLUSTER and acl.resource_name != CLUSTER_NAME:
        raise InvalidRequest(f"the name of a cluster resource must be {CLUSTER_NAME}")
    if ":" not in acl.principal:
        raise InvalidRequest(f"{acl.principal!r} is not a principal; use {USER}:NAME")
    if len(_encode(acl)) > DOCUMENT_BYTES_MAX:
        raise InvalidRequest(f"an ACL must not exceed {DOCUMENT_BYTES_MAX} bytes")


def is_host(text: str) -> bool:
    """Whether `text` is a usable ACL host. Clients are matched by IP address, not host name."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return text == ANYTHING
    return True


@lru_cache(HOSTS_MAX)
def _canonical_host(host: str) -> str:
    """Return the canonical form of an IP address. Other strings are returned unchanged."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host
    return str(getattr(address, "ipv4_mapped", None) or address)


class Acls:
    """All ACLs, indexed by resource."""

    def __init__(self, acls: Iterable[Acl] = ()) -> None:
        self._by_pattern: dict[tuple[ResourceType, PatternType, str], dict[Acl, None]] = {}
        # The number of prefixed patterns of each length.
        self._prefix_sizes: dict[int, int] = {}
        for acl in acls:
            self.add(acl)

    def add(self, acl: Acl) -> None:
        """Add an ACL, unless it already exists."""
        key = acl.resource_type, acl.pattern_type, acl.resource_name
        if key not in self._by_pattern:
            self._by_pattern[key] = {}
            self._count_prefix(acl, 1)
        self._by_pattern[key][acl] = None

    def remove(self, acl: Acl) -> None:
        """Remove an existing ACL."""
        key = acl.resource_type, acl.pattern_type, acl.resource_name
        del self._by_pattern[key][acl]
        if not self._by_pattern[key]:
            del self._by_pattern[key]
            self._count_prefix(acl, -1)

    def _count_prefix(self, acl: Acl, change: int) -> None:
        if acl.pattern_type is PatternType.PREFIXED:
            size = len(acl.resource_name)
            self._prefix_sizes[size] = self._prefix_sizes.get(size, 0) + change
            if not self._prefix_sizes[size]:
                del self._prefix_sizes[size]

    def __iter__(self) -> Iterator[Acl]:
        for acls in self._by_pattern.values():
            yield from acls

    def operations(
        self,
        client: Client,
        resource_type: ResourceType,
        name: str,
        *,
        without_acl: Operations = 0,
    ) -> Operations:
        """Return the operations that a client is allowed to perform on a resource.

        If no ACL applies to the resource, return `without_acl`.
        """
        applicable = [*self._applicable(resource_type, name)]
        if not applicable:
            return without_acl
        matches_client = _client_matcher(client)
        allowed = denied = 0
        for acl in filter(matches_client, applicable):
            if acl.permission is Permission.DENY:
                denied |= _denied_by(acl.operation)
            else:
                allowed |= _allowed_by(acl.operation)
        return allowed & ~denied

    def allows_somewhere(
        self,
        client: Client,
        resource_type: ResourceType,
        operation: Operation,
        *,
        without_acl: Operations = 0,
    ) -> bool:
        """Whether a client may perform `operation` on at least one resource of this type.

        The resource does not have to exist.
        """
        matches_client = _client_matcher(client)
        names = [_UNUSED_NAME]
        names += [
            # Test a resource name that has the prefix but that no other ACL matches.
            acl.resource_name + (_UNUSED_NAME if acl.pattern_type is PatternType.PREFIXED else "")
            for acl in self
            if acl.resource_type is resource_type
            and acl.permission is Permission.ALLOW
            and _allowed_by(acl.operation) >> operation & 1
            and matches_client(acl)
        ]
        return any(
            self.operations(client, resource_type, name, without_acl=without_acl) >> operation & 1
            for name in names
        )

    def _applicable(self, resource_type: ResourceType, name: str) -> Iterator[Acl]:
        find = self._by_pattern.get
        yield from find((resource_type, PatternType.LITERAL, name), ())
        if name != ANYTHING:
            yield from find((resource_type, PatternType.LITERAL, ANYTHING), ())
        for size in self._prefix_sizes:
            if size <= len(name):
                yield from find((resource_type, PatternType.PREFIXED, name[:size]), ())


_UNUSED_NAME = "\0"
"""A name or suffix that occurs in no ACL."""


def _client_matcher(client: Client) -> Callable[[Acl], bool]:
    """Return a function that checks whether an ACL applies to this client."""
    host = _canonical_host(client.host)

    def matches_client(acl: Acl) -> bool:
        return acl.principal in (client.principal, EVERYBODY) and (
            acl.host == ANYTHING or _canonical_host(acl.host) == host
        )

    return matches_client


def _allowed_by(operation: Operation) -> Operations:
    if operation is Operation.ALL:
        return ALL_OPERATIONS
    return operations(operation) | operations(_IMPLIED.get(operation, operation))


def _denied_by(operation: Operation) -> Operations:
    return ALL_OPERATIONS if operation is Operation.ALL else operations(operation)


# Storing ----------------------------------------------------------------------------------------

DOCUMENTS = "acl/"
"""The name prefix of ACL documents. Each document holds one ACL."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Acl).decode


def document(acl: Acl) -> tuple[str, bytes]:
    """Return the name and content of the document that stores an ACL.

    Equal ACLs produce identical documents.
    """
    content = _encode(acl)
    return DOCUMENTS + hashlib.sha256(content).hexdigest(), content


def read_document(content: bytes) -> Acl:
    """Decode an ACL from its stored document."""
    return _decode(content)
