"""Recognizes client libraries, for trouble that would fail every application on one of them.

Reporting a library's open bug in every project would hide the project's own bugs. Trouble therefore
avoids the bugs below, unless its scope `triggers_known_bugs`. A failed run names the known bugs
that it hit.

A library is recognized by the software name in its ApiVersions request. Some libraries send no
name, but ask for a combination of API versions that no other library uses. The `client.id` is no
evidence, because applications choose it freely.
"""

import re
from collections.abc import Sequence

from kio.schema.errors import ErrorCode

from tidings.kafka.handlers.api_versions import is_librdkafka, software_of
from tidings.trouble.history.events import Event
from tidings.trouble.history.recorder import OTHER_RECORDS
from tidings.trouble.wire.messages import ClientRequest

CLIENTS_MAX = 10_000
"""The most client ids whose library is remembered."""

_NEVER_RETRIED = (ErrorCode.not_coordinator, ErrorCode.coordinator_not_available)

_OUT_OF_ORDER = "Produce: OUT_OF_ORDER_SEQUENCE_NUMBER"

_RETRIES_CORRUPT_WRITES = re.compile(r"apache-kafka-java|sarama")

_KAFKAJS_API_VERSIONS = 2
_KAFKA_GO_API_VERSIONS_AND_FETCH = (0, 10)
_AIOKAFKA_API_VERSIONS = 0
_AIOKAFKA_API_VERSIONS_AND_OFFSET_FETCH = (_AIOKAFKA_API_VERSIONS, 3)

_OLD_KAFKA_PYTHON_VERSIONS = (
    {"fetch": 4, "find_coordinator": 0, "join_group": 2},
    {"fetch": 4, "find_coordinator": 0, "api_versions": 0, "list_offsets": 1},
)
"""The requests of kafka-python before 2.1, with a group and without one. Only the version of
FindCoordinator, which counts as 0 if none was sent, tells them from those of aiokafka 0.7."""

_KINDS_WITH_MARKERS = ("transactional input", "aborted input")

LIBRDKAFKA_HANGS = (
    "librdkafka never starts to fetch after NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE on "
    "OffsetFetch: https://github.com/confluentinc/librdkafka/issues/5586"
)
AIOKAFKA_IGNORES_ERROR = (
    "aiokafka 0.14 takes a rejected OffsetFetch for missing offsets, so it skips or repeats records"
)
SEQUENCE_GAP_AFTER_FAILURE = (
    "after a failed write, an idempotent aiokafka producer leaves a gap in its sequence numbers, "
    "so Kafka too rejects all its later writes to the partition with OUT_OF_ORDER_SEQUENCE_NUMBER. "
    "Exit after a failed write, or create a new producer"
)
STUCK_AT_EMPTY_BATCH = (
    "KafkaJS and kafka-go cannot read past an empty batch: "
    "https://github.com/segmentio/kafka-go/issues/1416"
)
DELIVERS_MARKERS = (
    "kafka-go and kafka-python 2.0.2 hand transaction markers to the application as records"
)
KAFKAJS_REUSES_SEQUENCE = (
    "after a lost response, an idempotent KafkaJS producer with concurrent sends reuses a sequence "
    "number, and the broker drops the record"
)


class Libraries:
    """Tracks which library each client of a run uses."""

    def __init__(self, *, triggers_known_bugs: bool) -> None:
        self._triggers_known_bugs = triggers_known_bugs
        # The ApiVersions request of each client id.
        self._handshakes: dict[str, ClientRequest] = {}
        self._versions: dict[str, dict[str, int]] = {}
        self._hangs_at_empty_batches = self._delivers_markers = False
        self._triggered_bugs: dict[str, None] = {}

    @property
    def avoids_empty_batches(self) -> bool:
        """Whether empty batches must be avoided, because a client library would hang at them."""
        return self._hangs_at_empty_batches and not self._triggers_known_bugs

    @property
    def avoids_markers(self) -> bool:
        """Whether transaction markers must be avoided, because a library would deliver them."""
        return self._delivers_markers and not self._triggers_known_bugs

    def note_request(self, request: ClientRequest) -> None:
        """Note the client's library, if the request reveals it."""
        versions = self._versions.get(request.client_id, {})
        versions[request.module] = request.version
        if len(self._versions) < CLIENTS_MAX:
            self._versions[request.client_id] = versions
        if request.module == "api_versions" and len(self._handshakes) < CLIENTS_MAX:
            self._handshakes[request.client_id] = request
        elif request.module == "fetch":
            version = self._handshake_version(request.client_id)
            is_kafka_go = (version, request.version) == _KAFKA_GO_API_VERSIONS_AND_FETCH
            self._hangs_at_empty_batches |= is_kafka_go or version == _KAFKAJS_API_VERSIONS
            used = ({"find_coordinator": 0} | versions).items()
            self._delivers_markers |= is_kafka_go or any(
                signature.items() <= used for signature in _OLD_KAFKA_PYTHON_VERSIONS
            )

    def avoids_error(self, request: ClientRequest, code: ErrorCode) -> bool:
        """Whether a client must be spared an error, which would trigger a bug of its library."""
        return not self._triggers_known_bugs and bool(self._bug_after(request, code))

    def note_rejection(self, request: ClientRequest, code: ErrorCode) -> None:
        """Note that trouble has rejected a request."""
        if bug := self._bug_after(request, code):
            self._triggered_bugs[bug] = None

    def known_bugs(self, history: Sequence[Event]) -> list[str]:
        """Describe the bugs whose signature appears in this run."""
        bugs = dict(self._triggered_bugs)
        for event in history:
            if event.kind == "empty batches" and self._hangs_at_empty_batches:
                bugs[STUCK_AT_EMPTY_BATCH] = None
            if event.kind in _KINDS_WITH_MARKERS and self._delivers_markers:
                bugs[DELIVERS_MARKERS] = None
            is_kafkajs = self._handshake_version(event.client) == _KAFKAJS_API_VERSIONS
            if is_kafkajs and event.words == OTHER_RECORDS:
                bugs[KAFKAJS_REUSES_SEQUENCE] = None
            if (
                event.words == _OUT_OF_ORDER
                and self._handshake_version(event.client) == _AIOKAFKA_API_VERSIONS
            ):
                bugs[SEQUENCE_GAP_AFTER_FAILURE] = None
        return list(bugs)

    def _bug_after(self, request: ClientRequest, code: ErrorCode) -> str:
        if request.module != "offset_fetch":
            return ""
        versions = self._handshake_version(request.client_id), request.version
        if versions == _AIOKAFKA_API_VERSIONS_AND_OFFSET_FETCH or "aiokafka" in self._software(
            request
        ):
            return AIOKAFKA_IGNORES_ERROR
        hangs = is_librdkafka(self._software(request)) and code in _NEVER_RETRIED
        return LIBRDKAFKA_HANGS if hangs else ""

    def _handshake_version(self, client_id: str) -> int | None:
        handshake = self._handshakes.get(client_id)
        return None if handshake is None else handshake.version

    def retries_corrupt_write(self, request: ClientRequest) -> bool:
        """Whether a producer is known to retry after CORRUPT_MESSAGE. Most libraries give up."""
        return bool(_RETRIES_CORRUPT_WRITES.search(self._software(request)))

    def _software(self, request: ClientRequest) -> str:
        """Return the name and version of a client's library; blank if it sent none."""
        handshake = self._handshakes.get(request.client_id)
        return "" if handshake is None else software_of(handshake.body)
