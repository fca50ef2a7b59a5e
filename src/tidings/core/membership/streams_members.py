"""The members of a streams group (KIP-1071), to which tasks are assigned."""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from tidings.core.membership.assigned_members import AssignedMember, AssignedMembers
from tidings.core.membership.document import HeldTasks, PlannedTasks, StreamsMemberDocument
from tidings.core.membership.task_assignor import Role, Task


@dataclass(slots=True, kw_only=True)
class StreamsMember(AssignedMember[Task]):
    """One member: a thread of an application."""

    # The member's process, which may host several members. It never changes.
    process_id: str
    # Host and port where the process answers interactive queries, if it does.
    endpoint: tuple[str, int] | None = None
    client_tags: dict[str, str] = field(default_factory=dict)

    @property
    def metadata(self) -> tuple[object, ...]:
        """The stored fields that the member's heartbeats can change."""
        return (
            self.rack_id,
            self.client_id,
            self.client_host,
            self.session_timeout_ms,
            self.rebalance_timeout_ms,
            self.endpoint,
            self.client_tags,
        )


class StreamsMembers(AssignedMembers[StreamsMember, Task]):
    """The members, and the owner of each task.

    An active task has one owner. A process holds a task at most once, in any role, because its
    members share a state directory.
    """

    def _exclusive_keys(self, member: StreamsMember, name: Task) -> tuple[Hashable, ...]:
        role, *task = name
        in_process = (*task, member.process_id)
        return (tuple(task), in_process) if role is Role.ACTIVE else (in_process,)


# Stored form ----------------------------------------------------------------------------------


def stored(member: StreamsMember) -> StreamsMemberDocument:
    """Return the stored form of a member."""
    if member.stored is None:
        member.stored = _document(member)
    document: StreamsMemberDocument = member.stored
    return document


def _document(member: StreamsMember) -> StreamsMemberDocument:
    return StreamsMemberDocument(
        member.member_id,
        member.rack_id,
        member.client_id,
        member.client_host,
        member.session_timeout_ms,
        member.rebalance_timeout_ms,
        member.process_id,
        member.endpoint,
        member.client_tags,
        member.epoch,
        member.previous_epoch,
        _held(member.assigned),
        _held(member.revoking),
        planned(member.target),
    )


def restored(document: StreamsMemberDocument) -> StreamsMember:
    """Restore a member from its stored form."""
    return StreamsMember(
        member_id=document.member_id,
        instance_id=None,
        rack_id=document.rack_id,
        client_id=document.client_id,
        client_host=document.client_host,
        session_timeout_ms=document.session_timeout_ms,
        rebalance_timeout_ms=document.rebalance_timeout_ms,
        process_id=document.process_id,
        endpoint=document.endpoint,
        client_tags=document.client_tags,
        epoch=document.epoch,
        previous_epoch=document.previous_epoch,
        assigned=_since(document.assigned),
        revoking=_since(document.revoking),
        target=dict.fromkeys(tasks_of(document.target)),
    )


def planned(tasks: Iterable[Task]) -> PlannedTasks:
    """Return partitions by role and subtopology."""
    plan: PlannedTasks = {}
    for role, subtopology_id, partition in tasks:
        plan.setdefault(role, {}).setdefault(subtopology_id, []).append(partition)
    return plan


def tasks_of(plan: PlannedTasks | HeldTasks) -> Iterator[Task]:
    """Yield the tasks in a stored assignment, which is keyed by role and subtopology."""
    for role, subtopologies in plan.items():
        for subtopology_id, partitions in subtopologies.items():
            yield from (Task(role, subtopology_id, partition) for partition in partitions)


def _held(tasks: Mapping[Task, int]) -> HeldTasks:
    held: HeldTasks = {}
    for (role, subtopology_id, partition), epoch in tasks.items():
        held.setdefault(role, {}).setdefault(subtopology_id, {})[partition] = epoch
    return held


def _since(held: HeldTasks) -> dict[Task, int]:
    return {
        Task(role, subtopology_id, partition): epoch
        for role, subtopologies in held.items()
        for subtopology_id, partitions in subtopologies.items()
        for partition, epoch in partitions.items()
    }
