"""The group coordinator, with one method for each group request.

A group has two kinds of state. Its generation, members and assignments are a *document* in the
journal, which is saved only when they change. Heartbeat deadlines and waiting requests exist only
in the coordinator's memory, so a stable group writes nothing, and its next coordinator only has to
load the document and restart the deadlines.

Kafka has one coordinator for each group because it elects a leader for the group's partition of
`__consumer_offsets`. Tidings elects nothing: each broker coordinates the groups for which it is
preferred among the brokers that it considers alive, and two may disagree for a while. The journal
settles that. Each save raises the document's version, and a coordinator that takes over a group
saves it again. The fold then refuses whatever the previous coordinator decided from its copy.

`live_groups` keeps the groups that have members, and `live_group` runs the state machine of each.
Other groups are only in the journal.

    H1  a document that a group saves is durable BEFORE the responses that follow it are sent;
    H2  after a failed save the group in memory is discarded: waiting requests are refused, and the
        group is restored from the journal, as after a restart;
    H3  a decision based on a group in memory (a commit, a deletion) names the version of the
        group's document, so that the fold refuses it if another broker has saved the group.
"""

import contextlib
import random
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from tidings.core.entry import InTransaction
from tidings.core.membership.classic_group import Group, GroupLimits, GroupState
from tidings.core.membership.consumer_members import ConsumerMember
from tidings.core.membership.document import AnyGroupDocument
from tidings.core.membership.messages import (
    JOINS,
    Answer,
    Claim,
    ConsumerAnswer,
    ConsumerHeartbeat,
    Effect,
    GroupError,
    Heartbeat,
    JoinAnswer,
    JoinRequest,
    LeaveAnswer,
    Save,
    StreamsAnswer,
    StreamsHeartbeat,
    SyncAnswer,
    SyncRequest,
    Ticket,
)
from tidings.core.membership.mixed_group import after_heartbeat
from tidings.core.membership.share_group import ShareGroup
from tidings.errors import Fenced
from tidings.kafka.groups.entry_parts import in_parts
from tidings.kafka.groups.group_log import Details, GroupLog, StoredGroup
from tidings.kafka.groups.live_group import LiveGroup, loop_now_ms
from tidings.kafka.groups.live_groups import LiveGroups, document_of
from tidings.kafka.groups.turnstile import ARRIVALS_PER_TURN, Turnstile
from tidings.pacing import Pace, slices
from tidings.ports import Clock
from tidings.topics.workers import NO_THREADS, Workers
from tidings.types import Offset, TopicPartition

type GroupEvent = Callable[[LiveGroup, Ticket, int], list[Effect]]
"""A function that applies a request to a group, given the current time in milliseconds."""


class Description(NamedTuple):
    """The description of a group that is returned to clients."""

    state: GroupState
    document: AnyGroupDocument


class Expired(NamedTuple):
    """The expired parts of a group."""

    is_whole_group: bool
    partitions: Sequence[TopicPartition] = ()
    """The partitions with expired offsets."""


class GroupCoordinator:
    """The consumer group coordinator. Requests wait until `run` has started."""

    def __init__(
        self,
        log: GroupLog,
        clock: Clock,
        rng: random.Random,
        limits: GroupLimits | None = None,
        *,
        is_own: Callable[[str], bool] | None = None,
        workers: Workers = NO_THREADS,
    ) -> None:
        """Coordinate the groups for which `is_own` returns True, or all groups if it is None."""
        self._log = log
        self._rng = rng
        self._limits = limits or GroupLimits()
        self._groups = LiveGroups(log, clock, self._limits, is_own=is_own, workers=workers)
        self._is_coordinator_of = self._groups.is_coordinated_here
        self.arrivals = Turnstile(ARRIVALS_PER_TURN)
        """Paces membership requests before they are decoded."""

    async def run(self) -> None:
        """Load the groups from the journal, then serve until cancelled."""
        await self._groups.run()

    def refresh_ownership(self) -> None:
        """Re-evaluate which groups this broker coordinates."""
        self._groups.refresh_ownership()

    def new_member_id(self, client_id: str) -> str:
        """Generate a unique member id."""
        return f"{client_id}-{uuid.UUID(int=self._rng.getrandbits(128), version=4)}"

    # Membership ---------------------------------------------------------------------------------

    async def join(self, group_id: str, request: JoinRequest) -> JoinAnswer:
        """Handle a JoinGroup: wait for the next generation.

        Raises:
            Corrupt: The stored group cannot be read. The other methods raise this as well.
        """
        return await self._submit(
            group_id,
            JoinAnswer,
            lambda live, ticket, now_ms: self._groups.for_classic(live).join(
                ticket, request, now_ms
            ),
        )

    async def sync(self, group_id: str, request: SyncRequest) -> SyncAnswer:
        """Handle a SyncGroup: wait for the member's assignment."""
        return await self._submit(
            group_id,
            SyncAnswer,
            lambda live, ticket, now_ms: live.group.sync(ticket, request, now_ms),
        )

    async def leave(self, group_id: str, claims: list[Claim]) -> LeaveAnswer:
        """Handle a LeaveGroup: remove members from the group."""
        if await self._is_coordinator_of(group_id) and await self.describe(group_id) is None:
            return LeaveAnswer(
                members=tuple((claim, GroupError.UNKNOWN_MEMBER_ID) for claim in claims)
            )
        return await self._submit(
            group_id,
            LeaveAnswer,
            lambda live, ticket, now_ms: live.group.leave(ticket, claims, now_ms),
        )

    async def heartbeat(self, group_id: str, claim: Claim, generation: int) -> GroupError:
        """Handle a Heartbeat: extend the member's session."""
        if not await self._is_coordinator_of(group_id):
            return GroupError.NOT_COORDINATOR
        live = self._groups.find(group_id)
        if live is None:
            return GroupError.UNKNOWN_MEMBER_ID
        # This can only postpone a deadline, so the group's timer stays as it is.
        return live.group.heartbeat(claim, generation, loop_now_ms())

    async def consumer_heartbeat(self, group_id: str, request: ConsumerHeartbeat) -> ConsumerAnswer:
        """Handle a ConsumerGroupHeartbeat: add, reconcile or remove a member."""

        def event(live: LiveGroup, ticket: Ticket, now_ms: int) -> list[Effect]:
            group = self._groups.for_consumers(live)
            if group is None:
                reason = (
                    f"group {group_id} cannot become a consumer group: its members are not "
                    "consumers, or use a custom assignor"
                )
                if not self._limits.may_upgrade:
                    reason += ", or group.consumer.migration.policy forbids it"
                refusal = ConsumerAnswer(error=GroupError.GROUP_ID_NOT_FOUND, reason=reason)
                return [Answer(ticket, refusal)]
            effects = group.consumer_heartbeat(ticket, request, now_ms)
            if isinstance(live.group, Group):
                live.group, effects = after_heartbeat(live.group, group, effects)
            return effects

        return await self._heartbeat(group_id, request, ConsumerAnswer, event)

    async def share_heartbeat(self, group_id: str, request: ConsumerHeartbeat) -> ConsumerAnswer:
        """Handle a ShareGroupHeartbeat: join the group, get the current assignment, or leave."""
        event = self._in_share_group(
            lambda group, ticket, now_ms: group.consumer_heartbeat(ticket, request, now_ms)
        )
        return await self._heartbeat(group_id, request, ConsumerAnswer, event)

    async def begin_share_group(self, group_id: str) -> ConsumerAnswer:
        """Create a share group that has no members yet."""
        event = self._in_share_group(
            lambda group, ticket, _: [Save(group.document), Answer(ticket, ConsumerAnswer())]
        )
        return await self._submit(group_id, ConsumerAnswer, _unless_closed(ConsumerAnswer, event))

    def _in_share_group(
        self, event: Callable[[ShareGroup, Ticket, int], list[Effect]]
    ) -> GroupEvent:
        """Wrap an event so that it runs on a share group, which is created if needed.

        The request fails if the group has another type.
        """

        def wrapped(live: LiveGroup, ticket: Ticket, now_ms: int) -> list[Effect]:
            group = self._groups.for_sharing(live)
            if group is None:
                refusal = ConsumerAnswer(
                    error=GroupError.GROUP_ID_NOT_FOUND,
                    reason=f"{live.group_id} is not a share group",
                )
                return [Answer(ticket, refusal)]
            return event(group, ticket, now_ms)

        return wrapped

    async def streams_heartbeat(self, group_id: str, request: StreamsHeartbeat) -> StreamsAnswer:
        """Handle a StreamsGroupHeartbeat: add, reconcile or remove a member."""

        def event(live: LiveGroup, ticket: Ticket, now_ms: int) -> list[Effect]:
            group = self._groups.for_streams(live)
            if group is None:
                reason = f"group {group_id} has members of another protocol: stop them first"
                refusal = StreamsAnswer(error=GroupError.GROUP_ID_NOT_FOUND, reason=reason)
                return [Answer(ticket, refusal)]
            return group.streams_heartbeat(ticket, request, now_ms)

        return await self._heartbeat(group_id, request, StreamsAnswer, event)

    async def _heartbeat[H: (ConsumerAnswer, StreamsAnswer)](
        self,
        group_id: str,
        request: Heartbeat,
        kind: type[H],
        event: GroupEvent,
    ) -> H:
        if not await self._is_coordinator_of(group_id):
            return kind(error=GroupError.NOT_COORDINATOR)
        if request.epoch != JOINS and self._groups.find(group_id) is None:
            return kind(error=GroupError.UNKNOWN_MEMBER_ID)
        return await self._groups.submit(group_id, kind, _unless_closed(kind, event))

    # Offsets ------------------------------------------------------------------------------------

    async def commit(
        self,
        group_id: str,
        claim: Claim,
        generation: int,
        offsets: Mapping[TopicPartition, Offset],
        details: Details,
        *,
        transaction: InTransaction | None = None,
        retention_ms: int = 0,
    ) -> GroupError:
        """Commit offsets, which may move backwards, if the generation is current.

        Transactional offsets take effect when the transaction commits. Others take effect
        atomically if they fit one journal entry (about 10,000 do), and otherwise in parts. They
        are kept for at least `retention_ms`.

        Raises:
            UnknownProducer, ProducerFenced, NoTransaction: The transaction is not open.
            UnknownTopicOrPartition, InvalidRequest, Unavailable, Indeterminate: See `Log`.
        """
        # Resolve the ids now, since a topic may be recreated while this waits.
        topic_ids = await self._ids_of(offsets)
        if not offsets:
            return await self._check_after_saves(
                group_id, claim, generation, {}, is_in_transaction=transaction is not None
            )
        parts = await in_parts(offsets, details)
        for names in parts:
            is_whole = len(parts) == 1
            refusal = await self._commit(
                group_id,
                claim,
                generation,
                offsets if is_whole else {name: offsets[name] for name in names},
                details,
                topic_ids=topic_ids if is_whole else {n.topic: topic_ids[n.topic] for n in names},
                transaction=transaction,
                retention_ms=retention_ms,
            )
            if refusal is not GroupError.NONE:
                return refusal
        return GroupError.NONE

    async def _ids_of(self, names: Iterable[TopicPartition]) -> dict[str, bytes]:
        ids: dict[str, bytes] = {}
        async for chunk in slices(names):
            ids |= self._log.ids_of(chunk)
        return ids

    async def _commit(
        self,
        group_id: str,
        claim: Claim,
        generation: int,
        offsets: Mapping[TopicPartition, Offset],
        details: Details,
        *,
        topic_ids: Mapping[str, bytes],
        transaction: InTransaction | None,
        retention_ms: int,
    ) -> GroupError:
        """Commit offsets that fit in one journal entry."""
        while True:
            refusal = await self._check_after_saves(
                group_id, claim, generation, offsets, is_in_transaction=transaction is not None
            )
            if refusal is not GroupError.NONE:
                return refusal
            version = self._groups.version(group_id)
            commit = partial(
                self._log.commit_offsets,
                group_id,
                offsets,
                may_move_back=True,
                details=details,
                version=version,
                transaction=transaction,
                topic_ids=topic_ids,
                retention_ms=retention_ms,
            )
            try:
                if self._groups.is_new_and_uncontested(group_id):
                    await self._groups.create(group_id, commit)
                else:
                    await commit()
            except Fenced:
                if self._groups.has_saved_since(group_id, version):
                    continue
                return self._groups.drop_fenced(group_id)
            return GroupError.NONE

    async def _check_after_saves(
        self,
        group_id: str,
        claim: Claim,
        generation: int,
        offsets: Mapping[TopicPartition, Offset],
        *,
        is_in_transaction: bool,
    ) -> GroupError:
        """Validate a commit, waiting for in-flight saves so that the document version is known."""
        check = partial(
            self.check_commit,
            group_id,
            claim,
            generation,
            offsets,
            is_in_transaction=is_in_transaction,
        )
        refusal = await check()
        if (
            refusal is GroupError.NONE
            and offsets
            and not self._groups.is_new_and_uncontested(group_id)
        ):
            self._groups.claim(group_id)
        while (saved := await self._groups.wait_for_save(group_id)) is not None:
            if saved.is_given_up:
                return GroupError.COORDINATOR_NOT_AVAILABLE
            refusal = await check()
        return refusal

    async def check_commit(
        self,
        group_id: str,
        claim: Claim,
        generation: int,
        partitions: Iterable[TopicPartition] = (),
        *,
        is_in_transaction: bool = False,
    ) -> GroupError:
        """Check whether a client may commit offsets of these partitions now."""
        # The fold checks the version (H3), so a commit without a member needs no fresh read.
        if not await self._is_coordinator_of(group_id, trusts_own_save=generation < 0):
            return GroupError.NOT_COORDINATOR
        live = self._groups.find(group_id)
        if live is not None:
            return live.group.check_commit(
                claim, generation, loop_now_ms(), partitions, is_in_transaction=is_in_transaction
            )
        if generation < 0:
            is_shared = self._groups.is_shared(group_id)
            return GroupError.GROUP_ID_NOT_FOUND if is_shared else GroupError.NONE
        exists = group_id in self._log.state.groups
        return GroupError.UNKNOWN_MEMBER_ID if exists else GroupError.GROUP_ID_NOT_FOUND

    def has_member_epoch(self, group_id: str, member_id: str) -> bool:
        """Whether a client is a member that uses the consumer or the streams protocol."""
        live = self._groups.find(group_id) if self._groups.is_own(group_id) else None
        if live is None or isinstance(live.group, Group | ShareGroup):
            return False
        member = live.group.members.by_id.get(member_id)
        return member is not None and not (isinstance(member, ConsumerMember) and member.is_classic)

    async def check_fetch(self, group_id: str, member_id: str, epoch: int) -> GroupError:
        """Check whether a member of a consumer or streams group may fetch offsets now.

        Non-coordinators skip the check: they know the offsets but not the members.
        """
        if not await self._is_coordinator_of(group_id):
            return GroupError.NONE
        live = self._groups.find(group_id)
        if live is None:
            is_member_missing = epoch >= 0 and group_id in self._log.state.groups
            return GroupError.UNKNOWN_MEMBER_ID if is_member_missing else GroupError.NONE
        if isinstance(live.group, Group | ShareGroup):
            return GroupError.NONE
        return live.group.check_fetch(member_id, epoch)

    async def delete_offsets(
        self, group_id: str, partitions: Sequence[TopicPartition]
    ) -> dict[TopicPartition, GroupError] | GroupError:
        """Delete committed offsets of unsubscribed topics, and return each partition's result.

        Raises:
            Unavailable, Indeterminate: As `Log` does.
        """
        topic_ids = await self._ids_of(partitions)
        if not await self._is_coordinator_of(group_id):
            return GroupError.NOT_COORDINATOR
        await self._groups.wait_for_save(group_id)
        live = self._groups.find(group_id)
        if live is None and group_id not in self._log.state.groups:
            return GroupError.GROUP_ID_NOT_FOUND
        if self._groups.is_shared(group_id):
            return GroupError.GROUP_ID_NOT_FOUND
        if live is not None and not live.group.is_idle and not live.group.has_consumers:
            return GroupError.NON_EMPTY_GROUP
        outcomes: dict[TopicPartition, GroupError] = {}
        deletable: list[TopicPartition] = []
        async for names in slices(partitions):
            for name in names:
                if live is not None and live.group.is_subscribed(name.topic):
                    outcomes[name] = GroupError.GROUP_SUBSCRIBED_TO_TOPIC
                else:
                    outcomes[name] = GroupError.NONE
                    deletable.append(name)
        for chunk in await in_parts(deletable):
            try:
                await self._log.delete_offsets(
                    group_id,
                    chunk,
                    version=self._groups.version(group_id),
                    topic_ids={name.topic: topic_ids[name.topic] for name in chunk},
                )
            except Fenced:
                return self._groups.drop_fenced(group_id)
        return outcomes

    # Whole groups -------------------------------------------------------------------------------

    async def describe(self, group_id: str) -> Description | None:
        """Return a group's description, or None if the group does not exist.

        If another broker coordinates the group, return its latest stored document.
        """
        if await self._is_coordinator_of(group_id):
            live = self._groups.find(group_id)
            if live is not None:
                return Description(live.group.state, live.group.document)
        stored = self._log.state.groups.get(group_id)
        if stored is None:
            return None
        document = document_of(stored)
        return Description(self._groups.state_of(document), document)

    async def list_groups(self, *, with_others: bool = False) -> dict[str, Description]:
        """Return this coordinator's groups, or all groups if `with_others` is set."""
        await self._groups.catch_up()
        descriptions = {}
        async for group_id in Pace().over([*self._log.state.groups, *self._groups]):
            if with_others or self._groups.is_own(group_id):
                description = await self.describe(group_id)
                if description is not None:
                    descriptions[group_id] = description
        return descriptions

    async def delete(self, group_id: str) -> GroupError:
        """Delete a group that has no members.

        Raises:
            Unavailable, Indeterminate: As `Log` does.
        """
        if not await self._is_coordinator_of(group_id):
            return GroupError.NOT_COORDINATOR
        await self._groups.wait_for_save(group_id)
        live = self._groups.find(group_id)
        # Clients that only have a member id do not count: they join a new group.
        if live is not None and live.group.state not in (GroupState.EMPTY, GroupState.DEAD):
            return GroupError.NON_EMPTY_GROUP
        if live is None and group_id not in self._log.state.groups:
            return GroupError.GROUP_ID_NOT_FOUND
        # Clients that join meanwhile are rejected, and retry.
        closed = self._groups.close(group_id)
        try:
            await self._log.delete_group(group_id, version=closed.version)
        except Fenced:
            return GroupError.NON_EMPTY_GROUP
        finally:
            closed.drop()
        return GroupError.NONE

    async def expire(
        self, group_id: str, find_expired: Callable[[StoredGroup], Expired | None]
    ) -> None:
        """Delete the expired parts of an empty group.

        `find_expired` is called again once no commit is in flight, because an idle group may become
        active at this moment.

        Raises:
            Unavailable, Indeterminate: See `Log`.
        """
        if not await self._is_coordinator_of(group_id):
            return
        await self._groups.wait_for_save(group_id)
        stored = self._log.state.groups.get(group_id)
        if self._groups.find(group_id) or stored is None or find_expired(stored) is None:
            return
        with contextlib.suppress(Fenced):
            fenced = await self._groups.fence(group_id)
            try:
                stored = self._log.state.groups.get(group_id)
                expired = find_expired(stored) if stored else None
                if expired is None:
                    return
                if expired.is_whole_group:
                    await self._log.delete_group(group_id, version=fenced.version)
                else:
                    for chunk in await in_parts(expired.partitions):
                        await self._log.delete_offsets(group_id, chunk, version=fenced.version)
            finally:
                fenced.drop()

    async def _submit[B: (JoinAnswer, SyncAnswer, LeaveAnswer, ConsumerAnswer, StreamsAnswer)](
        self,
        group_id: str,
        kind: type[B],
        event: GroupEvent,
    ) -> B:
        if not await self._is_coordinator_of(group_id):
            return kind(error=GroupError.NOT_COORDINATOR)
        return await self._groups.submit(group_id, kind, event)


def _unless_closed[H: (ConsumerAnswer, StreamsAnswer)](
    kind: type[H], event: GroupEvent
) -> GroupEvent:
    """Wrap an event so that it fails with a retriable error while its group is being deleted."""

    def wrapped(live: LiveGroup, ticket: Ticket, now_ms: int) -> list[Effect]:
        if live.group.is_closed:
            refusal = kind(error=GroupError.COORDINATOR_NOT_AVAILABLE)
            return [Answer(ticket, refusal)]
        return event(live, ticket, now_ms)

    return wrapped
