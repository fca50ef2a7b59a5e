"""A consumer group with model clients of both protocols, which track their assignments."""

import itertools
from dataclasses import replace
from types import SimpleNamespace

from tidings.core.membership.assignors import TopicIdPartition
from tidings.core.membership.classic_group import Group, GroupLimits
from tidings.core.membership.consumer_members import stored
from tidings.core.membership.document import (
    AnyGroupDocument,
    ConsumerGroupDocument,
    GroupDocument,
    MemberProtocol,
    decode_group,
    encode_group,
)
from tidings.core.membership.group_encoder import GroupEncoder
from tidings.core.membership.messages import (
    JOINS,
    LEAVES,
    Answer,
    Claim,
    ConsumerAnswer,
    ConsumerHeartbeat,
    Effect,
    GroupError,
    GroupResponse,
    JoinAnswer,
    JoinRequest,
    Save,
    SyncAnswer,
    SyncRequest,
    Ticket,
)
from tidings.core.membership.mixed_group import MixedGroup, after_heartbeat, mixed_from
from tidings.core.membership.subscription import (
    read_assignment,
    read_topics,
    write_assignment,
)
from tidings.core.topics import Topic

SESSION_MS = 10_000
REBALANCE_MS = 30_000


def topic_id(name: str) -> bytes:
    return name.encode().ljust(16, b"\0")


def subscription(topics: list[str], owned: dict[str, list[int]]) -> bytes:
    """Return version 1 of a consumer's subscription metadata."""

    def name(text: str) -> bytes:
        return len(text).to_bytes(2) + text.encode()

    parts = [b"\0\1", len(topics).to_bytes(4), *map(name, topics), b"\xff" * 4]
    parts.append(len(owned).to_bytes(4))
    for topic, numbers in owned.items():
        parts += [name(topic), len(numbers).to_bytes(4), *(n.to_bytes(4) for n in numbers)]
    return b"".join(parts)


class Broker:
    """The group's state machine, the topics, and the durable state."""

    def __init__(self, **partition_counts: int) -> None:
        self.topics: dict[str, Topic] = {}
        self.limits = GroupLimits(size_max=6)
        self.now_ms = 0
        self.encoder = GroupEncoder()
        self.stored = b""
        self.saved: list[AnyGroupDocument] = []
        self.group: Group | MixedGroup = Group(self.limits)
        self._tickets = itertools.count(1)
        self.responses: dict[Ticket, GroupResponse] = {}
        for name, count in partition_counts.items():
            self.create(name, count)

    def create(self, name: str, count: int) -> None:
        self.topics[name] = Topic(topic_id(name), count, {}, 0, 0)

    def topic_metadata(self) -> SimpleNamespace:
        ids = {topic.topic_id: name for name, topic in self.topics.items()}
        return SimpleNamespace(topics=self.topics, topic_ids=ids)

    def apply_effects(self, effects: list[Effect]) -> None:
        """Apply effects in order, as `LiveGroup` does."""
        if isinstance(self.group, MixedGroup) and self.group.is_classic:
            self.group, later_effects = self.group.downgrade(self.now_ms)
            effects = effects + later_effects
        for effect in effects:
            if isinstance(effect, Save):
                assert not self.saved or self.epoch(effect.document) >= self.epoch(self.saved[-1])
                if (amendment := self.encoder.amendment(effect.document)) is not None:
                    self.stored += amendment
                else:
                    data = self.encoder.layout(effect.document)
                    assert data == encode_group(effect.document)
                    self.stored = self.encoder.make_amendable(effect.document, data)
                self.saved.append(decode_group(self.stored))
                assert encode_group(self.saved[-1]) == encode_group(effect.document)
            elif isinstance(effect, Answer):
                assert effect.ticket not in self.responses, "M1: answered twice"
                self.responses[effect.ticket] = effect.body
        if isinstance(self.group, MixedGroup):
            current = [stored(replace(member)) for member in self.group.members.all()]
            assert self.group.document.members == current, "the group document is stale"

    @staticmethod
    def epoch(document: AnyGroupDocument) -> int:
        return document.generation if isinstance(document, GroupDocument) else document.epoch

    def heartbeat(self, request: ConsumerHeartbeat) -> ConsumerAnswer:
        if isinstance(self.group, Group):
            mixed = mixed_from(self.group.document, self.limits, self.topic_metadata, self.now_ms)
            if mixed is None:
                return ConsumerAnswer(error=GroupError.GROUP_ID_NOT_FOUND)
        else:
            mixed = self.group
        ticket = Ticket(next(self._tickets))
        effects = mixed.consumer_heartbeat(ticket, request, self.now_ms)
        self.group, effects = after_heartbeat(self.group, mixed, effects)
        self.apply_effects(effects)
        response = self.responses[ticket]
        assert isinstance(response, ConsumerAnswer)
        return response

    def join(self, request: JoinRequest) -> Ticket:
        if isinstance(self.group, MixedGroup) and not self.group.has_consumers:
            self.group = self.group.as_classic(self.now_ms)
        ticket = Ticket(next(self._tickets))
        self.apply_effects(self.group.join(ticket, request, self.now_ms))
        return ticket

    def sync(self, request: SyncRequest) -> Ticket:
        ticket = Ticket(next(self._tickets))
        self.apply_effects(self.group.sync(ticket, request, self.now_ms))
        return ticket

    def leave(self, *claims: Claim) -> None:
        ticket = Ticket(next(self._tickets))
        self.apply_effects(self.group.leave(ticket, list(claims), self.now_ms))

    def wait(self, duration_ms: int) -> None:
        end_ms = self.now_ms + duration_ms
        for _ in range(100):
            deadline_ms = self.group.next_deadline_ms
            if deadline_ms is None or deadline_ms > end_ms:
                self.now_ms = end_ms
                return
            self.now_ms = max(self.now_ms, deadline_ms)
            self.apply_effects(self.group.advance(self.now_ms))
        raise AssertionError("M5: an expired deadline is never cleared")

    def restart(self) -> None:
        """Restart from the durable state."""
        document = self.saved[-1] if self.saved else None
        if isinstance(document, ConsumerGroupDocument):
            self.group = MixedGroup(self.limits, self.topic_metadata, document, self.now_ms)
        else:
            self.group = Group(self.limits, document, self.now_ms)


class Client:
    """A consumer that uses the KIP-848 protocol."""

    def __init__(
        self,
        broker: Broker,
        name: str,
        *topics: str,
        pattern: str = "",
        instance: str | None = None,
    ) -> None:
        self.broker = broker
        self.name, self.topics, self.pattern, self.instance = name, topics, pattern, instance
        self.assignor: str | None = None
        self.epoch = JOINS
        # The member's assigned partitions, and the partitions pending revocation.
        self.owned: dict[TopicIdPartition, None] = {}
        self.revoking: dict[TopicIdPartition, None] = {}
        # Whether the next heartbeat must be a full one, and whether its assignment has changed.
        self.needs_full_heartbeat = True
        self.has_new_assignment = True
        self.last: ConsumerAnswer = ConsumerAnswer()

    def request(self, epoch: int | None = None) -> ConsumerHeartbeat:
        is_full = self.needs_full_heartbeat or self.epoch == JOINS
        # Report no partitions during a revocation, so that the member still owns them.
        reports_owned = not self.revoking and (is_full or self.has_new_assignment)
        return ConsumerHeartbeat(
            member_id=self.name,
            epoch=self.epoch if epoch is None else epoch,
            instance_id=self.instance,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=REBALANCE_MS if is_full else None,
            topics=self.topics if is_full else None,
            pattern=self.pattern if is_full else None,
            assignor=self.assignor if is_full else None,
            owned=tuple(self.owned) if reports_owned else None,
        )

    def heartbeat(self, *, is_lost: bool = False) -> GroupError:
        """Send a heartbeat and apply the response, unless it is lost."""
        request = self.request()
        response = self.broker.heartbeat(request)
        if is_lost:
            self.needs_full_heartbeat = True
            return GroupError.NONE
        self.last = response
        if response.error is not GroupError.NONE:
            self.drop_all()
            return response.error
        self.needs_full_heartbeat = False
        self.has_new_assignment = self.has_new_assignment and request.owned is None
        self.epoch = response.epoch
        if response.assignment is not None:
            target = dict.fromkeys(response.assignment)
            self.revoking = {name: None for name in self.owned if name not in target}
            self.has_new_assignment |= list(target) != list(self.owned)
            self.owned = {**target, **self.revoking}
        return response.error

    def finish_revoking(self) -> None:
        """Finish revoking partitions."""
        for name in self.revoking:
            del self.owned[name]
        self.revoking = {}

    def drop_all(self) -> None:
        self.epoch, self.needs_full_heartbeat, self.has_new_assignment = JOINS, True, True
        self.owned, self.revoking = {}, {}

    def step(self) -> None:
        """Perform all pending actions."""
        self.heartbeat()
        self.finish_revoking()

    def leave(self, epoch: int = LEAVES) -> GroupError:
        response = self.broker.heartbeat(self.request(epoch))
        self.drop_all()
        return response.error

    @property
    def is_member(self) -> bool:
        return self.epoch > 0


class ClassicClient:
    """A classic consumer, with eager or cooperative rebalancing."""

    def __init__(self, broker: Broker, name: str, *topics: str, is_eager: bool = True) -> None:
        self.broker = broker
        self.name, self.topics, self.is_eager = name, list(topics), is_eager
        self.generation = -1
        self.owned: dict[TopicIdPartition, None] = {}
        self._joining: Ticket | None = None
        self._syncing: Ticket | None = None
        self._has_joined = False
        # Its own topics, or those of the whole group if it is the leader.
        self._watched_topics = self.topics
        self._joined_partition_counts: list[int] = []

    def step(self) -> None:
        """Send the next request, or handle the last response."""
        if self._joining is not None:
            self._handle_join_response()
        elif self._syncing is not None:
            self._handle_sync_response()
        elif (
            self.generation < 0
            or self._heartbeat() is not GroupError.NONE
            or self._joined_partition_counts != self._partition_counts()
        ):
            self.join()

    def _partition_counts(self) -> list[int]:
        """Return the partition counts of the watched topics. A change triggers a rejoin."""
        topics = self.broker.topics
        return [topics[name].partition_count for name in self._watched_topics if name in topics]

    def _heartbeat(self) -> GroupError:
        error = self.broker.group.heartbeat(Claim(self.name), self.generation, self.broker.now_ms)
        if error not in (GroupError.NONE, GroupError.REBALANCE_IN_PROGRESS):
            self.drop_all()
        return error

    def _watch(self, topics: list[str]) -> None:
        self._watched_topics = topics
        self._joined_partition_counts = self._partition_counts()

    def join(self) -> None:
        self._watch(self.topics)
        if not self._has_joined:
            # Member ids are never reused.
            self.name += "'"
        if self.is_eager:
            self.owned = {}
        owned: dict[str, list[int]] = {}
        names = self.broker.topic_metadata().topic_ids
        for key, number in self.owned:
            if key in names:
                owned.setdefault(names[key], []).append(number)
        self._joining = self.broker.join(
            JoinRequest(
                member_id=self.name if self._has_joined else "",
                new_member_id=self.name,
                session_timeout_ms=SESSION_MS,
                rebalance_timeout_ms=REBALANCE_MS,
                protocol_type="consumer",
                protocols=(MemberProtocol("range", subscription(self.topics, owned)),),
                must_know_id=False,
            )
        )
        self._handle_join_response()

    def _handle_join_response(self) -> None:
        if self._joining not in self.broker.responses:
            return
        join_response = self.broker.responses[self._joining]
        assert isinstance(join_response, JoinAnswer)
        self._joining = None
        if join_response.error is not GroupError.NONE:
            if join_response.error is not GroupError.REBALANCE_IN_PROGRESS:
                self.drop_all()
            return
        self._has_joined, self.generation = True, join_response.generation
        is_leader = join_response.leader == self.name
        self._syncing = self.broker.sync(
            SyncRequest(
                claim=Claim(self.name),
                generation=self.generation,
                protocol_type="consumer",
                protocol=join_response.protocol,
                assignments=self._assign(join_response) if is_leader else (),
            )
        )
        self._handle_sync_response()

    def _assign(self, join_response: JoinAnswer) -> tuple[tuple[str, bytes], ...]:
        """Assign each topic's partitions to its subscribers, as a leader does."""
        subscriptions = {
            member.member_id: read_topics(member.metadata) or [] for member in join_response.members
        }
        self._watch([topic for topics in subscriptions.values() for topic in topics])
        assignments: dict[str, dict[str, list[int]]] = {name: {} for name in subscriptions}
        for topic, details in self.broker.topics.items():
            subscribers = itertools.cycle(
                [name for name, topics in subscriptions.items() if topic in topics]
            )
            for number, subscriber in zip(
                range(details.partition_count), subscribers, strict=False
            ):
                assignments[subscriber].setdefault(topic, []).append(number)
        return tuple(
            (name, write_assignment(partitions)) for name, partitions in assignments.items()
        )

    def _handle_sync_response(self) -> None:
        if self._syncing not in self.broker.responses:
            return
        response = self.broker.responses[self._syncing]
        assert isinstance(response, SyncAnswer)
        self._syncing = None
        if response.error is not GroupError.NONE:
            if response.error is not GroupError.REBALANCE_IN_PROGRESS:
                self.drop_all()
            else:
                self.join()
            return
        partitions = read_assignment(response.assignment)
        assert partitions is not None
        before = self.owned
        self.owned = {(topic_id(name), number): None for name, number in partitions}
        if not self.is_eager and any(name not in self.owned for name in before):
            # A cooperative client revokes its lost partitions and rejoins immediately.
            self.join()

    def drop_all(self) -> None:
        self.owned, self.generation, self._has_joined = {}, -1, False
        self._joining = self._syncing = None

    @property
    def is_member(self) -> bool:
        return self.generation >= 0


def check_owners(clients: list[Client | ClassicClient], group: Group | MixedGroup) -> None:
    """Assert that no partition has two owners."""
    owners: dict[TopicIdPartition, str] = {}
    for client in clients:
        if client.name in group.members:
            for name in client.owned:
                owner = owners.setdefault(name, client.name)
                assert owner == client.name, f"M7: {owner} and {client.name} both own {name}"
