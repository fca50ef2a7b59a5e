"""ApiVersions, v0 to v5: which APIs and versions this broker serves.

Most clients send this request first. If its version is unknown, the response has version 0 and the
error UNSUPPORTED_VERSION, and the client retries with a lower one (KIP-511).

v3: the client sends the name and version of its software (KIP-511). The response lists features of
the cluster (KIP-584): with `transaction.version` 2 clients need no AddPartitionsToTxn (KIP-890),
with `group.version` 1 groups can use server-side partition assignment (KIP-848), and with
`streams.version` 1 the broker assigns Kafka Streams tasks (KIP-1071).

v4: the range of a supported feature may start at 0, as all of ours do. Java clients 3.3 to 3.7 fail
on such a range, so v3 lists only the finalized features, as in Kafka (KAFKA-17011).

v5: the client may name the cluster and the node that it expects (KIP-1242). If it has reached
another cluster, it must bootstrap again. Reaching another node is harmless and not an error: any
broker serves any partition, and redirects requests that are meant for a coordinator.
"""

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from kio.schema.errors import ErrorCode

if TYPE_CHECKING:
    from tidings.kafka.messages import ApiVersionsRequest, ApiVersionsResponse

_SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?")
"""Matches valid client software names and versions, as in Kafka."""

_SOFTWARE_FIELDS: Final = ("client_software_name", "client_software_version")
_LIBRDKAFKA = re.compile(r"rdkafka|confluent-kafka|kcat", re.IGNORECASE)

_FEATURE_LEVEL_0_SINCE = 4
_NO_NODE = -1

FEATURES = (
    ("group.version", 1),
    ("share.version", 2),
    ("streams.version", 1),
    ("transaction.version", 2),
)
"""The cluster's feature levels, by Kafka feature name."""


def body(
    ranges: Iterable[tuple[int, int, int]], error: ErrorCode = ErrorCode.none, *, version: int = 0
) -> ApiVersionsResponse:
    """Return the response. Each range is an API key with its lowest and highest version."""
    supported = FEATURES if version >= _FEATURE_LEVEL_0_SINCE else ()
    return {
        "error_code": error,
        "supported_features": [
            {"name": name, "min_version": 0, "max_version": level} for name, level in supported
        ],
        # Java's client ignores features with an epoch below 0.
        "finalized_features_epoch": 0,
        "finalized_features": [
            {"name": name, "min_version_level": level, "max_version_level": level}
            for name, level in FEATURES
        ],
        "api_keys": [
            {"api_key": key, "min_version": lowest, "max_version": highest}
            for key, lowest, highest in ranges
        ],
    }


def software_of(request: ApiVersionsRequest) -> str:
    """Return the name and version of the client's software; blank if the request has none."""
    return " ".join(getattr(request, name, "") for name in _SOFTWARE_FIELDS)


def is_librdkafka(software: str) -> bool:
    """Whether a result of `software_of` names librdkafka, or a binding of it."""
    return _LIBRDKAFKA.search(software) is not None


def check(request: ApiVersionsRequest, cluster_id: str) -> ErrorCode:
    """Validate an ApiVersions request and return its error code."""
    if not all(_SOFTWARE.fullmatch(getattr(request, name, "none")) for name in _SOFTWARE_FIELDS):
        return ErrorCode.invalid_request
    expected_cluster_id = getattr(request, "cluster_id", None)
    names_cluster = expected_cluster_id is not None
    names_node = getattr(request, "node_id", _NO_NODE) != _NO_NODE
    if names_cluster != names_node:
        return ErrorCode.invalid_request
    if expected_cluster_id not in (None, cluster_id):
        return ErrorCode.rebootstrap_required
    return ErrorCode.none
