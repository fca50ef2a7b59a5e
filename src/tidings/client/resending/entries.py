"""The records of the topic in which a cluster keeps its account of sent letters.

A key is the name of the letters' topic, a slash, and an id. Its value is an `Entry` in JSON.
"""

from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from tidings.client.idempotence import Stamp
from tidings.client.resending.offset_set import Span

TOPIC = "_tidings_letters"

SENT: Final = "sent"
IN_DOUBT: Final = "possibly sent"
DISCARDED: Final = "discarded"

State = Literal["sent", "possibly sent", "discarded"]

EVERY_TOPIC = ""
"""The destination of an entry that holds for all destinations."""


class Mark(NamedTuple):
    """What the account must know of a letter."""

    partition: int
    offset: int
    job_id: int | None = None


class Attempt(msgspec.Struct, frozen=True):
    """All that is needed to send a step again in such a way that brokers recognize its batches."""

    producer: Stamp
    time_ms: int
    checksum: int
    """Of the records and their partitions. Other records would take their sequence numbers."""
    partitioner: str
    removes_headers: bool
    is_again: bool
    id: str
    """Tells two attempts apart on a cluster without idempotent producers."""


class Source(msgspec.Struct, frozen=True):
    """Distinguishes a topic from an earlier one of the same name, if the cluster has topic ids."""

    cluster_id: str
    topic_id: str


class Entry(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """The state of some letters of one partition. An entry that is in doubt is called a claim."""

    state: State
    to: str
    source: Source
    partition: int
    spans: Annotated[list[Span], msgspec.Meta(min_length=1)]
    last_time_ms: int | None
    """The timestamp of the last letter, which recognizes its topic where `source` cannot."""
    job_ids: list[int] = []
    """The entry also holds for other letters of these jobs."""
    ends: dict[int, int] = {}
    """With `job_ids`, the topic's end offsets. Letters of those jobs may lie anywhere below."""
    is_origin: bool = False
    """Whether all of the letters came from the topic `to`."""
    sending: str = ""
    """The id of the command or dialog that has sent the letters."""
    attempt: Attempt | None = None
    """Only a claim has this, unless its step cannot be repeated."""
    is_repetition: bool = False
    """Whether this claim repeats the step of an earlier one with the same attempt."""

    @property
    def expiry(self) -> dict[int, int]:
        """The start offsets from which on the topic no longer needs this entry."""
        last_end = max(self.ends.get(self.partition, 0), self.spans[-1][1] + 1)
        return self.ends | {self.partition: last_end}
