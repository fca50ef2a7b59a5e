"""The events of a history.

On disk an event is one line of JSON, without the fields that have their default value:

    {"at": 0.0312, "what": "committed", "client": "rdkafka", "group": "billing", "topic": "orders",
     "partition": 0, "first": 12, "last": 12}

Keys, values and headers are strings where possible: see `Data`.
"""

import base64
from collections.abc import Iterable
from enum import Enum

import msgspec

from tidings.types import Json

NO_OFFSET = -1

BAD_RECORD_HEADER = "tidings-bad-record"
"""Marks a malformed or null record that trouble has added to the input. It needs no output."""

DIRECT_INPUT = "direct input"
"""The `kind` of the events of `direct_inputs`."""

SESSION_TIMED_OUT = "its session timed out"
"""The `words` of a member that did not leave its group by itself."""

SHUT_DOWN = "was shut down"
"""The `words` of a restart that trouble has caused."""


class What(Enum):
    """The type of an event. Unless stated otherwise, `first` and `last` are its offset range."""

    PRODUCED = "produced"
    """Records were appended. `words` is set if the producer had acks=0."""
    DEDUPLICATED = "deduplicated"
    """The broker acknowledged a batch but dropped it, because its producer had already used the
    sequence number. The offsets are those of the earlier batch; `words` says if the records differ.
    """
    FETCHED = "fetched"
    """A client received records. If `last` is below `first`, it is waiting for offset `first`."""
    COMMITTED = "committed"
    """A group committed the offset `first`, the next one to read. With a `transaction`, this takes
    effect when the transaction commits."""
    POSITION = "position"
    """A group has the offset `first`, which it committed before recording began."""
    ACKNOWLEDGED = "acknowledged"
    """A share consumer acknowledged records. `words` says how: accept, release, reject or renew."""
    JOINED = "joined"
    """A member joined its group."""
    LEFT = "left"
    """A member left its group."""
    BEGUN = "transaction begun"
    ENDED = "transaction committed"
    ABORTED = "transaction aborted"
    WITHDRAWN = "withdrawn"
    """The range of a transaction that was aborted or never ended. It may contain records of other
    producers; `producer` tells them apart."""
    COMPACTED = "compacted"
    """The topic is compacted, so a record may disappear once its key has a newer one."""
    REFUSED = "refused"
    """A request failed with the error in `words`. For a commit, `first` is the offset."""
    RESTARTED = "restarted"
    """The application's process ended as `words` says, and was restarted. For one of several
    services, `topic` is the source that it was reading, if any."""
    READY = "ready"
    """A supervised application finished its start or restart."""
    STOPPED = "stopped"
    """A supervised application had nothing left to do, and exited or was sent SIGTERM."""
    RESUMED = "resumed"
    """An instance of the application continued after a pause."""
    TROUBLE = "trouble"
    """The broker caused trouble of this `kind`."""
    EXPECTED = "expected"
    """The test stated a `promise`."""
    APPEARED = "appeared"
    """A listing of data outside Kafka showed a new record. `topic` is the listing's name, and
    offsets number its records. `words` is set if the record is older than the application."""
    DISAPPEARED = "disappeared"
    """A listing no longer showed a record."""
    REQUESTED = "requested"
    """An HTTP dependency accepted a request that changes it. `topic` is the dependency's variable.
    The record's key is the method and the target, and its value is the body."""
    CHECKED = "checked"
    """A listing was read after all earlier commits had arrived. Records that appear later were
    therefore missing when those commits were sent."""


class Binary(msgspec.Struct, frozen=True, gc=False):
    """Bytes that are not valid UTF-8."""

    base64: str


type Data = str | Binary | None
"""Bytes, as a string if they are valid UTF-8. None stands for null."""


class Content(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """The key, value and headers of a record."""

    key: Data = None
    value: Data = None
    headers: tuple[tuple[str, Data], ...] = ()
    key_json: str = ""
    value_json: str = ""
    """The key and the value as JSON, if they were serialized with a registered schema."""


class Event(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One entry of a history. Fields that do not apply have their default value."""

    at: float
    """Seconds since the run began."""
    what: What
    client: str = ""
    """The client id. Empty for the test itself, or for a client without an id."""
    group: str = ""
    member: str = ""
    """The member id."""
    transaction: str = ""
    """The transactional id."""
    topic: str = ""
    partition: int = 0
    first: int = NO_OFFSET
    last: int = NO_OFFSET
    producer: int = -1
    """The producer id; -1 if the producer is neither idempotent nor transactional."""
    connection: int = 0
    """The client's port, if it has produced records. Independent producers have different ones."""
    records: tuple[Content, ...] = ()
    """The records that were produced."""
    kind: str = ""
    """The kind of trouble, or `DIRECT_INPUT`."""
    words: str = ""
    """A human-readable detail."""
    promise: dict[str, Json] = {}
    is_unnamed: bool = False
    """Whether the event comes from a client without an id, such as a writer of kafka-go."""


def of_client(event: Event) -> Event:
    """Return a client's event, marked so that it cannot be mistaken for an event of the test."""
    return event if event.client else msgspec.structs.replace(event, is_unnamed=True)


def has_client(event: Event) -> bool:
    """Whether an event comes from a Kafka client."""
    return bool(event.client) or event.is_unnamed


def is_empty_fetch(event: Event) -> bool:
    """Whether an event only shows a client waiting for records."""
    return event.what is What.FETCHED and event.last < event.first


def data_of(content: bytes | None) -> Data:
    """Convert bytes to their history representation."""
    if content is None:
        return None
    try:
        return content.decode()
    except UnicodeDecodeError:
        return Binary(base64.b64encode(content).decode())


def content_of(
    key: bytes | None, value: bytes | None, headers: Iterable[tuple[str, bytes | None]]
) -> Content:
    """Convert a record to its history representation."""
    converted = tuple((str(name), data_of(header)) for name, header in headers)
    return Content(data_of(key), data_of(value), converted)
