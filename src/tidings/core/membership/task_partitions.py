"""Maps the tasks of a streams group to the partitions that they read."""

from collections.abc import Iterable, Iterator, Mapping

from tidings.core.membership.document import (
    GroupDocument,
    MemberDocument,
    MemberProtocol,
    StreamsGroupDocument,
)
from tidings.core.membership.heartbeat_group import KnownTopics
from tidings.core.membership.messages import ProcessPartitions
from tidings.core.membership.streams_members import StreamsMember, tasks_of
from tidings.core.membership.subscription import STREAMS_PROTOCOL_TYPE, write_assignment
from tidings.core.membership.task_assignor import Role, Task
from tidings.core.membership.topology import Topology, fit
from tidings.types import TopicPartition


def by_process(
    members: Iterable[StreamsMember], topology: Topology, partition_counts: Mapping[str, int]
) -> tuple[ProcessPartitions, ...]:
    """Return the partitions of each process that has an endpoint for interactive queries."""
    processes: dict[tuple[str, int], ProcessPartitions] = {}
    for member in members:
        if member.endpoint is not None:
            process = processes.setdefault(
                member.endpoint, ProcessPartitions(member.endpoint, [], [])
            )
            for task in sorted(member.assigned):
                partitions = process.active if task.role is Role.ACTIVE else process.standby
                partitions.extend(_partitions([task], topology, partition_counts))
    return tuple(processes.values())


def as_classic(document: StreamsGroupDocument, known: KnownTopics) -> GroupDocument:
    """Return a streams group as a classic one, for tools that do not know streams groups."""
    topology = document.topology or Topology(0, [])
    partition_counts = fit(topology, known.topics).partition_counts
    protocol = MemberProtocol(STREAMS_PROTOCOL_TYPE, b"")
    members = []
    for member in document.members:
        tasks = sorted(task for task in tasks_of(member.assigned) if task.role is Role.ACTIVE)
        held: dict[str, list[int]] = {}
        for topic, partition in _partitions(tasks, topology, partition_counts):
            held.setdefault(topic, []).append(partition)
        members.append(
            MemberDocument(
                member.member_id,
                None,
                member.client_id,
                member.client_host,
                member.session_timeout_ms,
                member.rebalance_timeout_ms,
                [protocol],
                write_assignment(held),
            )
        )
    return GroupDocument(
        document.target_epoch,
        STREAMS_PROTOCOL_TYPE,
        protocol.name if members else None,
        members[0].member_id if members else None,
        is_assigned=bool(members),
        members=members,
    )


def _partitions(
    tasks: Iterable[Task], topology: Topology, partition_counts: Mapping[str, int]
) -> Iterator[TopicPartition]:
    """Yield the partitions that tasks read."""
    reads = {
        subtopology.subtopology_id: subtopology.reads for subtopology in topology.subtopologies
    }
    for _, subtopology_id, partition in tasks:
        for topic in reads[subtopology_id]:
            if partition < partition_counts.get(topic, 0):
                yield TopicPartition(topic, partition)
