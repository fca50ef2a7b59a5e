"""Stores the offsets and documents of consumer groups."""

from collections.abc import Mapping, Sequence

from tidings.core.entry import (
    ANY_VERSION,
    CommitOffsets,
    DeleteGroup,
    DeleteOffsets,
    InTransaction,
    SaveGroup,
)
from tidings.core.groups import NO_DETAIL
from tidings.core.results import Done, GroupSaved
from tidings.core.space import Space
from tidings.engine.calls.base import Calls
from tidings.engine.calls.outcomes import taken
from tidings.types import Offset, TopicPartition


class GroupCalls(Calls):
    """The methods of `Log` for groups."""

    async def commit_offsets(
        self,
        group: str,
        offsets: Mapping[TopicPartition, Offset],
        *,
        may_move_back: bool = False,
        details: Mapping[TopicPartition, tuple[int, str]] | None = None,
        version: int = ANY_VERSION,
        transaction: InTransaction | None = None,
        topic_ids: Mapping[str, bytes] | None = None,
        first_document: bytes | None = None,
        retention_ms: int = 0,
    ) -> None:
        """Commit a group's offsets. Each offset is the next one to read in its partition.

        Unless `may_move_back` is true, an offset below the committed offset is ignored. `details`
        holds the leader epoch and the metadata that a client sent with an offset. With a
        `transaction`, the offsets take effect when the transaction commits. `topic_ids` maps topic
        names to ids. `first_document` is saved with the offsets, unless the group has a document.
        `retention_ms` is stored with them.

        Raises:
            UnknownProducer, ProducerFenced, NoTransaction: The transaction is not open.
            UnknownTopicOrPartition: There is no such partition; no offset was committed.
            Fenced: The group's document has another version; no offset was committed.
        """
        topic_ids = {**self.ids_of(offsets), **(topic_ids or {})}
        in_order = [details.get(name, NO_DETAIL) for name in offsets] if details else []
        commit = CommitOffsets(
            group,
            list(offsets.items()),
            may_move_back,
            in_order,
            version,
            topic_ids,
            transaction,
            retention_ms,
        )
        if first_document is None:
            await self._do(commit, Done)
        else:
            save = SaveGroup(group, 1, first_document)
            result, _ = await self._submitter.submit_in_parts([commit, save])
            taken(result, Done)

    async def committed_offsets(
        self, group: str, names: Sequence[TopicPartition]
    ) -> dict[TopicPartition, Offset]:
        """Return the group's current committed offsets, omitting partitions that have no commit.

        Raises:
            Unavailable: The order store did not respond.
        """
        await self.journal.barrier()
        offsets = {name: self.state.committed_offset(group, name) for name in names}
        return {name: offset for name, offset in offsets.items() if offset is not None}

    async def save_group(
        self,
        group: str,
        version: int,
        document: bytes,
        *,
        is_amendment: bool = False,
        space: Space | None = None,
    ) -> int:
        """Save a group's document if `version` is the next version; return the stored version.

        The first version is 1. If a group of this name was deleted, the document gets a higher
        version than requested, because versions are not reused.

        With `is_amendment`, `document` is appended to the stored document. `space` decides when a
        nearly full disk refuses the save.

        Raises:
            Fenced: Another coordinator has replaced the document.
        """
        operation = SaveGroup(group, version, document, is_amendment)
        return (await self._do(operation, GroupSaved, space)).version

    async def delete_offsets(
        self,
        group: str,
        partitions: Sequence[TopicPartition],
        *,
        version: int = ANY_VERSION,
        topic_ids: Mapping[str, bytes] | None = None,
    ) -> None:
        """Delete a group's committed offsets, if any, for the given partitions.

        Raises:
            Fenced: The group's document has another version; nothing was deleted.
        """
        topic_ids = {**self.ids_of(partitions), **(topic_ids or {})}
        await self._do(DeleteOffsets(group, list(partitions), version, topic_ids), Done)

    async def delete_group(self, group: str, *, version: int = ANY_VERSION) -> bool:
        """Delete a group's offsets and its document; return False if it had neither.

        Raises:
            Fenced: The document has another version; nothing was deleted.
        """
        return (await self._do(DeleteGroup(group, version), Done)).changed
