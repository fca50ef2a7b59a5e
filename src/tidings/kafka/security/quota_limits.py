"""Stores quota limits, and determines which limit applies to a client (KIP-546).

A limit belongs to a user, a client id, both, or an IP address. A limit whose entity has no name is
the default for that entity type.
"""

import hashlib
import math
from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum

import msgspec

from tidings.errors import InvalidRequest
from tidings.protocol.security.acls import ANYTHING, is_host

USER = "user"
CLIENT_ID = "client-id"
IP = "ip"


class Limit(StrEnum):
    """The quota types. The values are Kafka's config names."""

    PRODUCED_BYTES = "producer_byte_rate"
    """Bytes of Produce requests per second."""
    FETCHED_BYTES = "consumer_byte_rate"
    """Bytes of Fetch responses per second."""
    BUSY_TIME = "request_percentage"
    """The percentage of the broker's time that a client's requests may use."""
    PARTITIONS = "controller_mutation_rate"
    """Partitions that are created or deleted per second."""
    CONNECTIONS = "connection_creation_rate"
    """Connections per second."""


_IP_QUOTAS = (Limit.CONNECTIONS,)
_INTEGER_QUOTAS = (Limit.PRODUCED_BYTES, Limit.FETCHED_BYTES, Limit.CONNECTIONS)

QuotaEntity = tuple[tuple[str, str | None], ...]
"""A quota entity: (type, name) pairs sorted by type. A name of None means the default."""

Values = dict[Limit, float]


def entity_of(parts: Iterable[tuple[str, str | None]]) -> QuotaEntity:
    """Validate and return a quota entity.

    Raises:
        InvalidRequest: The combination of entity types is not supported.
    """
    entity = tuple(sorted(parts, key=lambda part: part[0]))
    types = [kind for kind, _ in entity]
    if types not in ([USER], [CLIENT_ID], [CLIENT_ID, USER], [IP]):
        raise InvalidRequest(
            f"a quota applies to a {USER}, a {CLIENT_ID}, both, or an {IP}, not to "
            f"{types or 'an empty entity'}"
        )
    for kind, name in entity:
        if name == "":
            raise InvalidRequest(f"the name of a {kind} must not be empty")
        if kind == IP and name is not None and (name == ANYTHING or not is_host(name)):
            raise InvalidRequest(f"{name!r} is not an IP address")
    return entity


def limit_of(entity: QuotaEntity, name: str, value: float) -> Limit:
    """Validate a quota's name and value for an entity, and return the quota type.

    Raises:
        InvalidRequest: The quota type does not apply to the entity, or the value is invalid.
    """
    if entity[0][0] == IP:
        supported = [kind for kind in Limit if kind in _IP_QUOTAS]
    else:
        supported = [kind for kind in Limit if kind not in _IP_QUOTAS]
    if name not in supported:
        raise InvalidRequest(f"{name!r} is not a quota for this entity; use {', '.join(supported)}")
    limit = Limit(name)
    if not (math.isfinite(value) and value > 0):
        raise InvalidRequest(f"{name} must be above 0, not {value}")
    if limit in _INTEGER_QUOTAS and value != int(value):
        raise InvalidRequest(f"{name} must be an integer, not {value}")
    return limit


QuotaOwner = tuple[str | None, str | None]
"""The (user, client id) pair of the clients that share a limit. None matches any value."""

_DEFAULT = ""
"""Stands for the default entity in index keys, where None means that the type is absent."""


class QuotaLimits:
    """All quota limits, indexed for lookup by client."""

    def __init__(self, values: Mapping[QuotaEntity, Values]) -> None:
        self._values = values
        self._of: dict[tuple[Limit, str | None, str | None], float] = {}
        for entity, limits in values.items():
            names = {kind: _DEFAULT if name is None else name for kind, name in entity}
            key = (names.get(IP, names.get(USER)), names.get(CLIENT_ID))
            for limit, value in limits.items():
                self._of[(limit, *key)] = value
        self.known = frozenset(limit for limits in values.values() for limit in limits)
        """The quota types for which at least one limit is set."""
        # Users with limits; _DEFAULT if there are limits for all users.
        self._users = frozenset(
            dict(entity).get(USER) or _DEFAULT for entity in values if entity[0][0] != IP
        )

    def __iter__(self) -> Iterator[tuple[QuotaEntity, Values]]:
        return iter(self._values.items())

    def concerns(self, user: str) -> bool:
        """Whether any quota may apply to this user."""
        return _DEFAULT in self._users or user in self._users

    def of(self, entity: QuotaEntity) -> Values:
        """Return the limits that are set on this exact entity, ignoring defaults."""
        return self._values.get(entity, {})

    def find(self, limit: Limit, user: str, client_id: str) -> tuple[QuotaOwner, float] | None:
        """Return the quota that applies to a client as an (owner, value) pair, or None.

        The owner identifies the clients that share the quota.

        The order of precedence is user and client id, then user, then client id. At each level, a
        named entity takes precedence over the default.
        """
        candidates = (
            ((user, client_id), (user, client_id)),
            ((user, _DEFAULT), (user, client_id)),
            ((user, None), (user, None)),
            ((_DEFAULT, client_id), (user, client_id)),
            ((_DEFAULT, _DEFAULT), (user, client_id)),
            ((_DEFAULT, None), (user, None)),
            ((None, client_id), (None, client_id)),
            ((None, _DEFAULT), (None, client_id)),
        )
        for (first, second), owner in candidates:
            value = self._of.get((limit, first, second))
            if value is not None:
                return owner, value
        return None

    def of_host(self, host: str) -> float | None:
        """Return the maximum connections per second from a host."""
        own = self._of.get((Limit.CONNECTIONS, host, None))
        return self._of.get((Limit.CONNECTIONS, _DEFAULT, None)) if own is None else own


# Storing ----------------------------------------------------------------------------------------

DOCUMENTS = "quota/"
"""The document name prefix. Each document holds one entity's limits."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(tuple[QuotaEntity, Values]).decode


def document_name(entity: QuotaEntity) -> str:
    """Return the name of the document that stores an entity's limits."""
    return DOCUMENTS + hashlib.sha256(_encode(entity)).hexdigest()


def document_content(entity: QuotaEntity, values: Values) -> bytes | None:
    """Encode an entity's limits as a document; return None if there are no limits."""
    return _encode((entity, values)) if values else None


def read_document(content: bytes) -> tuple[QuotaEntity, Values]:
    """Decode a document into an entity and its limits."""
    return _decode(content)
