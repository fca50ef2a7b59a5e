"""A coordinator's in-memory groups and their document versions.

H1, H2 and H3 are in `tidings.kafka.groups.group_coordinator`.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, cast

import msgspec

from tidings.core.membership.classic_group import Group, GroupLimits, GroupState
from tidings.core.membership.document import (
    PACKED_FROM_BYTES,
    AnyGroupDocument,
    ConsumerGroupDocument,
    GroupDocument,
    ShareGroupDocument,
    StreamsGroupDocument,
    decode_group,
    encode_group,
    generation_of,
    pack_group,
)
from tidings.core.membership.heartbeat_group import KnownTopics
from tidings.core.membership.messages import (
    ConsumerAnswer,
    Effect,
    GroupError,
    GroupResponse,
    JoinAnswer,
    LeaveAnswer,
    Save,
    StreamsAnswer,
    SyncAnswer,
    Ticket,
)
from tidings.core.membership.mixed_group import MixedGroup, mixed_from
from tidings.core.membership.share_group import ShareGroup
from tidings.core.membership.streams_group import FIRST_EPOCH, StreamsGroup, new_document
from tidings.core.space import Space
from tidings.errors import Corrupt, TidingsError, Unavailable
from tidings.kafka.groups.group_log import GroupLog, StoredGroup
from tidings.kafka.groups.limit_warnings import LimitWarnings
from tidings.kafka.groups.live_group import AnyGroup, GroupOwner, LiveGroup, loop_now_ms
from tidings.kafka.groups.turnstile import Turnstile
from tidings.ports import Clock
from tidings.system.outage_log import OutageLog
from tidings.topics.workers import NO_THREADS, Workers

LIVE_GROUPS_MAX = 50_000
"""The maximum number of groups with members. Each takes about 4 KB, plus its members."""

WAITING_MAX = 50_000
"""The maximum number of requests that may be waiting for other members or for the journal."""

OWN_VERSIONS_MAX = 100_000
"""The maximum number of groups whose last saved version is remembered.

A group that has been forgotten is saved again.
"""

RETRY_S = 0.5
"""The pause between attempts to read the journal."""


logger = logging.getLogger(__name__)


class LiveGroups:
    """The non-empty groups that this coordinator owns."""

    def __init__(
        self,
        log: GroupLog,
        clock: Clock,
        limits: GroupLimits,
        *,
        is_own: Callable[[str], bool] | None,
        workers: Workers = NO_THREADS,
    ) -> None:
        """Manage the groups in `log` for which `is_own` returns True, or all groups if it is None.

        `workers` compress large documents.
        """
        self._workers = workers
        self._log = log
        self._clock = clock
        self._limits = limits
        self._has_rivals = is_own is not None
        self.is_own = is_own or (lambda _: True)
        self._live: dict[str, LiveGroup] = {}
        # Requests that wait for their response. Bounded by WAITING_MAX.
        self._waiting: dict[Ticket, asyncio.Future[GroupResponse]] = {}
        self._ticket_count = 0
        self._warnings = LimitWarnings()
        self._turnstile = Turnstile()
        # The version that this coordinator gave the document of each group that it saved.
        self._own_versions: dict[str, int] = {}
        # The groups whose first commit is in progress. Bounded by the requests in flight.
        self._creations: dict[str, asyncio.Event] = {}
        # The document that `_peek` decoded last, and its bytes.
        self._peeked: tuple[bytes, AnyGroupDocument] = b"", NO_DOCUMENT
        # Runs the saves. None unless `run` is running.
        self._tasks: asyncio.TaskGroup | None = None
        self._is_running = asyncio.Event()
        # Set when the groups of this coordinator may have changed.
        self._ownership_changed = asyncio.Event()

    # Ownership of groups ------------------------------------------------------------------------

    async def run(self) -> None:
        """Load the non-empty groups, then track ownership changes until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            try:
                while True:
                    self._ownership_changed.clear()
                    await self._barrier_with_retries()
                    for live in list(self._live.values()):
                        if not self.is_own(live.group_id):
                            self._give_up(live)
                    self._load_groups_with_members()
                    self._is_running.set()
                    await self._ownership_changed.wait()
            finally:
                # The task group accepts no save while it ends, so the groups' timers stop first.
                self._is_running.clear()
                self._tasks = None
                for live in list(self._live.values()):
                    self._give_up(live)

    def refresh_ownership(self) -> None:
        """Drop the groups that moved to another coordinator, and load those that moved here."""
        self._ownership_changed.set()

    async def is_coordinated_here(self, group_id: str, *, trusts_own_save: bool = False) -> bool:
        """Catch up with other coordinators' saves, and return whether this one owns the group.

        Only a limited number of requests pass per event loop iteration. With `trusts_own_save`, the
        read is skipped if this coordinator saved the latest known document.

        Raises:
            Unavailable: The order store did not respond.
        """
        if not self._turnstile.try_enter():
            await self._turnstile.enter()
        if not self._is_running.is_set():
            await self._is_running.wait()
        if not self._has_rivals:
            while (created := self._creations.get(group_id)) is not None:
                await created.wait()
            return True
        is_known = group_id in self._live or (trusts_own_save and self._saved_last(group_id))
        if not is_known and self.is_own(group_id):
            await self._log.barrier()
        return self.is_own(group_id)

    async def catch_up(self) -> None:
        """Wait until all groups that existed when the call began are visible.

        Raises:
            Unavailable: The order store did not respond.
        """
        await self._is_running.wait()
        if self._has_rivals:
            await self._log.barrier()

    async def _barrier_with_retries(self) -> None:
        outage = OutageLog(logger, "groups are waiting for the order store", "groups continue")
        while True:
            try:
                await self._log.barrier()
            except Unavailable as error:
                outage.note_failure(error)
                await asyncio.sleep(RETRY_S)
            else:
                outage.note_success()
                return

    def _load_groups_with_members(self) -> None:
        """Load this coordinator's non-empty groups, and start their members' session timers."""
        for group_id, stored in list(self._log.state.groups.items()):
            try:
                if self.is_own(group_id) and document_of(stored).members:
                    self._load(group_id).set_timer()
            except Corrupt:
                logger.exception("group %s cannot be read", group_id)

    # Groups in memory ---------------------------------------------------------------------------

    def __iter__(self) -> Iterator[str]:
        """Iterate over a snapshot of the ids of the groups in memory."""
        return iter(list(self._live))

    def find(self, group_id: str) -> LiveGroup | None:
        """Return a group if it has current or pending members, otherwise None."""
        loaded = self._live.get(group_id)
        stored = self._log.state.groups.get(group_id)
        if stored is None or (loaded is None and not self._peek(stored).members):
            return loaded
        if loaded is not None and stored.version <= loaded.version:
            return loaded
        # Another coordinator may have saved it.
        live = self._load(group_id)
        if live is not loaded:
            if live.group.is_idle:
                live.drop()
                return None
            live.set_timer()
        return live

    def _peek(self, stored: StoredGroup) -> AnyGroupDocument:
        """Return a stored group's document, read-only. A commit looks at it several times."""
        if stored.document is not self._peeked[0]:
            self._peeked = stored.document, document_of(stored)
        return self._peeked[1]

    def _load(self, group_id: str) -> LiveGroup:
        """Return a group, from memory or from the journal."""
        live = self._live.get(group_id)
        stored = self._log.state.groups.get(group_id)
        version = stored.version if stored else 0
        if live is not None and not live.is_saving and version > live.version:
            # Another coordinator has saved it, so the group in memory is outdated.
            self._give_up(live)
            live = None
        if live is None:
            document = document_of(stored) if stored else NO_DOCUMENT
            group = self._restore(document)
            live = self._live[group_id] = LiveGroup(group_id, group, version, self)
            if self._has_rivals and document.members:
                live.do([Save(document)])
        return live

    def _restore(self, document: AnyGroupDocument) -> AnyGroup:
        now_ms = loop_now_ms()
        match document:
            case GroupDocument():
                return Group(self._limits, document, now_ms)
            case ConsumerGroupDocument():
                return MixedGroup(self._limits, self._known_topics, document, now_ms)
            case ShareGroupDocument():
                return ShareGroup(self._limits, self._known_topics, document, now_ms)
            case StreamsGroupDocument():
                return StreamsGroup(self._limits, self._known_topics, document, now_ms)

    def _known_topics(self) -> KnownTopics:
        return self._log.state

    def for_classic(self, live: LiveGroup) -> AnyGroup:
        """Return the state machine for a classic protocol request.

        An empty group is converted to the classic protocol.
        """
        self._leave_streams(live)
        if isinstance(live.group, MixedGroup) and not live.group.has_consumers:
            live.group = live.group.as_classic(loop_now_ms())
        return live.group

    def for_consumers(self, live: LiveGroup) -> MixedGroup | None:
        """Return the state machine for a ConsumerGroupHeartbeat.

        Returns None if the group cannot be converted to the consumer protocol.

        A classic group stays as it is until `after_heartbeat`.
        """
        self._leave_streams(live)
        if not isinstance(live.group, Group):
            return live.group if isinstance(live.group, MixedGroup) else None
        if live.group.document.members and not self._limits.may_upgrade:
            return None
        return mixed_from(live.group.document, self._limits, self._known_topics, loop_now_ms())

    def for_sharing(self, live: LiveGroup) -> ShareGroup | None:
        """Return the state machine for a ShareGroupHeartbeat; None if not a share group."""
        is_new = live.group.is_idle and live.group_id not in self._log.state.groups
        if isinstance(live.group, Group) and is_new:
            document = ShareGroupDocument(0, 0, {}, [])
            live.group = ShareGroup(self._limits, self._known_topics, document)
        return live.group if isinstance(live.group, ShareGroup) else None

    def is_shared(self, group_id: str) -> bool:
        """Whether a share group with this id exists."""
        live, stored = self._live.get(group_id), self._log.state.groups.get(group_id)
        if live is not None:
            return isinstance(live.group, ShareGroup)
        return stored is not None and isinstance(self._peek(stored), ShareGroupDocument)

    def for_streams(self, live: LiveGroup) -> StreamsGroup | None:
        """Return the state machine for a StreamsGroupHeartbeat; None if the group has another type.

        A group without members becomes a streams group, and keeps its committed offsets.
        """
        if isinstance(live.group, Group | MixedGroup) and live.group.is_idle:
            document = new_document(max(FIRST_EPOCH, generation_of(live.group.document)))
            live.group = StreamsGroup(self._limits, self._known_topics, document, loop_now_ms())
        return live.group if isinstance(live.group, StreamsGroup) else None

    def _leave_streams(self, live: LiveGroup) -> None:
        """Convert an empty streams group to a classic group."""
        if isinstance(live.group, StreamsGroup) and live.group.is_idle:
            document = msgspec.structs.replace(
                NO_DOCUMENT, generation=generation_of(live.group.document)
            )
            live.group = Group(self._limits, document, loop_now_ms())

    def state_of(self, document: AnyGroupDocument) -> GroupState:
        """Return the state of a group that is not in memory."""
        return self._restore(document).state

    def claim(self, group_id: str) -> None:
        """Save an empty group before an offset commit, unless this coordinator saved it last.

        The save fences other coordinators. It also gives a new group a document, so that the group
        outlives its last offset, as in Kafka.
        """
        if self._saved_last(group_id) or group_id in self._live:
            return
        live = self._load(group_id)
        if not live.is_saving:
            live.do([Save(live.group.document)])

    def is_new_and_uncontested(self, group_id: str) -> bool:
        """Whether a group does not exist yet, and there is no other coordinator to fence."""
        return not (
            self._has_rivals or group_id in self._log.state.groups or group_id in self._live
        )

    async def create(self, group_id: str, commit: Callable[..., Awaitable[None]]) -> None:
        """Run the first offset commit of a new and uncontested group, with an empty document.

        The group is not loaded. Its other requests wait in `is_coordinated_here`.
        """
        document = msgspec.structs.replace(NO_DOCUMENT, saved_ms=self._clock.now_ms())
        created = self._creations[group_id] = asyncio.Event()
        try:
            await commit(first_document=encode_group(document))
        finally:
            del self._creations[group_id]
            created.set()

    def _saved_last(self, group_id: str) -> bool:
        """Whether this coordinator saved the latest known document of a group."""
        version = self._stored_version(group_id)
        return version > 0 and (not self._has_rivals or self._own_versions.get(group_id) == version)

    async def wait_for_save(self, group_id: str) -> LiveGroup | None:
        """Wait for a group's in-flight save and return the group; None if there is no save.

        Until then the version of its document is unknown.
        """
        live = self._live.get(group_id)
        if live is None or not live.is_saving:
            return None
        await live.is_settled.wait()
        return live

    def version(self, group_id: str) -> int:
        """Return the group's current document version, on which decisions are based (H3)."""
        live = self._live.get(group_id)
        return self._stored_version(group_id) if live is None else live.version

    def has_saved_since(self, group_id: str, version: int) -> bool:
        """Whether this coordinator has saved, or is saving, a document newer than `version`."""
        live = self._live.get(group_id)
        if live is not None and live.is_saving:
            return True
        own_version = self._own_versions.get(group_id, 0) if live is None else live.version
        return version < own_version == self._stored_version(group_id)

    def _stored_version(self, group_id: str) -> int:
        """Return the version of a group's document in the journal, or 0 if it has no document."""
        stored = self._log.state.groups.get(group_id)
        return stored.version if stored else 0

    def drop_fenced(self, group_id: str) -> GroupError:
        """Drop a group that another coordinator has saved; return the error for the client."""
        logger.info("another broker has taken over group %s", group_id)
        live = self._live.get(group_id)
        if live is not None:
            self._give_up(live)
        return GroupError.COORDINATOR_NOT_AVAILABLE

    def close(self, group_id: str) -> LiveGroup:
        """Drop a group, and reject its requests until the returned placeholder is dropped."""
        live = self._live.get(group_id)
        if live is not None:
            self._give_up(live)
        closed = LiveGroup(group_id, Group(self._limits), self._stored_version(group_id), self)
        self._live[group_id] = closed
        closed.group.close()
        return closed

    async def fence(self, group_id: str) -> LiveGroup:
        """Close a group as `close` does, and save its document again.

        In-flight commits then fail, because they refer to the previous version. They and all later
        commits wait until the returned group is dropped, and are retried.

        Raises:
            Fenced: Another coordinator has saved the group.
            Unavailable, Indeterminate: See `Log`.
        """
        closed = self.close(group_id)
        closed.is_saving = True
        closed.is_settled.clear()
        stored = self._log.state.groups.get(group_id)
        document = stored.document if stored else b""
        try:
            closed.version = await self._log.save_group(
                group_id, closed.version + 1, document or encode_group(NO_DOCUMENT)
            )
        except BaseException:
            closed.drop()
            raise
        return closed

    def _give_up(self, live: LiveGroup) -> None:
        """Drop a group from memory. Its clients rediscover the coordinator and retry."""
        is_own = self.is_own(live.group_id)
        live.give_up(GroupError.COORDINATOR_NOT_AVAILABLE if is_own else GroupError.NOT_COORDINATOR)

    # Requests that wait -------------------------------------------------------------------------

    async def submit[B: (JoinAnswer, SyncAnswer, LeaveAnswer, ConsumerAnswer, StreamsAnswer)](
        self,
        group_id: str,
        kind: type[B],
        event: Callable[[LiveGroup, Ticket, int], list[Effect]],
    ) -> B:
        """Pass a request to a group, and wait for its response."""
        refusal = ""
        if group_id not in self._live and len(self._live) >= LIVE_GROUPS_MAX:
            refusal = f"{LIVE_GROUPS_MAX} groups have members, which is a broker's limit"
        elif len(self._waiting) >= WAITING_MAX:
            refusal = f"{WAITING_MAX} requests are waiting for other members of their groups"
        if refusal:
            self._warnings.warn(refusal)
            # Only the newer protocols have a field for the reason.
            has_reason = issubclass(kind, ConsumerAnswer | StreamsAnswer)
            fields: dict[str, Any] = {"reason": refusal} if has_reason else {}
            return kind(error=GroupError.COORDINATOR_NOT_AVAILABLE, **fields)
        live = self._load(group_id)
        self._ticket_count += 1
        ticket = Ticket(self._ticket_count)
        response = self._waiting[ticket] = asyncio.get_running_loop().create_future()
        try:
            live.do(event(live, ticket, loop_now_ms()))
            return cast("B", await response)
        finally:
            self._waiting.pop(ticket, None)

    def respond(self, ticket: Ticket, body: GroupResponse) -> None:
        """See `GroupOwner`. The client may have disconnected."""
        response = self._waiting.pop(ticket, None)
        if response is not None and not response.done():
            response.set_result(body)

    def forget(self, live: LiveGroup) -> None:
        """See `GroupOwner`."""
        if self._live.get(live.group_id) is live:
            del self._live[live.group_id]

    def save(self, live: LiveGroup, document: AnyGroupDocument) -> None:
        """See `GroupOwner`."""
        assert self._tasks is not None, "H1: nothing is saved unless `run` runs"
        self._tasks.create_task(self._save(live, document), name=f"save {live.group_id}")

    async def _save(self, live: LiveGroup, document: AnyGroupDocument) -> None:
        if live.is_given_up:
            return
        document = msgspec.structs.replace(document, saved_ms=self._clock.now_ms())
        try:
            version = await self._store(live, document)
        except TidingsError as error:
            logger.info("group %s was not saved: %s", live.group_id, error)
            self._warnings.warn(f"a group was not saved: {error}")
            self._give_up(live)
            return
        if len(self._own_versions) >= OWN_VERSIONS_MAX:
            self._own_versions.clear()
        self._own_versions[live.group_id] = version
        live.note_saved(version)

    async def _store(self, live: LiveGroup, document: AnyGroupDocument) -> int:
        """Save a document, as an amendment if possible, and return its version."""
        # Workers must be able to join a queue whose backlog has filled the disk.
        space = Space.DRAINING if isinstance(document, ShareGroupDocument) else None
        save = partial(self._log.save_group, live.group_id, live.version + 1, space=space)
        if (amendment := live.encoder.amendment(document)) is not None:
            return await save(amendment, is_amendment=True)
        data = live.encoder.layout(document)
        if len(data) > PACKED_FROM_BYTES:
            data = await self._workers.run(partial(pack_group, data))
        return await save(live.encoder.make_amendable(document, data))


_owner: type[GroupOwner] = LiveGroups


NO_DOCUMENT = GroupDocument(0, "", None, None, is_assigned=False, members=[])
"""The placeholder document for a group that has only committed offsets."""


def document_of(stored: StoredGroup) -> AnyGroupDocument:
    """Decode the document of a stored group."""
    return decode_group(stored.document) if stored.document else NO_DOCUMENT
