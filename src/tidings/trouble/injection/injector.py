"""Injects the trouble of a plan, between a broker's connections and its request handlers."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.embedded import Record
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.partitions import named_topic
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.request_handler import (
    REQUEST_HANDLER,
    InlineRequest,
    Peer,
    Pending,
    RequestHandler,
)
from tidings.protocol.wire.codec import Buffers
from tidings.topics.creation import create_topic
from tidings.topics.names import InvalidTopicName
from tidings.topics.share_documents import ShareKey, start_at_first_record
from tidings.trouble.cluster.exchange import (
    COORDINATOR_APIS,
    LEADER_APIS,
    Disconnect,
    Exchange,
)
from tidings.trouble.cluster.instances import Instances
from tidings.trouble.cluster.model import Cluster, Interruption
from tidings.trouble.cluster.moments import (
    LAYOUT_MOMENTS,
    At,
    Moment,
    RequestShape,
    group_of,
)
from tidings.trouble.cluster.nodes import with_nodes
from tidings.trouble.cluster.outages import REGISTRY_REQUESTS
from tidings.trouble.cluster.rejoins import COMMIT_LATENCY_S
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import Event, Recorder, What
from tidings.trouble.history.events import NO_OFFSET
from tidings.trouble.injection.consequences import Consequences
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.kinds import INPUT_KINDS, KINDS, Kind
from tidings.trouble.kinds.dependencies import KilledBeforeTransaction, RegistryOutage
from tidings.trouble.kinds.inputs import (
    AbortedInput,
    EmptyBatches,
    MorePartitions,
    TransactionalInput,
)
from tidings.trouble.kinds.kind import DependencyKind, RequestKind
from tidings.trouble.kinds.rebalances import SecondMemberJoinsIdleGroup
from tidings.trouble.planning.moment_classes import (
    MomentClass,
    MomentClasses,
    ObservedClass,
    class_of,
    describe_step,
)
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.planning.schedule import DrawnEvent, Schedule
from tidings.trouble.planning.seeds import Opportunity, Profile, avoid
from tidings.trouble.promises.names import is_internal
from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.relay import Relay, RelayedRequest
from tidings.trouble.relays.request_shapes import http_shape
from tidings.trouble.wire import fetches
from tidings.trouble.wire.messages import ClientRequest
from tidings.types import Offset, TopicPartition

logger = logging.getLogger(__name__)

EVENTS_MAX = 10_000
"""The maximum number of events that a run keeps for its report."""

CLOSED_CONNECTIONS_MAX = 100
"""The number of recently closed connections whose buffered requests are discarded."""

TRANSACTION_STEPS = 4
"""SQLite's statements are not visible, so transactions are numbered from each offset commit, modulo
this count. Each number is one step."""

_INTERCEPTED = frozenset(
    (
        *LEADER_APIS,
        *COORDINATOR_APIS,
        "api_versions",
        "metadata",
        "find_coordinator",
        "init_producer_id",
        "add_partitions_to_txn",
        "add_offsets_to_txn",
        "end_txn",
        "share_fetch",
        "share_acknowledge",
    )
)


class TroubleEvent(NamedTuple):
    """An event that happened in a run."""

    name: str
    """Identifies the event in a plan."""
    kind: str
    words: str
    """A description for the report."""
    advice: str = ""
    """A remedy for the client behavior that was observed, if any."""
    pair: tuple[MomentClass, str, str] | None = None
    """The class of the event's moment, the event's kind, and the aspect of that kind."""
    step: str = ""
    """A description of the step that was hit; empty for an input layout."""
    has_met_work: bool = True
    """Whether the event could harm the application's work. Only then does it count as tried."""


class Setup(NamedTuple):
    """The settings of a run."""

    plan: Plan | None = None
    """The plan of the run; None disables trouble."""
    scope: Scope = UNLIMITED
    is_recorded: bool = False
    """Whether the history is recorded from the start."""
    is_endless: bool = False


class _Run:
    """The injector's state for one run, which lasts until the next reset."""

    def __init__(self, setup: Setup, disconnect_node: Callable[[int], None]) -> None:
        self.setup = setup
        self.plan = setup.plan or BASELINE
        self.cluster = Cluster(setup.scope, disconnect_node)
        self.schedule = Schedule(self.plan.seed, KINDS, is_endless=setup.is_endless)
        self.profile = Profile()
        self.classes = MomentClasses(self.plan.only or (), KINDS)
        self.consequences = Consequences()
        self.events: list[TroubleEvent] = []
        self.closed: deque[Peer] = deque(maxlen=CLOSED_CONNECTIONS_MAX)
        self.registry_request_count = 0
        self.transaction_count = 0
        self.latest_transaction = -1, 0
        """The number of commits before the latest transaction on SQLite, and its step."""
        self.creates_topics = False
        self.is_positioned: Callable[[str], bool] | None = None
        """Returns whether groups get initial committed offsets for a topic."""

    def draw(self, moment: Moment) -> DrawnEvent | None:
        """Return the event scheduled for a moment, if any. A baseline only records the moment."""

        def fits(kind: Kind) -> bool:
            is_excluded = kind.name in self.setup.scope.excluded_kinds
            return not is_excluded and kind.fits(self.cluster, moment)

        if not self.plan.seed:
            self.profile.add(moment, fits)
            self.classes.record(moment, fits)
            return None
        drawn = self.schedule.draw(moment, fits)
        target = self.classes.draw(moment, fits)
        return target or (drawn if drawn and self.plan.allows(drawn.name) else None)

    def report(self, drawn: DrawnEvent, moment: Moment, instance: int = -1) -> None:
        """Add an event to the log, the report and the history."""
        kind, cluster = drawn.kind, self.cluster
        words = kind.describe(cluster, moment)
        if service := cluster.instances.names.get(instance):
            words = f"{service}: {words}"
        logger.info("trouble: %s", words)
        if (announce := cluster.announce) is not None and moment.at not in LAYOUT_MOMENTS:
            announce(words)
        if len(self.events) < EVENTS_MAX:
            state = cluster.broker.log.state
            advice = self.consequences.watch(state, len(self.events), moment, kind.effect)
            pair = class_of(moment), kind.name, kind.aspect
            step = describe_step(pair[0], moment.shape.text)
            self.events.append(
                TroubleEvent(drawn.name, kind.name, words, advice, pair, step, kind.harms_alone)
            )
        if cluster.recorder is not None:
            has_records = moment.end > moment.offset
            cluster.recorder.note(
                Event(
                    at=cluster.recorder.now(),
                    what=What.TROUBLE,
                    client=moment.request.client_id,
                    is_unnamed=not moment.request.client_id,
                    group=group_of(moment.request),
                    topic=moment.partition.topic,
                    partition=moment.partition.partition,
                    first=moment.offset if has_records else NO_OFFSET,
                    last=moment.end - 1 if has_records else NO_OFFSET,
                    kind=kind.name,
                    words=words,
                )
            )

    async def handle(self, exchange: Exchange) -> Buffers:
        """Handle a request, applying any trouble that is scheduled for it."""
        cluster, request = self.cluster, exchange.request
        if cluster.is_application(exchange.instance):
            await self._prepare(exchange)
        else:
            cluster.instances.note_outside_request(request, cluster.broker.log.state)
        if request.module == "fetch":
            exchange.may_wait = await fetches.wait_for_records(cluster.broker.log, request.body)
        cluster.libraries.note_request(request)
        cluster.members.note_request(request)
        cluster.rejoins.note_request(request)
        if exchange.is_exempt():
            cluster.ports_with_exemptions.add(exchange.port)
            return await exchange.execute()
        if exchange.is_at_former_coordinator():
            cluster.members.note_disturbed(request)
            return exchange.reject(ErrorCode.not_coordinator)
        if (
            request.module == "produce"
            and request.body.acks
            and exchange.port in cluster.ports_down
        ):
            cluster.ports_down.remove(exchange.port)
            exchange.drop()
        if exchange.is_in_evicted_session():
            return exchange.reject_session()
        exchange.check_outages()
        exchange.check_leaders()
        if request.module == "offset_commit" and cluster.rejoins.is_repeating(group_of(request)):
            await asyncio.sleep(COMMIT_LATENCY_S)
        if request.module == "join_group":
            await cluster.members.expire_abandoned(cluster.broker, request)
        if request.module == "fetch":
            await self._admit(exchange)
        state = cluster.broker.log.state
        for number, description, advice in self.consequences.observe(state, request):
            event = self.events[number]
            words = f"{event.words}; {description}" if description else event.words
            self.events[number] = event._replace(words=words, advice=advice)

        def is_open(partition: TopicPartition) -> bool:
            is_exempt = cluster.scope.exempts_topic(partition.topic)
            return not is_exempt and partition not in exchange.errors

        moments = iter(cluster.moments.find(state, request, is_open))
        exchange.proceed = partial(self._apply_next, exchange, moments)
        second_member = cluster.second_members.get(group_of(request))
        with cluster.commits.tracking(request):
            buffers = await exchange.proceed()
        if not all(map(cluster.scope.exempts_topic, exchange.acquired_topics(buffers))):
            cluster.instances.working.add(exchange.instance)
        if exchange.reveals_rebalance(buffers):
            if second_member is not None:
                await second_member.notify()
            if request.module == "heartbeat":
                cluster.rejoins.expect(request)
        return buffers

    async def _prepare(self, exchange: Exchange) -> None:
        """Note a request of the application, and set up the topics and offsets that it expects."""
        cluster, request = self.cluster, exchange.request
        cluster.instances.note_request(exchange.instance, request, cluster.broker.log.state)
        if not cluster.scope.exempts_client(request.client_id):
            cluster.instances.note_connection(exchange.turn, request, cluster.broker.log.state)
        await cluster.instances.start_together(exchange.instance, request)
        if self.creates_topics:
            await self._create_topics(request)
        if cluster.recorder is not None and not self.plan.seed:
            cluster.topic_requests.note(
                request,
                cluster.broker.log.state.topics,
                cluster.recorder.now(),
                is_working=bool(cluster.instances.working),
            )
        if request.module == "offset_fetch":
            await self._position(request)
        elif request.module == "share_fetch":
            await self._position_share_group(request)

    async def _admit(self, exchange: Exchange) -> None:
        """Note that an instance is working if its fetch has records, and split a redelivery.

        A restarted process counts as working even if it receives only records that were delivered
        before.
        """
        cluster = self.cluster
        offsets = fetches.offsets_with_records(cluster.broker.log.state, exchange.request.body)
        topics = [partition.topic for partition, _ in offsets if partition not in exchange.errors]
        if not all(map(cluster.scope.exempts_topic, topics)):
            cluster.instances.working.add(exchange.instance)
        if offsets and not exchange.errors:
            exchange.is_one_batch = await cluster.redeliveries.admit(offsets)

    async def _create_topics(self, request: ClientRequest) -> None:
        broker = self.cluster.broker
        # With group.protocol=consumer, librdkafka names its topics only in heartbeats.
        names: Sequence[str] = getattr(request.body, "subscribed_topic_names", ()) or ()
        if request.module == "metadata":
            names = [topic.name for topic in request.body.topics or ()]
        for name in names:
            # A stream processor creates its internal topics itself, with its own configs.
            if name and not is_internal(name) and name not in broker.log.state.topics:
                with suppress(InvalidTopicName):
                    await create_topic(broker.log, name, broker.configs.num_partitions, {})

    async def _position(self, request: ClientRequest) -> None:
        """Commit offset 0 for each requested partition in which the group has no offset yet."""
        group_id, log = group_of(request), self.cluster.broker.log
        if not group_id or self.is_positioned is None:
            return
        group = log.state.groups.get(group_id)
        (asked,) = getattr(request.body, "groups", (request.body,))
        names = [named_topic(log.state, topic, "name").name for topic in asked.topics or ()]
        offsets = {
            partition: Offset(0)
            for name in names or list(log.state.topics)
            if name in log.state.topics and self.is_positioned(name)
            for number in range(log.state.topics[name].partition_count)
            if (partition := TopicPartition(name, number)) not in (group.committed if group else ())
        }
        if offsets:
            await log.commit_offsets(group_id, offsets)  # This moves no offset back.

    async def _position_share_group(self, request: ClientRequest) -> None:
        """Start a share group at offset 0 in each requested partition that it has not read yet.

        That includes the sources, because a share consumer has no setting to start earlier.
        """
        log = self.cluster.broker.log
        if request.body.group_id and self.is_positioned is not None:
            keys = [
                ShareKey(request.body.group_id, log.state.topics[topic].topic_id, number)
                for topic, number in fetches.partitions_read(log.state, request)
            ]
            await start_at_first_record(log, keys)

    async def handle_call(self, call: RelayedRequest, moment: Moment) -> None:
        """Apply any event that is scheduled for a request to a dependency."""
        drawn = None if self.cluster.is_suspended else self.draw(moment)
        if drawn is not None:
            assert isinstance(drawn.kind, DependencyKind), "the only kinds for At.DEPENDENCY"
            self.report(drawn, moment, call.instance)
            await drawn.kind.apply(call)

    async def _apply_next(self, exchange: Exchange, moments: Iterable[Moment]) -> Buffers:
        """Apply a request's next event, which may call `exchange.proceed` to continue."""
        for moment in moments:
            drawn = self.draw(moment)
            if drawn is not None:
                assert isinstance(drawn.kind, RequestKind), "input is not a request"
                self.report(drawn, moment, exchange.instance)
                self.cluster.members.note_disturbed(moment.request)
                return await drawn.kind.apply(exchange, moment)
        return await exchange.execute()


class Trouble:
    """A broker's fault injector. Modify it only from the broker's thread.

    It is the `Extension` of a test broker.
    """

    def __init__(
        self, disconnect_node: Callable[[int], None], inner: RequestHandler = REQUEST_HANDLER
    ) -> None:
        """Start without trouble. `disconnect_node` closes all connections to a port."""
        self._disconnect_node = disconnect_node
        self._run = _Run(Setup(), disconnect_node)
        self._inner = inner
        self.recorder: Recorder | None = None
        """Records what clients do, from the call of `record` to the next reset."""
        self.has_three_nodes = False
        """Whether the broker looks like a cluster even without a plan."""
        self._instance_count = 1
        self._has_input_ports = False

    @property
    def cluster(self) -> Cluster:
        """The cluster of the current run."""
        return self._run.cluster

    @property
    def setup(self) -> Setup:
        """The settings of the current run."""
        return self._run.setup

    @property
    def events(self) -> Sequence[TroubleEvent]:
        """The events of the current run."""
        return self._run.events

    @property
    def opportunities(self) -> list[Opportunity]:
        """The opportunities for trouble, which are collected only in a baseline run."""
        opportunities = self._run.profile.opportunities
        if not self._run.cluster.members.subscribers:
            # An application that assigns partitions itself may know of only one.
            opportunities = avoid(opportunities, MorePartitions)
        if self._run.cluster.libraries.avoids_markers:
            opportunities = avoid(avoid(opportunities, TransactionalInput), AbortedInput)
        if self._run.cluster.libraries.avoids_empty_batches:
            return avoid(opportunities, EmptyBatches)
        return opportunities

    @property
    def classes(self) -> list[ObservedClass]:
        """The classes of moments, which are collected only in a baseline run."""
        return list(self._run.classes.observed.values())

    @property
    def is_rejoin_overdue(self) -> bool:
        """Whether a group member keeps polling, but ignores a rebalance."""
        return self._run.cluster.rejoins.is_overdue

    def configure(self, setup: Setup) -> None:
        """Start a new run. Clients see three nodes after the next call of `attach`."""
        previous = self._run.cluster
        previous.close()
        self._run = _Run(setup, self._disconnect_node)
        # The broker keeps these until it is reset, and so do its clients.
        cluster = self._run.cluster
        cluster.recorder = previous.recorder
        cluster.nodes, cluster.epochs = previous.nodes, previous.epochs

    def reset(self, *, is_by_client: bool) -> None:
        """Start the same run again, without the recorder. After a client's reset, it continues."""
        run = self._run
        if is_by_client:
            run.cluster = Cluster(run.setup.scope, self._disconnect_node)
            run.consequences = Consequences()
        else:
            self._run = _Run(run.setup, self._disconnect_node)
        self._inner, self.recorder = REQUEST_HANDLER, None

    def check_client_reset(self) -> None:
        """Raise InvalidRequest if the run needs the broker's data."""
        if self.recorder is not None or self._run.cluster.instances.count > 1:
            raise InvalidRequest(
                "trouble cannot reset a broker while it judges records or supervises services"
            )

    def attach(self, broker: Broker, first: Listening) -> Sequence[Listening]:
        """Prepare a broker before clients connect; return its listeners, starting with `first`."""
        cluster = self._run.cluster
        cluster.broker = broker
        cluster.instances = Instances(self._instance_count)
        if self._run.setup.is_recorded and self.recorder is None:
            self.record()
        if self._run.setup.plan is None and not self.has_three_nodes:
            return [first]
        count = self._instance_count + 1 if self._has_input_ports else self._instance_count
        listeners = with_nodes(first, count)
        ports = [listener.address.port for listener in listeners]
        cluster.nodes.bind(broker.settings.node_id, ports)
        broker.brokers = cluster.nodes
        return listeners

    def detach(self) -> None:
        """End the trouble in progress, before the broker stops."""
        self._run.cluster.close()

    def expect_instances(self, count: int, *, has_input_command: bool = False) -> None:
        """Give each of `count` instances its own ports, from the next call of `attach` on.

        An input command gets a further set of ports, at which no trouble is injected.
        """
        self._instance_count, self._has_input_ports = count, has_input_command

    def position_groups(self, sources: Sequence[str], *, in_sources: bool = True) -> None:
        """Give new consumer groups committed offsets at the start of some topics.

        A deployed group has committed offsets, so `auto.offset.reset` does not apply to it. The
        topics are the `sources` if `in_sources` is true, and all topics that are still empty,
        because the application may use those to pass records to itself.
        """
        state = self._run.cluster.broker.log.state
        filled = {name.topic for name in list(state.partitions) if state.end_offset(name)}
        self._run.is_positioned = lambda name: in_sources if name in sources else name not in filled

    def create_requested_topics(self) -> None:
        """Create each topic that the application asks for, as an operator would have in advance."""
        self._run.creates_topics = True

    def end_positioning(self) -> None:
        """Leave further groups without committed offsets."""
        self._run.is_positioned = None

    def new_relay(self, dependency: Dependency, *, follows_delivery: bool) -> Relay:
        """Return a relay whose requests get the trouble of this run; see `Relay`."""
        run = self._run
        run.cluster.has_relays = True
        return Relay(run.cluster, dependency, run.handle_call, follows_delivery=follows_delivery)

    @property
    def is_suspended(self) -> bool:
        """Whether all requests are exempt."""
        return self._run.cluster.is_suspended

    def suspend(self, *, is_suspended: bool) -> None:
        """Exempt all requests, or stop doing so."""
        self._run.cluster.is_suspended = is_suspended

    def record(self) -> Recorder:
        """Begin a history of the requests and the trouble; return its recorder."""
        recorder = Recorder(asyncio.get_running_loop().time)
        self._inner = recorder.request_handler
        self.recorder = self._run.cluster.recorder = recorder
        return recorder

    def note_appended(self, records: Sequence[Record]) -> None:
        """Add records that no client wrote to the history, if any. Any thread may call this."""
        if (recorder := self.recorder) is not None:
            recorder.note_appended(records)

    def note_idle(self, topic: str, at: At = At.IDLE) -> None:
        """Apply any event that is scheduled for a pause of a topic's consumer."""
        run = self._run
        moment = Moment(at, topic, 1, 1, partition=TopicPartition(topic, 0))
        drawn = run.draw(moment)
        if drawn is not None:
            assert isinstance(drawn.kind, SecondMemberJoinsIdleGroup), "the only kinds for a pause"
            run.report(drawn, moment)
            drawn.kind.start(run.cluster, moment)

    def note_transaction(self, variable: str, instance: int) -> None:
        """Apply any event that is scheduled for the start of a transaction on SQLite."""
        run, cluster = self._run, self._run.cluster
        if instance not in cluster.instances.working:
            return
        commit_count, step = run.latest_transaction
        step = step % TRANSACTION_STEPS + 1 if commit_count == cluster.commits.finished_count else 1
        run.latest_transaction = cluster.commits.finished_count, step
        position = run.transaction_count = run.transaction_count + 1
        shape = RequestShape(str(step), f"step {step}")
        moment = Moment(At.SQLITE, variable, position, position, shape=shape)
        if (drawn := run.draw(moment)) is not None:
            assert isinstance(drawn.kind, KilledBeforeTransaction), "the only kind for At.SQLITE"
            run.report(drawn, moment, instance)
            cluster.interrupt_now(Interruption.KILL, instance)

    def rejects_registry_request(self, method: str, path: str) -> bool:
        """Apply any event that is scheduled for a request; return whether the registry is down."""
        run, cluster = self._run, self._run.cluster
        if run.setup.plan is None or cluster.is_suspended:
            return False
        if cluster.instances.working and cluster.outages.error_of(REGISTRY_REQUESTS) is None:
            position = run.registry_request_count = run.registry_request_count + 1
            shape = http_shape(method, path)
            moment = Moment(At.REGISTRY, REGISTRY_REQUESTS.name, position, position, shape=shape)
            if (drawn := run.draw(moment)) is not None:
                assert isinstance(drawn.kind, RegistryOutage), "the only kind for At.REGISTRY"
                run.report(drawn, moment)
                drawn.kind.start(cluster)
        return cluster.outages.error_of(REGISTRY_REQUESTS) is not None

    def draw_layout(self, sources: Sequence[Input]) -> list[Kind]:
        """Draw the kinds of trouble that determine how the input is written in this run."""
        run, topic = self._run, sources[0].topic
        if run.setup.plan is None or any(run.setup.scope.exempts_topic(s.topic) for s in sources):
            return []
        kinds = []
        for kind in filter(sources[0].suits, INPUT_KINDS):
            # Each kind is a subject of its own, so that they combine.
            moment = Moment(kind.at, kind.name, 1, 1, partition=TopicPartition(topic, 0))
            drawn = run.draw(moment)
            if drawn is not None:
                run.report(drawn, moment)
                kinds.append(kind)
        return kinds

    @property
    def request_handler(self) -> RequestHandler:
        """The broker's request handler, with trouble."""
        return RequestHandler(self._answer, self._begin, self._allows_rounds)

    def _allows_rounds(self, broker: Broker, peer: Peer) -> bool:
        return not self._is_active and self._inner.allows_rounds(broker, peer)

    def _begin(self, broker: Broker, peer: Peer, pending: Pending) -> InlineRequest | None:
        return None if self._is_active else self._inner.begin(broker, peer, pending)

    @property
    def _is_active(self) -> bool:
        return self._run.setup.plan is not None or bool(self._run.cluster.epochs)

    async def _answer(
        self, broker: Broker, peer: Peer, pending: Pending, answer_bytes_max: int
    ) -> Buffers:
        run, api = self._run, pending.api
        is_intercepted = api.module in _INTERCEPTED and api.serves(pending.prefix.api_version)
        if not self._is_active or not is_intercepted:
            return await self._inner.answer(broker, peer, pending, answer_bytes_max)
        run.cluster.broker = broker
        exchange = Exchange(run.cluster, peer, pending, self._inner, answer_bytes_max)
        if run.setup.plan is None:
            # Trouble is over, but clients still use the leader epochs that it left.
            return await exchange.execute()
        if any(peer is closed for closed in run.closed):
            # TCP never delivers a request that follows a lost one.
            exchange.disconnect()
        try:
            return await run.handle(exchange)
        except Disconnect:
            run.closed.append(peer)
            raise
