"""The part of the engine's `Log` that consumer groups use."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from tidings.core.entry import InTransaction
from tidings.core.space import Space
from tidings.core.topics import Topic
from tidings.types import Offset, TopicPartition

Details = Mapping[TopicPartition, tuple[int, str]]
"""The leader epoch and metadata string of each committed offset."""


class Committed(Protocol):
    """A committed offset."""

    @property
    def offset(self) -> Offset:
        """The next offset to read."""

    @property
    def leader_epoch(self) -> int:
        """The leader epoch that the client sent, or -1."""

    @property
    def metadata(self) -> str:
        """The client's metadata string."""

    @property
    def committed_ms(self) -> int:
        """The wall-clock time of the commit."""

    @property
    def retention_ms(self) -> int:
        """The retention time that the client asked for, or 0."""


class StoredGroup(Protocol):
    """A group in the folded state."""

    @property
    def committed(self) -> Mapping[TopicPartition, Committed]:
        """The committed offsets."""

    @property
    def pending(self) -> Mapping[int, Mapping[TopicPartition, Committed | None]]:
        """The offsets of open transactions, by producer id."""

    @property
    def version(self) -> int:
        """The version of the group's document, or 0 if the group has no document."""

    @property
    def document(self) -> bytes:
        """The encoded members; empty if there is no document."""


class State(Protocol):
    """The folded state."""

    @property
    def groups(self) -> Mapping[str, StoredGroup]:
        """The groups by id."""

    @property
    def topics(self) -> Mapping[str, Topic]:
        """The topics by name."""

    @property
    def topic_ids(self) -> Mapping[bytes, str]:
        """The topic names by id."""


class GroupLog(Protocol):
    """The log operations that a group coordinator needs."""

    @property
    def state(self) -> State:
        """The folded state. Callers must not modify it."""

    def ids_of(self, names: Iterable[TopicPartition]) -> dict[str, bytes]:
        """Return the topic ids of these partitions, by topic name."""

    async def barrier(self) -> None:
        """Wait until all stored entries are folded."""

    async def save_group(
        self,
        group: str,
        version: int,
        document: bytes,
        *,
        is_amendment: bool = ...,
        space: Space | None = ...,
    ) -> int:
        """Replace a group's document, or append to it, and return its new version.

        `version` must be the current version plus 1. The result may be higher if the group had no
        document.
        """

    async def commit_offsets(
        self,
        group: str,
        offsets: Mapping[TopicPartition, Offset],
        *,
        may_move_back: bool = False,
        details: Details = ...,
        version: int = ...,
        transaction: InTransaction | None = ...,
        topic_ids: Mapping[str, bytes] | None = ...,
        first_document: bytes | None = ...,
        retention_ms: int = ...,
    ) -> None:
        """Commit offsets, provided that the group's document is still at `version`."""

    async def delete_offsets(
        self,
        group: str,
        partitions: Sequence[TopicPartition],
        *,
        version: int = ...,
        topic_ids: Mapping[str, bytes] | None = ...,
    ) -> None:
        """Delete committed offsets, provided that the group's document is still at `version`."""

    async def delete_group(self, group: str, *, version: int = ...) -> bool:
        """Delete a group if its document is still at `version`. Return whether it existed."""
