"""Error responses to classic requests, for share and streams groups."""

from tidings.core.membership.messages import (
    Answer,
    Claim,
    Effect,
    GroupError,
    JoinAnswer,
    JoinRequest,
    LeaveAnswer,
    SyncAnswer,
    SyncRequest,
    Ticket,
)


class NoClassicMembers:
    """A mixin that rejects all requests of the classic protocol."""

    def join(self, ticket: Ticket, request: JoinRequest, now_ms: int) -> list[Effect]:
        """Refuse a member of the classic protocol."""
        del now_ms
        error = GroupError.INCONSISTENT_GROUP_PROTOCOL
        return [Answer(ticket, JoinAnswer(error=error, member_id=request.member_id))]

    def sync(self, ticket: Ticket, request: SyncRequest, now_ms: int) -> list[Effect]:
        """Refuse a member of the classic protocol."""
        del request, now_ms
        return [Answer(ticket, SyncAnswer(error=GroupError.UNKNOWN_MEMBER_ID))]

    def heartbeat(self, claim: Claim, generation: int, now_ms: int) -> GroupError:
        """Refuse a member of the classic protocol."""
        del claim, generation, now_ms
        return GroupError.UNKNOWN_MEMBER_ID

    def leave(self, ticket: Ticket, claims: list[Claim], now_ms: int) -> list[Effect]:
        """Refuse members of the classic protocol."""
        del now_ms
        outcomes = tuple((claim, GroupError.UNKNOWN_MEMBER_ID) for claim in claims)
        return [Answer(ticket, LeaveAnswer(members=outcomes))]
