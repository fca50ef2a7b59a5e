"""The events of a history.

On disk an event is one line of JSON, without the fields that have their default:

    {"at": 0.0312, "what": "committed", "client": "rdkafka", "group": "billing", "topic": "orders",
     "partition": 0, "first": 12, "last": 12}

Keys, values and headers are text, as `Data` says.
"""

import base64
from collections.abc import Iterable
from enum import Enum
from typing import TypeAlias

import msgspec

from tidings.errors import InvalidRequest
from tidings.types import Json

NO_OFFSET = -1


class What(Enum):
    """What happened. The comments say what `first` and `last` are."""

    PRODUCED = "produced"
    """Records were appended: the offsets of the first and of the last. `words` says if the producer
    asked for no acknowledgement."""
    FETCHED = "fetched"
    """A client received records: the offsets of the first and of the last. If `last` is below
    `first` there were none: the client waits for the offset `first`."""
    COMMITTED = "committed"
    """A group's offset was set: both are that offset, the next one to be read. With a
    `transaction`, that happens when the transaction is committed."""
    ACKNOWLEDGED = "acknowledged"
    """A member of a share group has dealt with records: the offsets of the first and of the last.
    `words` says how: accept, release, reject or renew."""
    JOINED = "joined"
    """A member joined its group."""
    LEFT = "left"
    """A member left its group."""
    BEGUN = "transaction begun"
    ENDED = "transaction committed"
    ABORTED = "transaction aborted"
    WITHDRAWN = "withdrawn"
    """Records of a transaction that was aborted, or never ended: the offsets of the first and of
    the last, in between also those of others; `producer` tells them apart."""
    COMPACTED = "compacted"
    """The topic is compacted: a record may be gone once there is a newer one of its key."""
    REFUSED = "refused"
    """A request was answered with an error, which `words` names."""
    TROUBLE = "trouble"
    """The broker caused trouble of this `kind`."""
    EXPECTED = "expected"
    """The test said what the application promises: `promise`."""


class Binary(msgspec.Struct, frozen=True, gc=False):
    """Bytes that are no text."""

    base64: str


Data: TypeAlias = str | Binary | None
"""Bytes: as text if they are UTF-8. None: null."""


class Content(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """What is in a record."""

    key: Data = None
    value: Data = None
    headers: tuple[tuple[str, Data], ...] = ()


class Event(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One thing that happened. A field that does not concern it has its default."""

    at: float
    """Seconds since the run began."""
    what: What
    client: str = ""
    """The client id. Empty: the test itself, or a client without one."""
    group: str = ""
    member: str = ""
    """The member id, in events of a group."""
    transaction: str = ""
    """The transactional id."""
    topic: str = ""
    partition: int = 0
    first: int = NO_OFFSET
    last: int = NO_OFFSET
    producer: int = -1
    """The producer id; -1 if the producer is neither idempotent nor transactional."""
    records: tuple[Content, ...] = ()
    """What was produced."""
    kind: str = ""
    """The kind of trouble."""
    words: str = ""
    """What happened, for people."""
    promise: dict[str, Json] = {}
    """What is expected of the application."""


def is_move(event: Event) -> bool:
    """Whether an event shows that an application goes on: it does more than wait for records."""
    return event.what is not What.FETCHED or event.last >= event.first


def data_of(content: bytes | None) -> Data:
    """Return bytes as an event has them."""
    if content is None:
        return None
    try:
        return content.decode()
    except UnicodeDecodeError:
        return Binary(base64.b64encode(content).decode())


def content_of(
    key: bytes | None, value: bytes | None, headers: Iterable[tuple[str, bytes | None]]
) -> Content:
    """Return what is in a record."""
    told = tuple((name, data_of(each)) for name, each in headers)
    return Content(data_of(key), data_of(value), told)


def bytes_of(data: Data) -> bytes | None:
    """Return the bytes that an event has.

    Raises:
        InvalidRequest: They are not valid.
    """
    if data is None:
        return None
    if isinstance(data, str):
        return data.encode()
    try:
        return base64.b64decode(data.base64, validate=True)
    except ValueError as error:
        raise InvalidRequest(f"not base64: {data.base64:.40}") from error
