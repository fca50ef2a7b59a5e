"""Keeps trouble away from an open client bug that would fail nearly every application.

librdkafka never starts to fetch a partition after its OffsetFetch request has failed with
NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE:
https://github.com/confluentinc/librdkafka/issues/5586. Reporting that in every project would hide
the project's own bugs, so these errors are opt-in for such clients.
"""

import re

from kio.schema.errors import ErrorCode

from tidings.protocol.wire.codec import field
from tidings.testing.trouble.messages import ClientRequest

CLIENTS_MAX = 10_000
"""The most client ids whose library is remembered."""

_LIBRDKAFKA = re.compile(r"rdkafka|confluent-kafka|kcat", re.IGNORECASE)
_NEVER_RETRIED = (ErrorCode.not_coordinator, ErrorCode.coordinator_not_available)


class KnownBugs:
    """Recognizes affected clients by the software name in their ApiVersions requests."""

    def __init__(self) -> None:
        self._librdkafka_clients: set[str] = set()

    def note_software(self, request: ClientRequest) -> None:
        """Note the library that sent an ApiVersions request."""
        name = field(request.body, "client_software_name", "")
        version = field(request.body, "client_software_version", "")
        if _LIBRDKAFKA.search(f"{name} {version}") and len(self._librdkafka_clients) < CLIENTS_MAX:
            self._librdkafka_clients.add(request.client_id)

    def is_triggered_by(self, request: ClientRequest, code: ErrorCode) -> bool:
        """Whether rejecting a request with this error would trigger a known bug."""
        is_affected = request.client_id in self._librdkafka_clients
        return is_affected and request.module == "offset_fetch" and code in _NEVER_RETRIED
