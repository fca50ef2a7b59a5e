"""The `Broker` object shared by all API handlers, and the request context."""

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import msgspec

from tidings.core.membership.classic_group import GroupLimits
from tidings.engine.calls.base import ban_of, eraser_of
from tidings.engine.log import Log
from tidings.engine.write.request import Sender
from tidings.errors import Unavailable
from tidings.kafka.configs.cluster_configs import ClusterConfigs
from tidings.kafka.configs.group_configs import GroupConfigs
from tidings.kafka.groups.group_coordinator import GroupCoordinator
from tidings.kafka.groups.offset_mirror import OffsetMirror
from tidings.kafka.groups.offset_retention import OffsetRetention
from tidings.kafka.groups.share_clients import ShareClients
from tidings.kafka.groups.sharing import Sharing
from tidings.kafka.known_brokers import (
    KnownBrokers,
    Listener,
    OneBroker,
    group_key,
    partition_key,
    transaction_key,
)
from tidings.kafka.security.authorizer import Authorizer
from tidings.kafka.security.quotas import Quotas
from tidings.kafka.security.rights import Right
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.state.assignments import Assignments
from tidings.kafka.state.deadlines import Deadlines
from tidings.kafka.state.early_joiners import EarlyJoiners
from tidings.kafka.state.encoded_topics import EncodedTopics
from tidings.kafka.state.fast_paths import FastPaths
from tidings.kafka.state.fetch_sessions import FetchSessions
from tidings.kafka.state.large_responses import LargeResponses
from tidings.kafka.state.loop_holds import Holds
from tidings.kafka.state.produce_errors import ProduceErrors
from tidings.kafka.state.refusals import Refusals
from tidings.kafka.state.zones import Zones
from tidings.ports import BlobStore, Clock, OrderStore
from tidings.protocol.erasure import StoreKind
from tidings.protocol.security.acls import CLUSTER_NAME
from tidings.protocol.security.principal import Client
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.system.log_throttle import LogThrottle
from tidings.topics.names import OFFSETS_TOPIC
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator
from tidings.topics.workers import NoThreads, Workers
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.kafka.security.passwords import Passwords
    from tidings.kafka.security.users import Users
    from tidings.topics.schema_validation import SchemaValidator
    from tidings.web.prometheus import Family

logger = logging.getLogger(__name__)

CATCH_UP_TIMEOUT_S = 2.0
"""How long a Metadata request waits for an unresponsive order store."""

SLOW_CATCH_UP_S = 1.0
SLOW_STORE_S = 10.0
"""After a wait of `SLOW_CATCH_UP_S`, the order store counts as slow for this long."""


@dataclass(slots=True)
class Broker:
    """One broker with its log, settings, groups and configs."""

    log: Log
    clock: Clock
    settings: BrokerSettings
    cluster_id: str
    known: KnownBrokers | None = None
    """The brokers of the cluster; None for a standalone broker."""
    rng: random.Random = field(default_factory=random.SystemRandom)
    """The random number generator for ids."""

    workers: Workers = field(default_factory=NoThreads)
    """Runs slow, self-contained work off the event loop."""

    refusals: Refusals = field(default_factory=Refusals)
    """Counts recent authorization failures."""

    produce_errors: ProduceErrors = field(default_factory=ProduceErrors)
    """Counts refused record batches."""

    holds: Holds = field(default_factory=Holds)
    """Measures how long requests block the event loop."""

    real_clock: Clock | None = None
    """The machine's time, if a test may freeze `clock`. Clients in C keep using the real time."""

    order: OrderStore = field(default_factory=MemoryOrderStore)
    """Stores the dynamic configs."""

    blobs: BlobStore = field(default_factory=MemoryBlobStore)
    """Stores the table files."""

    store_kinds: Sequence[StoreKind] = ()
    """The servers that hold the data."""

    catalog: str = ""
    """The address of the Iceberg catalog; empty if there is none."""

    more_metrics: list[Callable[[], Iterable[Family]]] = field(default_factory=list)
    """Callbacks that return the metrics of the hosted services."""

    refused_creations: LogThrottle = field(default_factory=LogThrottle)
    """Limits the warnings about topics that cannot be created automatically."""

    refused_replicas: int = 0
    """The latest replication factor that was refused for lack of brokers."""

    waiting_fetches: dict[tuple[int, bytes], object] = field(default_factory=dict)
    """Waiting Fetch requests, whose results identical requests can share; see `fetch_fast_path`."""

    fast_paths: FastPaths = field(init=False)
    """Decides which fast paths are open."""

    fetch_sessions: FetchSessions = field(init=False)
    """The incremental fetch sessions."""

    large_answers: LargeResponses = field(init=False)
    """The responses under construction."""

    encoded_topics: EncodedTopics = field(default_factory=EncodedTopics)
    """The cache of encoded topics for Metadata."""

    early_joiners: EarlyJoiners = field(default_factory=EarlyJoiners)
    """Tracks the clients that join a group before they have topic metadata."""

    deadlines: Deadlines = field(default_factory=Deadlines)
    """The timeouts of in-flight requests."""

    configs: ClusterConfigs = field(init=False)
    """The dynamic broker configs."""

    group_configs: GroupConfigs = field(init=False)
    """The per-group configs."""

    coordinator: GroupCoordinator = field(init=False)
    """The consumer groups."""

    sharing: Sharing = field(init=False)
    """The share group state of the partitions that this broker leads."""

    transactions: TransactionCoordinator = field(init=False)
    """The transaction coordinator."""

    authorizer: Authorizer = field(init=False)
    """Checks ACLs."""

    assignments: Assignments = field(init=False)
    """The manual replica assignments."""

    zones: Zones = field(init=False)
    """Finds the brokers in a client's zone."""

    share_clients: ShareClients = field(init=False)
    """Recognizes the members of share groups."""

    quotas: Quotas = field(init=False)
    """Enforces client quotas."""

    brokers: KnownBrokers = field(init=False)
    """All brokers of the cluster, including this one."""

    _slow_until_s: float = field(init=False, default=0.0)
    _users: Users | None = field(init=False, default=None)
    _passwords: Passwords | None = field(init=False, default=None)
    _schema_validator: SchemaValidator | None = field(init=False, default=None)

    def __post_init__(self) -> None:
        settings = self.settings
        self.large_answers = LargeResponses(settings.memory_bytes_max)
        self.brokers = self.known or OneBroker(settings.node_id, settings.rack)
        self.authorizer = Authorizer(
            self.log,
            settings.super_users,
            allows_without_acl=settings.allow_everyone_if_no_acl_found,
        )
        self.assignments = Assignments(self.log)
        self.zones = Zones(settings.client_zones)
        self.share_clients = ShareClients(self.log, self.workers)
        self.fetch_sessions = FetchSessions(self.log, self.rng)
        self.quotas = Quotas(self.log, lambda: asyncio.get_running_loop().time())
        self.fast_paths = FastPaths(self.log, settings)
        self.group_configs = GroupConfigs(self.log, settings)
        self.configs = ClusterConfigs(self.order, settings, self._apply_configs)
        self._apply_configs(self.configs)
        limits = GroupLimits(
            session_timeout_min_ms=settings.group_session_timeout_min_ms,
            session_timeout_max_ms=settings.group_session_timeout_max_ms,
            size_max=settings.group_size_max,
            consumer_size_max=settings.group_consumer_max_size,
            share_size_max=settings.group_share_max_size,
            streams_size_max=settings.group_streams_max_size,
            initial_rebalance_delay_ms=settings.group_initial_rebalance_delay_ms,
            may_upgrade=settings.group_consumer_migration_policy in ("bidirectional", "upgrade"),
            may_downgrade=(
                settings.group_consumer_migration_policy in ("bidirectional", "downgrade")
            ),
        )
        self.coordinator = GroupCoordinator(
            self.log,
            self.clock,
            self.rng,
            limits,
            is_own=self._is_coordinator_of if self.known else None,
            workers=self.workers,
        )

        self.sharing = Sharing(
            self.log,
            self.group_configs,
            self.configs,
            self.clock,
            leads=self._leads if self.known else None,
            workers=self.workers,
        )
        self.transactions = TransactionCoordinator(
            self.log,
            self.clock,
            id_expiration_ms=settings.transactional_id_expiration_ms,
            check_interval_s=settings.transaction_check_interval_ms / 1000,
            is_own=self.is_transaction_coordinator_of,
        )

    def _apply_configs(self, configs: ClusterConfigs) -> None:
        self.log.set_topic_defaults(configs.topic_defaults)
        self.log.set_producer_expiration(configs.producer_expiration_ms)
        self.log.set_compaction_interval(configs.compaction_interval_s)
        self.log.set_delete_delay(configs.delete_delay_s)
        eraser_of(self.log).set_max_lag(configs.erasure_lag_ms)
        self.group_configs.set_changed_defaults(configs.changed)
        self.fast_paths.update(configs.overridden)

    @property
    def users(self) -> Users:
        """The users who authenticate with a password."""
        if self._users is None:
            # Imported lazily, so that a broker without security starts faster.
            from tidings.kafka.security.users import Users  # noqa: PLC0415

            self._users = Users(self.log, self.rng)
        return self._users

    @property
    def passwords(self) -> Passwords:
        """The passwords of the users."""
        if self._passwords is None:
            # Imported lazily: see above.
            from tidings.kafka.security.passwords import Passwords  # noqa: PLC0415

            self._passwords = Passwords(self.users, self.rng)
        return self._passwords

    @property
    def schema_validator(self) -> SchemaValidator:
        """Checks the records of the topics that require registered schemas."""
        if self._schema_validator is None:
            # Imported lazily: see above.
            from tidings.topics.schema_validation import SchemaValidator  # noqa: PLC0415

            self._schema_validator = SchemaValidator(self.log, self.workers)
        return self._schema_validator

    @property
    def controller_id(self) -> int:
        """The broker to which clients send admin requests: this one, as long as it is listed."""
        node_ids = self.brokers.node_ids
        return self.settings.node_id if self.settings.node_id in node_ids else node_ids[0]

    def is_transaction_coordinator_of(self, transactional_id: str) -> bool:
        """Whether this broker is the preferred coordinator of a transactional id."""
        return self.brokers.preferred(transaction_key(transactional_id)) == self.settings.node_id

    def _leads(self, name: TopicPartition) -> bool:
        return self.brokers.preferred(partition_key(*name)) == self.settings.node_id

    def _is_coordinator_of(self, group_id: str) -> bool:
        return self.brokers.preferred(group_key(group_id)) == self.settings.node_id

    async def catch_up(self) -> None:
        """Apply other brokers' latest writes, unless the order store does not respond in time.

        This is for requests that clients repeat anyway. It first waits until the broker has
        recovered.
        """
        if self.known is None:
            # No other broker writes, so this needs no call to the store.
            await self.log.barrier()
            return
        await self.log.wait_until_recovered()
        loop = asyncio.get_running_loop()
        begun_s = loop.time()
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT_S):
                await self.log.barrier()
        except (Unavailable, TimeoutError) as error:
            logger.debug("responding from cached state: %s", str(error) or "no answer in time")
        if loop.time() - begun_s >= SLOW_CATCH_UP_S:
            self._slow_until_s = loop.time() + SLOW_STORE_S

    @property
    def is_store_slow(self) -> bool:
        """Whether `catch_up` has recently had to wait long for the order store."""
        return bool(self._slow_until_s) and asyncio.get_running_loop().time() < self._slow_until_s

    async def run(self) -> None:
        """Run the broker's own tasks until cancelled."""
        retention = OffsetRetention(
            self.coordinator,
            self.log,
            self.clock,
            lambda: self.configs.settings.offsets_retention_minutes * 60_000,
        )
        mirror = OffsetMirror(
            self.log,
            self.clock,
            self.workers,
            is_own=lambda: self._leads(TopicPartition(OFFSETS_TOPIC, 0)),
            creates=self.settings.offsets_topic,
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.coordinator.run(), name="groups")
            if not ban_of(self.log).reason:
                tasks.create_task(retention.run(), name="offset retention")
            tasks.create_task(mirror.run(), name="offset mirror")
            tasks.create_task(self.sharing.run(), name="sharing")
            tasks.create_task(self.transactions.run(), name="transactions")
            tasks.create_task(self.configs.run(), name="configs")


class Turn(Sender):
    """Preserves request order on a connection while a request takes effect in several steps."""

    __slots__ = (
        "__weakref__",
        "_next",
        "_wait",
        "fetch_queue",
        "is_hurried",
        "is_stuck",
        "needs_hidden_epoch",
    )

    def __init__(self) -> None:
        super().__init__()
        self._next: Callable[[], object] | None = None
        self._wait: asyncio.Timeout | None = None
        self.is_hurried = False
        """Whether the client no longer wants the running request to wait for records."""
        self.fetch_queue: Mapping[TopicPartition, int] = {}
        """The partitions that the next Fetch request reads first; see `fetch_planning`."""
        self.is_stuck: Callable[[], bool] | None = None
        """Returns whether the client, if it stays silent, needs a disconnect to continue."""
        self.needs_hidden_epoch = False
        """Whether a cluster must not report leader epochs to the client; see `leader_epochs`."""

    @asynccontextmanager
    async def waiting(self, timeout_s: float) -> AsyncIterator[None]:
        """Like `asyncio.timeout`, but `hurry` makes it expire at once."""
        try:
            async with asyncio.timeout(0 if self.is_hurried else timeout_s) as self._wait:
                yield
        finally:
            self._wait = None

    def hurry(self) -> None:
        """End the running request's wait for records."""
        self.is_hurried = True
        if self._wait is not None and not self._wait.expired():
            self._wait.reschedule(0)

    @property
    def is_taken(self) -> bool:
        """Whether a running request is blocking the connection's next request."""
        return self._next is not None

    def take(self, then: Callable[[], object]) -> None:
        """Block later requests. The callback `then` is called when they may start."""
        self._next = then

    def end(self) -> None:
        """Let the next request start, if it was blocked."""
        then = self._next
        self.give_up()
        if then is not None:
            then()

    def give_up(self) -> None:
        """Release the turn without calling the callback."""
        self._next = None


class Context(msgspec.Struct, frozen=True):
    """The header and connection state of a request."""

    api_version: int
    client_id: str | None
    client: Client
    authorizer: Authorizer
    listener: Listener
    """The listener that the client used."""
    answer_bytes_max: int
    """The recommended maximum size of a response with records, given the free memory."""
    turn: Turn = msgspec.field(default_factory=Turn)
    """The connection's turn. A pipelined handler ends it once the request's order is fixed."""
    refusals: Refusals = msgspec.field(default_factory=Refusals)
    """The broker's counter of authorization failures."""
    is_only_asked: bool = False
    """Whether the client queries only this broker.

    If so, listings also include the items that other brokers coordinate.
    """
    has_waited: bool = False
    """Whether the fast path has already waited for records, so the request must not wait again."""

    def allows(self, right: Right, name: str = CLUSTER_NAME) -> bool:
        """Whether the client has a permission on the named resource. A denial is logged."""
        authorizer = self.authorizer
        if not authorizer.is_on:
            return True
        principal = self.client.principal
        decide = (
            authorizer.allows
            if self.refusals.may_be_named(principal)
            else authorizer.allows_silently
        )
        if decide(self.client, right, name):
            return True
        self.refusals.count(principal)
        return False

    def allows_silently(self, right: Right, name: str = CLUSTER_NAME) -> bool:
        """Like `allows`, but does not log denials.

        Use it for resources that the client did not name.
        """
        return self.authorizer.allows_silently(self.client, right, name)
