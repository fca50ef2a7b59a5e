"""The members of a classic group, their leader, and protocol selection."""

from collections import Counter

import msgspec

from tidings.core.membership.document import MemberDocument, MemberProtocol
from tidings.core.membership.messages import JoinedMember, JoinRequest, Ticket
from tidings.core.membership.roster import Roster


class Member(msgspec.Struct, kw_only=True):
    """One member."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: tuple[MemberProtocol, ...]
    assignment: bytes = b""
    # This member's requests that are waiting for a response.
    join_ticket: Ticket | None = None
    sync_ticket: Ticket | None = None
    # When the session expires; None while a request is waiting.
    deadline_ms: int | None = None

    def metadata(self, protocol: str | None) -> bytes:
        """Return the member's metadata for a protocol; empty if the protocol is unsupported."""
        return next(
            (supported.metadata for supported in self.protocols if supported.name == protocol), b""
        )

    def names(self) -> list[str]:
        """Return the member's distinct protocol names, in order of preference."""
        return list(dict.fromkeys(protocol.name for protocol in self.protocols))

    def update(self, request: JoinRequest) -> None:
        """Copy the fields of a request. Call it through `Members.update`."""
        self.session_timeout_ms = request.session_timeout_ms
        self.rebalance_timeout_ms = request.rebalance_timeout_ms
        self.protocols = request.protocols
        self.client_id = request.client_id
        self.client_host = request.client_host


class Members(Roster[Member]):
    """The members in join order, and the leader."""

    def __init__(self) -> None:
        super().__init__()
        self.leader: str | None = None
        # How many members support each protocol, so that a join costs the same in a large group.
        self._support: Counter[str] = Counter()

    def add(self, member: Member) -> None:
        """Add a member. The first becomes the leader."""
        super().add(member)
        self._support.update(member.names())
        if self.leader is None:
            self.leader = member.member_id

    def remove(self, member: Member) -> None:
        """Remove a member. If it was the leader, the next one takes over."""
        super().remove(member)
        self._support.subtract(member.names())
        if self.leader == member.member_id:
            self.leader = next(iter(self.by_id), None)

    def update(self, member: Member, request: JoinRequest) -> None:
        """Update a member from its newest JoinGroup request."""
        self._support.subtract(member.names())
        member.update(request)
        self._support.update(member.names())

    def rename(self, member: Member, member_id: str) -> None:
        """Give a returning static member its new id. A leader stays the leader."""
        assert member.instance_id is not None, "M6: only static members come back"
        was_leader = self.leader == member.member_id
        self.remove(member)
        member.member_id = member_id
        self.add(member)
        if was_leader:
            self.leader = member_id

    def elect_waiting(self) -> bool:
        """Choose a leader among the members that have rejoined; return False if none has."""
        leader = self.by_id.get(self.leader or "")
        if leader is not None and leader.join_ticket is not None:
            return True
        waiting = [member for member in self.all() if member.join_ticket is not None]
        if waiting:
            self.leader = waiting[0].member_id
        return bool(waiting)

    @property
    def rebalance_timeout_ms(self) -> int:
        """The longest rebalance timeout of any member."""
        return max((member.rebalance_timeout_ms for member in self.all()), default=0)

    def candidates(self) -> list[str]:
        """Return the protocols that all members support, in the first member's order."""
        first = next(iter(self.by_id.values()), None)
        names = first.names() if first else []
        return [name for name in names if self._support[name] == len(self)]

    def select_protocol(self) -> str:
        """Return the candidate that most members prefer. Ties go to the first."""
        candidates = self.candidates()
        votes = Counter(
            next(protocol.name for protocol in member.protocols if protocol.name in candidates)
            for member in self.all()
        )
        return max(candidates, key=lambda name: votes[name])

    def as_joined(self, protocol: str | None) -> tuple[JoinedMember, ...]:
        """Return the member list for the leader's JoinGroup response."""
        return tuple(
            JoinedMember(member.member_id, member.instance_id, member.metadata(protocol))
            for member in self.all()
        )

    def as_documents(self) -> list[MemberDocument]:
        """Return the stored form of the members."""
        return [
            MemberDocument(
                member.member_id,
                member.instance_id,
                member.client_id,
                member.client_host,
                member.session_timeout_ms,
                member.rebalance_timeout_ms,
                list(member.protocols),
                member.assignment,
            )
            for member in self.all()
        ]


def restored(document: MemberDocument) -> Member:
    """Restore a member from its stored form."""
    return Member(
        member_id=document.member_id,
        instance_id=document.instance_id,
        client_id=document.client_id,
        client_host=document.client_host,
        session_timeout_ms=document.session_timeout_ms,
        rebalance_timeout_ms=document.rebalance_timeout_ms,
        protocols=tuple(document.protocols),
        assignment=document.assignment,
    )
