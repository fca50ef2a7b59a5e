"""The interface of a group: requests, responses and effects.

The fields follow Kafka's JoinGroup, SyncGroup, LeaveGroup and heartbeat messages. The defaults of a
response are those of an error response.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple, NewType

import msgspec

from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.membership.document import AnyGroupDocument, MemberProtocol
from tidings.core.membership.task_assignor import Task
from tidings.core.membership.topology import InternalTopic, Status, Topology
from tidings.types import TopicPartition

Ticket = NewType("Ticket", int)
"""Matches a request to its response. The caller chooses a unique ticket for each request."""


class GroupError(Enum):
    """The errors of group requests, with Kafka's names."""

    __hash__ = object.__hash__  # Enum's own hash is written in Python, and every response needs it.

    NONE = auto()
    COORDINATOR_NOT_AVAILABLE = auto()
    FENCED_INSTANCE_ID = auto()
    FENCED_MEMBER_EPOCH = auto()
    GROUP_ID_NOT_FOUND = auto()
    GROUP_MAX_SIZE_REACHED = auto()
    GROUP_SUBSCRIBED_TO_TOPIC = auto()
    ILLEGAL_GENERATION = auto()
    INCONSISTENT_GROUP_PROTOCOL = auto()
    INVALID_REGULAR_EXPRESSION = auto()
    INVALID_REQUEST = auto()
    INVALID_SESSION_TIMEOUT = auto()
    MEMBER_ID_REQUIRED = auto()
    NON_EMPTY_GROUP = auto()
    NOT_COORDINATOR = auto()
    REBALANCE_IN_PROGRESS = auto()
    STALE_MEMBER_EPOCH = auto()
    UNKNOWN_MEMBER_ID = auto()
    UNRELEASED_INSTANCE_ID = auto()
    UNSUPPORTED_ASSIGNOR = auto()


class Claim(msgspec.Struct, frozen=True, gc=False):
    """The member that a request claims to come from."""

    member_id: str
    instance_id: str | None = None


class JoinRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A JoinGroup request."""

    member_id: str = ""
    """Empty for a new member."""
    new_member_id: str
    """A globally unique id, used if the member is new."""
    instance_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocol_type: str
    protocols: tuple[MemberProtocol, ...]
    """In order of preference."""
    must_know_id: bool = True
    """Whether a new member must first obtain a member id and then rejoin with it (KIP-394)."""
    can_skip_assignment: bool = True
    """Whether the client supports being the leader without assigning (KIP-814)."""
    initial_delay_ms_min: int = 0
    """The minimum initial rebalance delay that the client requires."""

    @property
    def claim(self) -> Claim:
        """The sender's member id and group instance id."""
        return Claim(self.member_id, self.instance_id)


class JoinedMember(NamedTuple):
    """A member as its leader sees it."""

    member_id: str
    instance_id: str | None
    metadata: bytes


class JoinAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A JoinGroup response. Only the leader gets the member list."""

    error: GroupError = GroupError.NONE
    member_id: str = ""
    generation: int = -1
    protocol_type: str | None = None
    protocol: str | None = None
    leader: str = ""
    skip_assignment: bool = False
    members: tuple[JoinedMember, ...] = ()


class SyncRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A SyncGroup request. The leader's request contains the assignments of all members."""

    claim: Claim
    generation: int
    protocol_type: str | None = None
    protocol: str | None = None
    assignments: tuple[tuple[str, bytes], ...] = ()


class SyncAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A SyncGroup response with the member's assignment."""

    error: GroupError = GroupError.NONE
    protocol_type: str | None = None
    protocol: str | None = None
    assignment: bytes = b""


class LeaveAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The result for each member, in the order of the request."""

    error: GroupError = GroupError.NONE
    members: tuple[tuple[Claim, GroupError], ...] = ()


JOINS, LEAVES, LEAVES_FOR_NOW = 0, -1, -2
"""Special member epochs: join, leave, and leave temporarily (static members only)."""


class Heartbeat(msgspec.Struct, kw_only=True):
    """A heartbeat, which can also join or leave. Fields that are None are unchanged."""

    member_id: str
    """Globally unique; chosen by the client."""
    epoch: int
    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    session_timeout_ms: int
    """How long the group waits for the next heartbeat."""
    rebalance_timeout_ms: int | None = None

    @property
    def claim(self) -> Claim:
        """The sender's member id and group instance id."""
        return Claim(self.member_id, self.instance_id)


class ConsumerHeartbeat(Heartbeat, kw_only=True):
    """The heartbeat of a member that subscribes to topics (KIP-848)."""

    topics: tuple[str, ...] | None = None
    pattern: str | None = None
    assignor: str | None = None
    owned: tuple[TopicIdPartition, ...] | None = None
    """The partitions that the member currently owns."""
    assignment_interval_ms: int = 0
    """The minimum time between two assignments."""
    sees: Callable[[str], bool] | None = None
    """Whether the member may describe a topic; None without ACLs."""
    shares_all: bool = False
    """Whether each member of a share group should get all partitions of its topics."""

    @property
    def is_full(self) -> bool:
        """Whether all fields are set, as they are when a member may have missed a response."""
        has_topics = self.topics is not None or self.pattern is not None
        return self.rebalance_timeout_ms is not None and has_topics and self.owned is not None


class ConsumerAnswer(msgspec.Struct, kw_only=True):
    """A heartbeat response with the member's epoch and assignment."""

    error: GroupError = GroupError.NONE
    reason: str | None = None
    """The error message."""
    member_id: str = ""
    epoch: int = 0
    assignment: tuple[TopicIdPartition, ...] | None = None
    """The complete assignment; None if it is unchanged."""
    is_waiting: bool = False
    """Whether the member is waiting for partitions that other members still own."""


class StreamsHeartbeat(Heartbeat, kw_only=True):
    """The heartbeat of a member that runs tasks of a Kafka Streams application (KIP-1071)."""

    topology: Topology | None = None
    """Sent only when joining."""
    owned: tuple[Task, ...] | None = None
    """The tasks that the member currently owns."""
    process_id: str | None = None
    endpoint: tuple[str, int] | None = None
    client_tags: dict[str, str] | None = None
    partitions_epoch: int = -1
    """The epoch of the `partitions` that the member received last."""
    must_shut_down: bool = False
    """Whether the member requests a shutdown of the whole application."""
    standby_count: int = 0
    """The number of standby replicas of each stateful task."""
    initial_delay_ms: int = 0
    """How long an empty group waits for more members when the first one joins."""


class ProcessPartitions(NamedTuple):
    """The partitions of a process that answers interactive queries."""

    endpoint: tuple[str, int]
    active: list[TopicPartition]
    standby: list[TopicPartition]


class StreamsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A heartbeat response with the member's tasks."""

    error: GroupError = GroupError.NONE
    reason: str | None = None
    """The error message."""
    member_id: str = ""
    epoch: int = 0
    tasks: tuple[Task, ...] | None = None
    """All tasks of the member; None if they did not change."""
    statuses: tuple[Status, ...] = ()
    missing: tuple[InternalTopic, ...] = ()
    """The topics that the broker must create before members can have tasks."""
    partitions_epoch: int = 0
    partitions: tuple[ProcessPartitions, ...] | None = None
    """None if unchanged since the member's `partitions_epoch`."""
    is_waiting: bool = False
    """Whether the member should send its next heartbeat soon."""


GroupResponse = JoinAnswer | SyncAnswer | LeaveAnswer | ConsumerAnswer | StreamsAnswer


class Answer(msgspec.Struct, frozen=True):
    """Effect: send a response once all earlier saves are durable."""

    ticket: Ticket
    body: GroupResponse


class Save(msgspec.Struct, frozen=True):
    """Effect: make a document durable before sending any later response."""

    document: AnyGroupDocument


Effect = Answer | Save
