"""Reads the origin and the failure of a dead letter from its headers, and prepares to resend it."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from tidings.client.consumer import ConsumedRecord
from tidings.client.loading.outgoing import RESEND_RECORDS, Outgoing
from tidings.client.loading.source_offsets import Source
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.partitioning import partition_by
from tidings.protocol.batches.records import RecordFields
from tidings.topics.letter_headers import CHECKSUM, TIMESTAMP, checksum_of
from tidings.topics.letter_headers import PREFIX as SHARE_PREFIX

SHARE_TOPIC = f"{SHARE_PREFIX}topic"
"""A header that every letter of a share group has."""

_DIGITS_MAX = 19
_BINARY_BYTES_MAX = 8

_NUMBERS = ("partition", "offset", "time_ms", "attempts", "next_attempt")
_TEXTS = ("topic", "group", "error", "cause", "message")


def _named(prefix: str, **suffixes: str) -> dict[str, str]:
    return {f"{prefix}{suffix}": meaning for meaning, suffix in suffixes.items()}


_PLACE = {"topic": "topic", "partition": "partition", "offset": "offset"}
_SPRING_PLACE = _PLACE | {"time_ms": "timestamp"}
_SPRING_ERROR = {"error": "fqcn", "cause": "cause-fqcn", "message": "message"}
_QUARKUS_ERROR = {"error": "exception-class-name", "cause": "cause-class-name", "message": "reason"}
_KARAFKA = _PLACE | {"group": "consumer_group", "attempts": "attempts", "trace": "trace_id"}


@dataclass(frozen=True, eq=False)
class _Convention:
    """The headers that a framework adds to a record that has failed."""

    meanings: Mapping[str, str]
    """What some of the headers say, by their names."""
    prefixes: tuple[str, ...] = ()
    """Every header with such a prefix is the framework's. Applications use similar names to those
    without a prefix, so these count only in a record that names its topic in the framework's way.
    """
    is_chain: bool = False
    """Whether later origins may be retry topics, so that the latest may be the wrong one."""


_SHARE_GROUPS = _Convention(
    _named(SHARE_PREFIX, **_PLACE, group="group", attempts="delivery.count", message="message")
    | {TIMESTAMP: "time_ms"},
    (SHARE_PREFIX,),
)

_CONVENTIONS = (
    _SHARE_GROUPS,
    _Convention(  # Spring's DeadLetterPublishingRecoverer
        _named("kafka_dlt-original-", **_SPRING_PLACE, group="consumer-group")
        | _named("kafka_dlt-exception-", **_SPRING_ERROR)
        | _named("kafka_dlt-key-exception-", **_SPRING_ERROR),
        ("kafka_dlt-", "kafka_deliveryAttempt", "springDeserializerException"),
    ),
    _Convention(  # Spring's retry topics
        _named("kafka_original-", **_SPRING_PLACE)
        | _named("kafka_exception-", **_SPRING_ERROR)
        | _named("kafka_key-exception-", **_SPRING_ERROR)
        | _named("retry_topic-", next_attempt="attempts"),
        ("kafka_original-", "kafka_exception-", "kafka_key-exception-", "retry_topic-"),
        is_chain=True,
    ),
    _Convention(  # Spring Cloud Stream
        _named("x-original-", **_SPRING_PLACE, time_type="timestamp-type")
        | _named("x-exception-", **_SPRING_ERROR, stack="stacktrace")
    ),
    _Convention(  # Kafka Connect
        _named("__connect.errors.", **_PLACE, group="connector.name")
        | _named("__connect.errors.exception.", error="class.name", message="message"),
        ("__connect.errors.",),
    ),
    _Convention(  # Kafka Streams
        _named("__streams.errors.", **_PLACE, error="exception", message="message"),
        ("__streams.errors.",),
    ),
    _Convention(  # Quarkus. The topic in its retry headers is a retry topic, and not the origin.
        _named("dead-letter-", **_PLACE, **_QUARKUS_ERROR)
        | _named("delayed-retry-", **_QUARKUS_ERROR),
        ("dead-letter-", "delayed-retry-"),
    ),
    _Convention(_named("source_", **_KARAFKA)),  # Karafka
    _Convention(_named("original_", **_KARAFKA)),  # Karafka before 2.5
)

_BY_NAME = {name: each for each in _CONVENTIONS for name in each.meanings}
_PREFIXES = tuple(prefix for each in _CONVENTIONS for prefix in each.prefixes)

Facts = dict[str, str | int]
"""What headers say, by meaning: `topic`, `partition`, `offset`, `error`, `message` and others."""


class Failure(NamedTuple):
    """What the headers of a dead letter say."""

    origins: list[Facts]
    """The places from which the record came, latest first. Each has a `topic`."""
    topics: list[str]
    """The latest origin's topic, or the topics of all candidates if the latest is unclear."""
    reason: Facts
    """The rest of what the headers say about the latest failure."""
    indexes: list[int]
    """The positions of all headers of failures and retries."""


def failure_of(headers: Headers) -> Failure:
    """Read the headers of a record. All parts of the result are empty for an ordinary record."""
    if not headers:
        return Failure([], [], {}, [])
    known = [(name, _BY_NAME[name], data) for name, data in headers if name in _BY_NAME]
    if not known:
        prefixed = [index for index, (name, _) in enumerate(headers) if name.startswith(_PREFIXES)]
        return Failure([], [], {}, prefixed)
    used = {each for name, each, data in known if data and each.meanings[name] == "topic"}
    indexes = [
        index
        for index, (name, _) in enumerate(headers)
        if name.startswith(_PREFIXES) or _BY_NAME.get(name) in used
    ]
    # The n-th partition header of a framework belongs to its n-th topic header, and so on.
    places: dict[tuple[_Convention, int], Facts] = {}
    counts: dict[str, int] = {}
    origins: list[tuple[_Convention, Facts]] = []
    reason: Facts = {}
    for name, convention, data in known:
        meaning = convention.meanings[name]
        counts[name] = counts.get(name, 0) + 1
        value = _value_of(meaning, data)
        if value is None or not (convention in used or name.startswith(_PREFIXES)):
            continue
        is_place = meaning in _SPRING_PLACE
        # An earlier letter of a share group may lack the timestamp.
        number = counts.get(SHARE_TOPIC, 0) if name == TIMESTAMP else counts[name]
        facts = places.setdefault((convention, number), {}) if is_place else reason
        facts[meaning] = value
        if meaning == "topic":
            origins.append((convention, facts))
    origins.reverse()
    if isinstance(next_attempt := reason.pop("next_attempt", None), int):
        reason["attempts"] = next_attempt - 1
    # A broker puts its headers behind all others, so they name the latest origin if they are last.
    is_shared = origins and origins[0][0] is _SHARE_GROUPS and _is_shared(headers, indexes)
    topics = _candidates(origins[:1] if is_shared else origins)
    return Failure([origin for _, origin in origins], topics, reason, indexes)


def _is_shared(headers: Headers, indexes: Sequence[int]) -> bool:
    return bool(indexes) and headers[indexes[-1]][0].startswith(SHARE_PREFIX)


def _value_of(meaning: str, data: bytes | None) -> str | int | None:
    if meaning in _NUMBERS:
        return number_of(data)
    return data.decode(errors="replace") if data and meaning in _TEXTS else None


def _candidates(origins: list[tuple[_Convention, Facts]]) -> list[str]:
    """Return the latest topic of each framework. The order between frameworks is not reliable."""
    topics, seen = [], set()
    for convention, origin in origins:
        if convention.is_chain or convention not in seen:
            topics.append(str(origin["topic"]))
        seen.add(convention)
    return list(dict.fromkeys(topics))


def number_of(data: bytes | None) -> int | None:
    """Read a number in decimal digits, or in the big-endian bytes that Spring writes."""
    if data and data.isdigit():
        return int(data) if len(data) <= _DIGITS_MAX else None
    if data and len(data) <= _BINARY_BYTES_MAX and not data[:1].isalnum() and data[:1] != b"-":
        number = int.from_bytes(data, signed=True)
        return number if number >= 0 else None
    return None


class ShareOrigin(NamedTuple):
    """The record that the letter of a share group refers to."""

    topic: str
    partition: int
    offset: int
    time_ms: int | None
    checksum: bytes | None
    """None, like `time_ms`, in the letters of Kafka and of 0.7.0."""

    @property
    def place(self) -> tuple[str, int, int]:
        """The topic, partition and offset."""
        return self.topic, self.partition, self.offset


def share_origin(headers: Headers, failure: Failure) -> ShareOrigin | None:
    """Return the origin of a letter, if its latest failure was in a share group."""
    if not _is_shared(headers, failure.indexes):
        return None
    latest: dict[str, bytes] = {}
    for name, data in headers:
        if name == SHARE_TOPIC:
            latest.clear()
        latest[name] = data or b""
    time = latest.get(TIMESTAMP, b"")
    time_ms = (
        int(time) if time.removeprefix(b"-").isdigit() and len(time) <= _DIGITS_MAX + 1 else None
    )
    match failure.origins:
        case [{"topic": str(topic), "partition": int(partition), "offset": int(offset)}, *_] if (
            SHARE_TOPIC in latest
        ):
            return ShareOrigin(topic, partition, offset, time_ms, latest.get(CHECKSUM))
        case _:
            return None


def marked_if_bare(record: Outgoing) -> Outgoing:
    """Set `is_bare_letter` in the letter of a share group that has no copy of its record."""
    if record.key is not None or record.value is not None:
        return record
    origin = share_origin(record.headers, failure_of(record.headers))
    # The job itself may have neither key nor value.
    if origin is None or origin.checksum == checksum_of(
        RecordFields(0, None, None, record.headers)
    ):
        return record
    return msgspec.structs.replace(record, is_bare_letter=True)


def original_partition(failure: Failure, topic: str, partitions: int) -> int | None:
    """Return the partition of `topic` from which a dead letter came, if that partition exists."""
    for origin in failure.origins:
        partition = origin.get("partition")
        if origin["topic"] == topic and isinstance(partition, int) and partition < partitions:
            return partition
    return None


def resent(
    record: Outgoing,
    topic: str,
    partitions: int,
    *,
    removes_headers: bool = False,
    failure: Failure | None = None,
) -> Outgoing:
    """Return a record as it is sent again to a topic that has this number of partitions.

    The record loses its timestamp, because retention could delete an old record at once. It gets
    the partition that its headers name in that topic. Otherwise, its key decides the partition.
    With `removes_headers`, it loses the headers of failures and retries. A caller that has read
    the headers passes their `failure`.
    """
    failure, headers = failure or failure_of(record.headers), record.headers
    if removes_headers:
        removed = set(failure.indexes)
        headers = [header for index, header in enumerate(headers) if index not in removed]
    partition = original_partition(failure, topic, partitions)
    return msgspec.structs.replace(
        record, headers=headers, timestamp_ms=None, partition=partition, partition_count=None
    )


def outgoing_of(record: ConsumedRecord) -> Outgoing:
    """Return a record of a topic for sending. Its number is its offset."""
    _, key, value, headers = record.fields
    source = Source("", record.partition, record.offset)
    return Outgoing(record.offset, key, value, headers, source=source)


def placed(records: Sequence[Outgoing], partitioner: str, partitions: int) -> list[Outgoing]:
    """Give each record a partition, which is the same whenever the record is sent."""
    result = []
    for record in records:
        assert record.source is not None, "the record comes from a topic"
        partition = record.partition
        if partition is None:
            partition = partition_by(partitioner, record.key, partitions)
        if partition is None:
            turn = record.source.partition + record.source.offset // RESEND_RECORDS
            partition = turn % partitions
        result.append(msgspec.structs.replace(record, partition=partition))
    return result
