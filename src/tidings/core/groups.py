"""Consumer groups: their committed offsets and their coordinator's opaque metadata document.

A group exists while it has offsets or a document. F3 is defined in `tidings.core.state`.

    F6  a group's document version only increases, even if the group is deleted and recreated.
"""

from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from tidings.core.entry import ANY_VERSION, CommitOffsets, DeleteGroup, DeleteOffsets, SaveGroup
from tidings.core.results import Done, GroupSaved, Reason, Refused
from tidings.core.table import Snapshot, Table
from tidings.types import Offset, TopicPartition

NO_LEADER_EPOCH = -1
NO_DETAIL = (NO_LEADER_EPOCH, "")

AMENDED_BYTES_MAX = 64 * 1024 * 1024
"""The maximum size of a document with its amendments. Coordinators stay far below it."""


class Committed(msgspec.Struct, frozen=True, array_like=True):
    """A group's committed offset for one partition."""

    offset: Offset
    """The next offset that the group wants to read."""
    leader_epoch: int
    """The leader epoch that the client sent, or -1 for none."""
    metadata: str
    """An arbitrary string from the client."""
    committed_ms: int
    """The publisher's wall-clock time, in Unix milliseconds."""
    retention_ms: int = 0
    """The offset does not expire until this long after its commit."""


class Group(msgspec.Struct, frozen=True, array_like=True):
    """A consumer group. The fold mutates its offsets, so copy any that must outlive an `await`."""

    committed: dict[TopicPartition, Committed] = {}
    version: int = 0
    """Incremented for each new document; 0 if there is none."""
    document: bytes = b""
    pending: dict[int, dict[TopicPartition, Committed | None]] = {}
    """Pending transactional offsets by producer id; None if superseded by a later commit."""

    @property
    def is_empty(self) -> bool:
        """Whether the group has no committed offsets, pending offsets or stored metadata."""
        return not self.committed and self.version == 0 and not self.pending


class Groups:
    """All groups."""

    def __init__(self, by_name: dict[str, Group] | None = None, deleted_version: int = 0) -> None:
        self._table = Table(by_name)
        self.by_name = self._table.rows
        # The highest document version of any deleted group. Always 0 below level 2.
        self.deleted_version = deleted_version
        # The groups that were copied since the last snapshot, whose offsets can change in place.
        self._thawed: dict[str, None] = {}

    def snapshot(self) -> Snapshot[Group]:
        """Return a chunked, copy-on-write snapshot of all groups."""
        self._thawed.clear()
        return self._table.snapshot()

    def _thaw(self, name: str) -> Group:
        """Return a group whose offsets may be changed in place; store it again with `_put`.

        The cost of a commit then depends on its own size, not on all offsets of the group.
        """
        group = self.by_name.get(name)
        if group is None:
            return Group()
        if name not in self._thawed:
            pending = {producer_id: dict(offsets) for producer_id, offsets in group.pending.items()}
            group = replace(group, committed=dict(group.committed), pending=pending)
        return group

    def commit(self, operation: CommitOffsets, now_ms: int, retention_ms: int) -> Done | Refused:
        """Set a group's committed offsets. The partitions must exist."""
        if self.is_outdated(operation):
            return Refused(Reason.FENCED)
        if not operation.offsets:
            return Done(changed=False)
        group = self._thaw(operation.group)
        committed = group.committed
        details = operation.details or [NO_DETAIL] * len(operation.offsets)
        changed = False
        for (partition, offset), (leader_epoch, metadata) in zip(
            operation.offsets, details, strict=True
        ):
            before = committed.get(partition)
            if before is not None and offset < before.offset and not operation.may_move_back:
                continue
            after = Committed(offset, leader_epoch, metadata, now_ms, retention_ms)
            committed[partition] = after
            for offsets in group.pending.values():
                if partition in offsets:
                    offsets[partition] = None
            changed |= before is None or _without_time(before) != _without_time(after)
        self._put(operation.group, group)
        return Done(changed)

    def keep(
        self, operation: CommitOffsets, producer_id: int, now_ms: int, *, is_ordered: bool
    ) -> None:
        """Keep a transaction's offsets pending until the transaction ends.

        With `is_ordered`, each offset is timestamped after all pending offsets for its partition.
        """
        group = self._thaw(operation.group)
        pending = group.pending.setdefault(producer_id, {})
        details = operation.details or [NO_DETAIL] * len(operation.offsets)
        for (partition, offset), detail in zip(operation.offsets, details, strict=True):
            pending_ms = now_ms
            if is_ordered:
                others = _pending_times(group.pending, partition)
                pending_ms = max(now_ms, 1 + max(others, default=0))
            pending[partition] = Committed(offset, *detail, pending_ms)
        self._put(operation.group, group)

    def end(self, name: str, producer_id: int, *, is_commit: bool, is_ordered: bool) -> None:
        """Apply or discard a transaction's pending offsets.

        With `is_ordered`, earlier pending offsets of other transactions for the same partitions
        become void.
        """
        if name not in self.by_name:
            return
        group = self._thaw(name)
        for partition, committed in group.pending.pop(producer_id, {}).items():
            if is_commit and committed is not None:
                group.committed[partition] = committed
                if is_ordered:
                    _overrule(group.pending, partition, committed.committed_ms)
        self._put(name, group)

    def save(self, operation: SaveGroup, *, may_amend: bool = True) -> GroupSaved | Refused:
        """Replace or amend a group's document, provided that the stored version precedes it."""
        if operation.version != self._version(operation.group) + 1:
            return Refused(Reason.FENCED)
        group = self.by_name.get(operation.group) or Group()
        document = operation.document
        if operation.is_amendment and may_amend:
            if not group.version or len(group.document) + len(document) > AMENDED_BYTES_MAX:
                return Refused(Reason.INVALID)
            document = group.document + document
        # F6: a new group's first version follows those of all deleted groups.
        version = (group.version or self.deleted_version) + 1
        self._table.put(operation.group, replace(group, version=version, document=document))
        return GroupSaved(version)

    def delete_offsets(self, operation: DeleteOffsets) -> Done | Refused:
        """Forget committed offsets of one group."""
        if self.is_outdated(operation):
            return Refused(Reason.FENCED)
        group = self._thaw(operation.group)
        count = len(group.committed)
        for partition in operation.partitions:
            group.committed.pop(partition, None)
            for offsets in group.pending.values():
                offsets.pop(partition, None)
        self._put(operation.group, group)
        return Done(len(group.committed) < count)

    def delete(self, operation: DeleteGroup, *, is_fenced: bool) -> Done | Refused:
        """Delete a group. With `is_fenced`, its version is never reused (F6)."""
        if self.is_outdated(operation):
            return Refused(Reason.FENCED)
        if is_fenced:
            self.deleted_version = max(self.deleted_version, self._version(operation.group))
        is_known = operation.group in self.by_name
        self._put(operation.group, Group())
        return Done(is_known)

    def forget_topic(self, topic: str) -> None:
        """Delete all committed offsets of a topic."""
        for name, group in list(self.by_name.items()):
            tables: list[Iterable[TopicPartition]] = [group.committed, *group.pending.values()]
            if any(partition.topic == topic for offsets in tables for partition in offsets):
                self._put(name, _without_topic(group, topic))

    def is_outdated(self, operation: CommitOffsets | DeleteOffsets | DeleteGroup) -> bool:
        """Whether the operation expects a group document version other than the current one."""
        return operation.version not in (ANY_VERSION, self._version(operation.group))

    def _version(self, name: str) -> int:
        group = self.by_name.get(name)
        return group.version if group else 0

    def _put(self, name: str, group: Group) -> None:
        """Replace a group with an unshared object, or delete it if it is empty."""
        if group.is_empty:
            self._table.remove(name)
            self._thawed.pop(name, None)
        else:
            self._table.put(name, group)
            self._thawed[name] = None


_Pending = dict[int, dict[TopicPartition, Committed | None]]


def _pending_times(pending: _Pending, partition: TopicPartition) -> list[int]:
    """Return the commit times of a partition's pending offsets."""
    commits = [offsets.get(partition) for offsets in pending.values()]
    return [commit.committed_ms for commit in commits if commit is not None]


def _overrule(pending: _Pending, partition: TopicPartition, committed_ms: int) -> None:
    """Drop a partition's pending offsets that are older than its committed offset."""
    for offsets in pending.values():
        commit = offsets.get(partition)
        if commit is not None and commit.committed_ms < committed_ms:
            offsets[partition] = None


def _without_topic(group: Group, topic: str) -> Group:
    return replace(
        group,
        committed={name: commit for name, commit in group.committed.items() if name.topic != topic},
        pending={
            producer_id: {name: commit for name, commit in offsets.items() if name.topic != topic}
            for producer_id, offsets in group.pending.items()
        },
    )


def _without_time(committed: Committed) -> tuple[int, int, str]:
    return committed.offset, committed.leader_epoch, committed.metadata
