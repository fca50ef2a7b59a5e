"""Invariants of a classic group under random client actions and broker restarts."""

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from tests.support.core.group_driver import Driver, protocols, subscription
from tests.support.sweeps import sample
from tidings.core.membership.classic_group import NEW_MEMBER_JOIN_MS, GroupLimits, GroupState
from tidings.core.membership.document import MemberProtocol
from tidings.core.membership.messages import (
    Claim,
    GroupError,
    GroupResponse,
    JoinAnswer,
    JoinRequest,
    SyncAnswer,
    SyncRequest,
    Ticket,
)

SESSION_MAX_MS = 60_000
REBALANCE_MAX_MS = 120_000
WAIT_TIMEOUT_MS = 2 * NEW_MEMBER_JOIN_MS
"""The longest that a request can wait in an otherwise idle group."""

PROTOCOL_LISTS = [
    protocols("range", "sticky"),
    protocols("sticky"),
    protocols("range", metadata=subscription("t", "u")),
    protocols("sticky", "range", metadata=b"?"),
    protocols("odd"),
]


class CheckingDriver(Driver):
    """Checks each response against all earlier ones, across restarts."""

    def __init__(self, limits: GroupLimits) -> None:
        super().__init__(limits)
        self.latest_generation = 0
        self.assigned: dict[tuple[int, str], bytes] = {}
        # The leader of each generation: the member that received the member list.
        self.leaders: dict[int, str] = {}

    def on_response(self, body: GroupResponse) -> None:
        match body:
            case JoinAnswer(error=GroupError.NONE):
                self.check_join(body)
            case SyncAnswer(error=GroupError.NONE):
                assert self.saved[-1].is_assigned, "M3: assignment sent before it was saved"
            case _:
                pass

    def check_join(self, response: JoinAnswer) -> None:
        assert response.generation >= self.latest_generation, "M2: generation decreased"
        assert self.saved[-1].generation == response.generation, "M2: generation sent unsaved"
        self.latest_generation = response.generation
        if response.members and not response.skip_assignment:
            leader = self.leaders.setdefault(response.generation, response.member_id)
            assert leader == response.member_id, "M3: two leaders in one generation"

    def check_assignment(self, ticket: Ticket, request: SyncRequest) -> None:
        """Check an assignment once it arrives. Static members are identified by instance id."""
        body = self.responses.get(ticket)
        if isinstance(body, SyncAnswer) and body.error is GroupError.NONE:
            key = request.generation, request.claim.instance_id or request.claim.member_id
            assert self.assigned.setdefault(key, body.assignment) == body.assignment, (
                f"M3: {key} was given {self.assigned[key]!r} and {body.assignment!r}"
            )


class GroupMachine(RuleBasedStateMachine):
    """Clients that join, sync, leave, time out and retry, in any order."""

    def __init__(self) -> None:
        super().__init__()
        self.driver = CheckingDriver(GroupLimits())
        # Every member id that was ever issued, with its instance id.
        self.claims: list[Claim] = [Claim("nobody")]
        self.syncs: list[tuple[Ticket, SyncRequest]] = []
        self.count = 0

    @initialize(delay_ms=st.sampled_from([0, 0, 3_000]), size_max=st.integers(1, 4))
    def set_limits(self, delay_ms: int, size_max: int) -> None:
        limits = GroupLimits(initial_rebalance_delay_ms=delay_ms, size_max=size_max)
        self.driver = CheckingDriver(limits)

    @rule(
        instance=st.sampled_from([None, None, "i1", "i2"]),
        knows=st.sampled_from(PROTOCOL_LISTS),
        session_ms=st.sampled_from([6_000, SESSION_MAX_MS]),
        rebalance_ms=st.sampled_from([0, 6_000, REBALANCE_MAX_MS]),
        flags=st.tuples(st.booleans(), st.booleans()),
    )
    def join_new(
        self,
        instance: str | None,
        knows: tuple[MemberProtocol, ...],
        session_ms: int,
        rebalance_ms: int,
        flags: tuple[bool, bool],
    ) -> None:
        self.count += 1
        claim = Claim(f"m{self.count}", instance)
        self.claims.append(claim)
        request = JoinRequest(
            new_member_id=claim.member_id,
            instance_id=instance,
            session_timeout_ms=session_ms,
            rebalance_timeout_ms=rebalance_ms,
            protocol_type="consumer",
            protocols=knows,
            must_know_id=flags[0],
            can_skip_assignment=flags[1],
        )
        self.driver.join(request)

    @rule(
        index=st.integers(0),
        knows=st.sampled_from(PROTOCOL_LISTS),
        session_ms=st.sampled_from([6_000, SESSION_MAX_MS]),
        rebalance_ms=st.sampled_from([0, 6_000, REBALANCE_MAX_MS]),
    )
    def rejoin(
        self, index: int, knows: tuple[MemberProtocol, ...], session_ms: int, rebalance_ms: int
    ) -> None:
        claim = self.claims[-1 - index % len(self.claims)]
        request = JoinRequest(
            member_id=claim.member_id,
            new_member_id="",
            instance_id=claim.instance_id,
            session_timeout_ms=session_ms,
            rebalance_timeout_ms=rebalance_ms,
            protocol_type="consumer",
            protocols=knows,
        )
        self.driver.join(request)

    @rule(index=st.integers(0), generations_back=st.sampled_from([0, 0, 0, 1]))
    def sync(self, index: int, generations_back: int) -> None:
        claim = self.claims[-1 - index % len(self.claims)]
        generation = self.driver.latest_generation - generations_back
        assignments: tuple[tuple[str, bytes], ...] = ()
        if self.driver.leaders.get(generation) == claim.member_id:
            # Make each assignment unique, so that an overwritten one is detected.
            unique = f"{len(self.syncs)}".encode()
            members = self.driver.group.members.by_id
            assignments = tuple((name, name.encode() + unique) for name in members)
        request = SyncRequest(claim=claim, generation=generation, assignments=assignments)
        self.syncs.append((self.driver.sync(request), request))

    @rule(index=st.integers(0))
    def heartbeat(self, index: int) -> None:
        claim = self.claims[-1 - index % len(self.claims)]
        generation = self.driver.latest_generation
        self.driver.heartbeat(claim.member_id, generation, claim.instance_id)

    @rule(index=st.integers(0), generations_back=st.integers(1, 3))
    def commit_stale_generation(self, index: int, generations_back: int) -> None:
        """A commit with an old generation is rejected for any member."""
        claim = self.claims[-1 - index % len(self.claims)]
        generation = self.driver.group.document.generation - generations_back
        if generation >= 0:
            error = self.driver.commit(claim.member_id, generation, claim.instance_id)
            assert error is not GroupError.NONE

    @rule(index=st.integers(0))
    def leave(self, index: int) -> None:
        self.driver.leave(self.claims[-1 - index % len(self.claims)])

    @rule(duration_ms=st.sampled_from([1, 500, 3_000, 6_000, SESSION_MAX_MS, REBALANCE_MAX_MS]))
    def wait(self, duration_ms: int) -> None:
        self.driver.wait(duration_ms)

    @rule()
    def restart(self) -> None:
        self.driver.restart()

    @rule()
    def wait_for_all_responses(self) -> None:
        self.driver.wait(WAIT_TIMEOUT_MS)
        assert not self.driver.pending, f"M5: {self.driver.pending} never got a response"

    @invariant()
    def assignments_agree(self) -> None:
        for ticket, request in self.syncs:
            self.driver.check_assignment(ticket, request)

    @invariant()
    def no_request_is_dropped(self) -> None:
        self.driver.check_waiting()
        members = self.driver.group.members.all()
        tickets = [
            ticket for member in members for ticket in (member.join_ticket, member.sync_ticket)
        ]
        waiting = [ticket for ticket in tickets if ticket is not None]
        assert sorted(waiting) == sorted(self.driver.pending), "M1: a request was dropped"

    @invariant()
    def state_is_consistent_with_members(self) -> None:
        group = self.driver.group
        assert len(group.members) <= 2 * self.driver.limits.size_max
        if group.state is GroupState.EMPTY:
            assert not group.members
        if group.state in (GroupState.COMPLETING_REBALANCE, GroupState.STABLE):
            assert (group.members.leader or "") in group.members
            assert group.members.candidates()

    @invariant()
    def saved_document_matches_the_group(self) -> None:
        if self.driver.saved and self.driver.group.state is not GroupState.PREPARING_REBALANCE:
            saved, current = self.driver.saved[-1], self.driver.group.document
            assert saved.generation == current.generation
            assert saved.is_assigned == current.is_assigned


TestGroupMachine = GroupMachine.TestCase
TestGroupMachine.settings = settings(max_examples=sample(25, sweep=100), stateful_step_count=40)
