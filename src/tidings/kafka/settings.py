"""The settings and limits of a broker."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from tidings.core.levels import BASE_LEVEL, NEWEST_LEVEL
from tidings.deployment.stored_configs import ERASURE_LAG, ERASURE_LAG_MS
from tidings.inputs.addresses import read_host
from tidings.inputs.container_network import ContainerNetwork
from tidings.inputs.queues import LETTER_PREFIX
from tidings.inputs.zones import ZoneSubnet, read_zone_subnets
from tidings.kafka.connection_limits import read_overrides
from tidings.kafka.declarations import (
    ANY_INT,
    ANY_LONG,
    INT_MAX,
    LONG_MAX,
    Declaration,
    assembled,
    declarations_of,
    setting,
)
from tidings.kafka.known_brokers import Address, Listener
from tidings.protocol.security.principal import read_principals
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import ClientAuth, LoginSettings, TlsSettings

PARTITION_COUNT_MAX = 10_000
"""The maximum number of partitions per topic. It also limits how many one request may create."""

CLUSTER_DEFAULTS = {"pipelined_bytes_max": 32 * 1024 * 1024}
"""Remote stores respond later, so a producer needs more in flight for the same throughput."""

SEPARATE_STORES_DEFAULTS = {"blob_delete_delay_ms": 60 * 60 * 1000}
"""Two stores are backed up one after the other, and the first backup needs blobs of the second."""


@dataclass(frozen=True, slots=True)
class ListenerSettings:
    """A listener's bind address, and the address that Metadata advertises for it."""

    name: str
    """The listener name, which is the same on all brokers; empty for the unnamed listener."""
    host: str
    port: int
    advertised_host: str | None = None
    advertised_port: int | None = None
    """The advertised port; None to advertise the port that the client connected to."""
    protocol: SecurityProtocol = SecurityProtocol.PLAINTEXT
    tls: TlsSettings | None = None
    """The listener's TLS settings; None to use the broker's."""
    login: LoginSettings | None = None
    """The listener's SASL settings; None to use the broker's, which also list the initial users."""

    def reached_at(self, address: Address, *, is_forwarded: bool = False) -> Listener:
        """Return the address to advertise to a client that connected to `address`.

        If a container's published port forwarded the connection, the client cannot reach `address`.
        """
        is_local = is_forwarded and self.host in ("0.0.0.0", "::")  # noqa: S104 -- not bound here
        host = self.advertised_host or ("localhost" if is_local else address.host)
        return Listener(host, self.advertised_port or address.port, self.name)


class DeclaredTopic(NamedTuple):
    """A topic that the broker creates at startup, unless it exists."""

    name: str
    partition_count: int | None
    """None for the broker's default."""
    replication_factor: int
    configs: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class BrokerSettings:
    """The settings of a broker. `--help` lists the options in the order of these fields."""

    # Addresses ------------------------------------------------------------------------------------

    host: str = setting(
        "127.0.0.1",
        "The address to listen on. Use 0.0.0.0 for all IPv4 interfaces.",
        read=read_host,
        metavar="host",
        fast=True,
    )

    port: int = setting(
        9092,
        "The port to listen on; 0 picks a free one, and prints it.",
        limits=(0, 2**16 - 1),
        fast=True,
    )

    metrics_port: int | None = setting(
        None,
        "The port for /metrics (Prometheus), /healthz, /readyz and /servingz; 0 picks a free one. "
        "Default: metrics are off.",
        limits=(0, 2**16 - 1),
        fast=True,
    )

    metrics_host: str | None = setting(
        None,
        "The address for --metrics-port. If a listener uses TLS or SASL, metrics on a "
        "non-loopback address require a user and password, and use HTTPS if the broker has a "
        "certificate.",
        read=read_host,
        metavar="host",
        shown_default="--host, or 127.0.0.1 if a listener uses TLS or SASL",
        fast=True,
    )

    # Topics and their retention -------------------------------------------------------------------

    auto_create_topics: bool = setting(
        True,
        "Create a missing topic when a client requests it.",
        option="--auto-create/--no-auto-create",
        config="auto.create.topics.enable",
        is_changeable=True,
        fast=True,
    )

    num_partitions: int = setting(
        1,
        "Default partition count for new topics.",
        option="--partitions",
        config="num.partitions",
        is_changeable=True,
        limits=(1, PARTITION_COUNT_MAX),
        fast=True,
    )

    retention_ms: int = setting(
        7 * 24 * 60 * 60 * 1000,
        topic_config="retention.ms",
        shown_default="{}, or the stored value if longer",
        fast=True,
    )

    retention_bytes: int = setting(
        -1, topic_config="retention.bytes", shown_default="{}", fast=True
    )

    topic_defaults: tuple[tuple[str, str], ...] = setting(
        (),
        "Defaults for other topic configs, such as max.message.bytes=5000000;compression.type=lz4.",
        metavar="NAME=VALUE;…",
        fast=True,
    )

    retention_check_interval_ms: int = setting(
        5 * 60 * 1000,
        "Interval between checks for expired records.",
        config="log.retention.check.interval.ms",
        limits=(1, LONG_MAX),
        shown_default="{}",
        fast=True,
    )

    compaction_interval_ms: int = setting(
        15 * 1000,
        "Interval between checks for topics to compact.",
        config="log.cleaner.backoff.ms",
        is_changeable=True,
        limits=(0, LONG_MAX),
        shown_default="{}",
        fast=True,
    )

    blob_delete_delay_ms: int = setting(
        20 * 1000,
        "How long a cluster keeps blobs that it no longer needs. It must exceed the lag of the "
        "order store's replicas, and the time that a backup of separate stores takes.",
        config="blob.delete.delay.ms",
        is_changeable=True,
        limits=(0, LONG_MAX),
        shown_default="{}, or 1 hour with separate stores",
        fast=True,
    )

    journal_linger_ms: int | None = setting(
        None,
        "The minimum interval between a broker's appends to the journal. A longer interval saves "
        "writes to the order store, and adds about as much latency.",
        limits=(0, 50),
        shown_default="2 on PostgreSQL, 3 on etcd, otherwise 0",
        fast=True,
    )

    erasure_max_lag_ms: int = setting(
        ERASURE_LAG_MS,
        "The longest time that the bytes of deleted records stay in the stores. -1: no limit.",
        config=ERASURE_LAG,
        is_changeable=True,
        limits=(-1, LONG_MAX),
        shown_default="{}",
        fast=True,
    )

    offsets_retention_minutes: int = setting(
        7 * 24 * 60,
        "How long the committed offsets of a consumer group without members are kept.",
        config="offsets.retention.minutes",
        shown_default="{}, or the stored value if longer",
        fast=True,
    )

    hold_format_level: int | None = setting(
        None,
        "Keep the data at this format level, so that an upgrade can be undone. Versions 0.6.0 and "
        "0.7.0 have level 10.",
        limits=(BASE_LEVEL, NEWEST_LEVEL),
        shown_default="off",
        fast=True,
    )

    offsets_topic: bool = setting(
        False,
        "Create the topic __consumer_offsets, which mirrors committed offsets for lag monitors.",
        option="--offsets-topic/--no-offsets-topic",
        fast=True,
    )

    # ACLs -----------------------------------------------------------------------------------------

    super_users: tuple[str, ...] = setting(
        (),
        "Users with all permissions, such as User:admin;User:ops. Setting this enables ACLs for "
        "everyone else.",
        read=read_principals,
        metavar="User:name;…",
        fast=True,
    )

    allow_everyone_if_no_acl_found: bool = setting(
        False,
        "Enforce ACLs, but allow all operations on resources that have no ACL.",
        option="--allow-everyone-if-no-acl-found/--no-allow-everyone-if-no-acl-found",
        fast=True,
    )

    # Transactions and producers -------------------------------------------------------------------

    transaction_timeout_max_ms: int = setting(
        15 * 60 * 1000,
        "The longest transaction timeout that a producer may request.",
        config="transaction.max.timeout.ms",
        shown_default="{}",
        fast=True,
    )

    transaction_check_interval_ms: int = setting(
        1_000,
        "Interval between checks for transactions that have timed out.",
        config="transaction.abort.timed.out.transaction.cleanup.interval.ms",
        shown_default="{}",
        fast=True,
    )

    transactional_id_expiration_ms: int = setting(
        7 * 24 * 60 * 60 * 1000,
        "How long a transactional id is remembered after its last transaction.",
        config="transactional.id.expiration.ms",
        shown_default="{}",
        fast=True,
    )

    producer_id_expiration_ms: int = setting(
        24 * 60 * 60 * 1000,
        "How long a partition remembers an idle producer, to detect its retries.",
        config="producer.id.expiration.ms",
        is_changeable=True,
        shown_default="{}",
        fast=True,
    )

    # Connections and memory -----------------------------------------------------------------------

    shutdown_patience_s: float = setting(
        0.7,
        "How long the broker may take to finish in-flight requests after SIGTERM or Ctrl-C. Then "
        "it closes their connections. A slow order store adds up to 6 s to the default.",
        option="--shutdown-timeout",
        limits=(0, None),
        fast=True,
    )

    connections_max: int = setting(
        20_000,
        "Maximum number of connections; further ones are closed at once.",
        config="max.connections",
        is_changeable=True,
        limits=(0, INT_MAX),
        fast=True,
    )

    connections_per_ip_max: int = setting(
        2**31 - 1,
        "Maximum number of connections from one IP address.",
        config="max.connections.per.ip",
        is_changeable=True,
        limits=(0, INT_MAX),
        shown_default="{}",
        fast=True,
    )

    connections_per_ip_overrides: str = setting(
        "",
        "Other limits for some IP addresses, such as 10.0.0.7:100,127.0.0.1:200.",
        config="max.connections.per.ip.overrides",
        is_changeable=True,
        read=read_overrides,
        fast=True,
    )

    connection_creation_rate_max: int = setting(
        2**31 - 1,
        "Maximum number of new connections per second; further ones wait.",
        config="max.connection.creation.rate",
        is_changeable=True,
        limits=(0, INT_MAX),
        shown_default="{}",
        fast=True,
    )

    idle_patience_s: float = setting(
        600.0,
        "Idle connections are closed after this time; -1 for never.",
        option="--idle-timeout",
        config="connections.max.idle.ms",
        limits=ANY_LONG,
        fast=True,
    )

    stall_patience_s: float = setting(
        30.0,
        "How long a client may take to read a response, or to send the rest of a request. "
        "--stall-bytes-per-s extends it for large ones.",
        option="--stall-timeout",
        limits=(1, None),
        fast=True,
    )

    stall_bytes_per_s: int = setting(
        50_000,
        "The minimum transfer rate. --stall-timeout is extended by the time that a request or "
        "response takes at this rate.",
        fast=True,
    )

    memory_bytes_max: int = setting(
        256 * 1024 * 1024,
        "Maximum total memory for requests and responses, across all connections.",
        limits=(1024 * 1024, None),
        shown_default="{}, or less under a memory limit",
        fast=True,
    )

    cache_bytes_max: int = setting(
        144 * 1024 * 1024,
        "Maximum memory for caching records that were written or read recently.",
        limits=(1024 * 1024, None),
        shown_default="{}, or less under a memory limit",
        fast=True,
    )

    fetch_bytes_max: int = setting(
        55 * 1024 * 1024,
        "Maximum size of the records in a fetch response. A larger first batch is still returned.",
        config="fetch.max.bytes",
        limits=(1024, INT_MAX),
        shown_default="{}",
        fast=True,
    )

    request_bytes_max: int = setting(
        100 * 1024 * 1024,
        "Maximum size of a Produce request.",
        config="socket.request.max.bytes",
        shown_default="{}, or less under a memory limit",
        fast=True,
    )

    other_request_bytes_max: int = setting(
        4 * 1024 * 1024,
        "Maximum size of a request other than Produce.",
        limits=(1024, INT_MAX),
        shown_default="{}",
        fast=True,
    )

    pipelined_requests_max: int = setting(
        64,
        "Maximum number of in-flight requests per connection. The broker reads no further "
        "requests until one completes. If a topic has blob.linger.ms, up to 16 times as many are "
        "allowed.",
        fast=True,
    )

    pipelined_bytes_max: int = setting(
        16 * 1024 * 1024,
        "Maximum total size of the in-flight requests on one connection. The last request "
        "accepted may exceed the limit.",
        shown_default=f"{{}}, or {CLUSTER_DEFAULTS['pipelined_bytes_max'] >> 20} MiB in a cluster",
        fast=True,
    )

    # Groups ---------------------------------------------------------------------------------------

    group_initial_rebalance_delay_ms: int = setting(
        0,
        "How long a new consumer group waits for more members before its first rebalance.",
        config="group.initial.rebalance.delay.ms",
        limits=ANY_INT,
        fast=True,
    )

    group_session_timeout_min_ms: int = setting(
        6_000,
        "The shortest session timeout that a consumer may request.",
        config="group.min.session.timeout.ms",
        limits=ANY_INT,
        shown_default="{}",
        fast=True,
    )

    group_session_timeout_max_ms: int = setting(
        1_800_000,
        "The longest session timeout that a consumer may request.",
        config="group.max.session.timeout.ms",
        limits=ANY_INT,
        shown_default="{}",
        fast=True,
    )

    group_size_max: int = setting(
        1_000, "Maximum number of members in a group.", config="group.max.size", fast=True
    )

    group_consumer_migration_policy: str = setting(
        "bidirectional",
        "Which protocol migrations a non-empty group allows: upgrade to group.protocol=consumer, "
        "downgrade from it, or both. Empty groups can always switch.",
        config="group.consumer.migration.policy",
        choices=("bidirectional", "upgrade", "downgrade", "disabled"),
        fast=True,
    )

    group_consumer_assignment_interval_ms: int = setting(
        0,
        "How long a consumer group waits after an assignment before it computes the next one.",
        config="group.consumer.assignment.interval.ms",
        is_changeable=True,
        limits=(0, 3_600_000),
        fast=True,
    )

    group_consumer_heartbeat_interval_ms: int = setting(
        5_000,
        "Time between heartbeats of members with group.protocol=consumer.",
        config="group.consumer.heartbeat.interval.ms",
        client_minimum=100,
        fast=True,
    )

    group_consumer_max_heartbeat_interval_ms: int = setting(
        86_400_000,
        config="group.consumer.max.heartbeat.interval.ms",
        bounds="consumer.heartbeat.interval.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_consumer_max_session_timeout_ms: int = setting(
        86_400_000,
        config="group.consumer.max.session.timeout.ms",
        bounds="consumer.session.timeout.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_consumer_max_size: int | None = setting(
        None,
        "Maximum number of members in a consumer group.",
        config="group.consumer.max.size",
        fallback="group.max.size",
        fast=True,
    )

    group_consumer_session_timeout_ms: int = setting(
        45_000,
        "The session timeout of members with group.protocol=consumer.",
        config="group.consumer.session.timeout.ms",
        client_minimum=1_000,
        fast=True,
    )

    dead_letter_auto_create: bool = setting(
        False,
        "Create the dead-letter topic of a share group for its first letter.",
        config="errors.deadletterqueue.auto.create.topics.enable",
        is_changeable=True,
        fast=True,
    )

    dead_letter_topic_prefix: str = setting(
        LETTER_PREFIX,
        "The required beginning of the name of a share group's dead-letter topic. An empty value "
        "allows any name.",
        config="errors.deadletterqueue.topic.name.prefix",
        is_changeable=True,
        read=str,
        fast=True,
    )

    group_share_assignment_interval_ms: int = setting(
        0,
        "How long a share group waits after an assignment before it computes the next one.",
        config="group.share.assignment.interval.ms",
        is_changeable=True,
        limits=(0, 3_600_000),
        fast=True,
    )

    group_share_delivery_count_limit: int = setting(
        5,
        "The maximum number of delivery attempts for a record in a share group.",
        config="group.share.delivery.count.limit",
        limits=(2, 10),
        fast=True,
    )

    group_share_heartbeat_interval_ms: int | None = setting(
        None,
        "Time between heartbeats of share consumers.",
        config="group.share.heartbeat.interval.ms",
        client_minimum=100,
        fallback="group.consumer.heartbeat.interval.ms",
        fast=True,
    )

    group_share_max_delivery_count_limit: int = setting(
        25,
        config="group.share.max.delivery.count.limit",
        bounds="share.delivery.count.limit",
        limits=(5, 25),
        fast=True,
    )

    group_share_max_heartbeat_interval_ms: int = setting(
        86_400_000,
        config="group.share.max.heartbeat.interval.ms",
        bounds="share.heartbeat.interval.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_share_max_partition_max_record_locks: int = setting(
        10_000,
        config="group.share.max.partition.max.record.locks",
        bounds="share.partition.max.record.locks",
        limits=(2_000, 10_000),
        fast=True,
    )

    group_share_max_record_lock_duration_ms: int = setting(
        3_600_000,
        config="group.share.max.record.lock.duration.ms",
        bounds="share.record.lock.duration.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_share_max_session_timeout_ms: int = setting(
        86_400_000,
        config="group.share.max.session.timeout.ms",
        bounds="share.session.timeout.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_share_max_share_sessions: int = setting(
        2_000,
        "Maximum number of share sessions on this broker. Each share consumer opens one.",
        config="group.share.max.share.sessions",
        fast=True,
    )

    group_share_max_size: int | None = setting(
        None,
        "Maximum number of members in a share group.",
        config="group.share.max.size",
        fallback="group.max.size",
        fast=True,
    )

    group_share_partition_max_record_locks: int = setting(
        2_000,
        "The maximum number of in-flight records per partition in a share group.",
        config="group.share.partition.max.record.locks",
        limits=(100, 10_000),
        fast=True,
    )

    group_share_record_lock_duration_ms: int = setting(
        30_000,
        "How long a record stays locked for the share consumer that acquired it.",
        config="group.share.record.lock.duration.ms",
        client_minimum=100,
        fast=True,
    )

    group_share_session_timeout_ms: int | None = setting(
        None,
        "The session timeout of share consumers.",
        config="group.share.session.timeout.ms",
        client_minimum=1_000,
        fallback="group.consumer.session.timeout.ms",
        fast=True,
    )

    group_streams_heartbeat_interval_ms: int | None = setting(
        None,
        "Time between heartbeats of Kafka Streams with group.protocol=streams.",
        config="group.streams.heartbeat.interval.ms",
        client_minimum=100,
        fallback="group.consumer.heartbeat.interval.ms",
        fast=True,
    )

    group_streams_initial_rebalance_delay_ms: int | None = setting(
        None,
        "How long a streams group waits after its first member before it assigns tasks.",
        config="group.streams.initial.rebalance.delay.ms",
        fallback="group.initial.rebalance.delay.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_streams_max_heartbeat_interval_ms: int = setting(
        86_400_000,
        config="group.streams.max.heartbeat.interval.ms",
        bounds="streams.heartbeat.interval.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_streams_max_session_timeout_ms: int = setting(
        86_400_000,
        config="group.streams.max.session.timeout.ms",
        bounds="streams.session.timeout.ms",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_streams_max_size: int | None = setting(
        None,
        "Maximum number of members in a streams group.",
        config="group.streams.max.size",
        fallback="group.max.size",
        fast=True,
    )

    group_streams_max_standby_replicas: int = setting(
        2,
        config="group.streams.max.standby.replicas",
        bounds="streams.num.standby.replicas",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_streams_num_standby_replicas: int = setting(
        0,
        "The number of standby replicas of each stateful task.",
        config="group.streams.num.standby.replicas",
        limits=(0, INT_MAX),
        fast=True,
    )

    group_streams_session_timeout_ms: int | None = setting(
        None,
        "The session timeout of Kafka Streams with group.protocol=streams.",
        config="group.streams.session.timeout.ms",
        client_minimum=1_000,
        fallback="group.consumer.session.timeout.ms",
        fast=True,
    )

    # The place in a cluster -----------------------------------------------------------------------

    node_id: int = setting(
        1,
        "The broker's node id. Default in a cluster: an unused id.",
        limits=(0, INT_MAX),
        fast=True,
    )

    rack: str | None = setting(
        None,
        "The rack or availability zone of this broker, as clients see it.",
        read=str,
        fast=True,
    )

    client_zones: tuple[ZoneSubnet, ...] = setting(
        (),
        "The subnets of each zone, such as a=10.0.0.0/20;b=10.0.16.0/20. Their clients get "
        "leaders among the brokers with that --rack. Give all brokers the same value.",
        read=read_zone_subnets,
        metavar="ZONE=SUBNET,…;…",
        shown_default="none",
        fast=True,
    )

    # Assembled from several options, or from the environment --------------------------------------

    advertised_host: str | None = assembled(None, fast=True)
    """The advertised host; None to advertise the address that the client connected to."""

    advertised_port: int | None = assembled(None, fast=True)
    """The advertised port; None to advertise the port that the client connected to."""

    container_network: ContainerNetwork | None = assembled(None, fast=True)
    """If set, clients of a published port are sent to localhost, unless a host is advertised."""

    listeners: tuple[ListenerSettings, ...] = assembled((), fast=True)
    """Additional, named listeners."""

    has_unnamed_listener: bool = assembled(True, fast=True)
    """Whether the broker has a plaintext listener on `host` and `port`."""

    tls: TlsSettings | None = assembled(None, fast=True)
    """The certificate of all TLS listeners that do not have their own.

    SASL clients need no certificate, even if `client_auth` requires one.
    """

    login: LoginSettings = assembled(LoginSettings(), fast=True)
    """The default SASL settings of all listeners."""

    declared_topics: tuple[DeclaredTopic, ...] = assembled((), fast=True)
    """The topics to create at startup. They must be valid."""

    declared_queues: tuple[tuple[str, int | None], ...] = assembled((), fast=True)
    """The queues to create at startup, each with its partition count or None."""

    declared_group_configs: tuple[tuple[str, Mapping[str, str]], ...] = assembled((), fast=True)
    """The groups whose configs a temporary broker sets at startup. The configs must be valid."""

    explicit_fields: frozenset[str] = assembled(frozenset(), fast=True, compare=False)
    """The fields that the user has set. An omitted retention yields to the stored one."""

    memory_scale: float = assembled(1.0, fast=True)
    """The factor for the engine's buffers; see `tidings.deployment.memory_budget`."""

    @property
    def is_secure(self) -> bool:
        """Whether any listener uses TLS or SASL."""
        return any(
            listener.protocol is not SecurityProtocol.PLAINTEXT for listener in self.every_listener
        )

    @property
    def is_closed(self) -> bool:
        """Whether all clients must authenticate, by certificate or login."""
        return all(
            listener.protocol.has_login
            or (
                (tls := self.tls_of(listener)) is not None
                and tls.client_auth is ClientAuth.REQUIRED
            )
            for listener in self.every_listener
        )

    def tls_of(self, listener: ListenerSettings) -> TlsSettings | None:
        """Return a listener's TLS settings, or None if it does not use TLS."""
        if not listener.protocol.is_encrypted:
            return None
        if listener.tls is None and self.tls is not None and listener.protocol.has_login:
            return replace(self.tls, client_auth=ClientAuth.NONE)
        return listener.tls or self.tls

    def login_of(self, listener: ListenerSettings) -> LoginSettings:
        """Return a listener's SASL settings."""
        return listener.login or self.login

    @property
    def own_tls(self) -> TlsSettings | None:
        """The TLS settings for inter-broker connections and web pages, or None."""
        candidates = [self.tls, *(item.tls for item in self.every_listener)]
        first = next((item for item in candidates if item is not None), None)
        return None if first is None else replace(first, client_auth=ClientAuth.NONE)

    @property
    def every_listener(self) -> tuple[ListenerSettings, ...]:
        """All listeners. The unnamed listener, if there is one, comes first."""
        if not self.has_unnamed_listener:
            return self.listeners
        address = (self.host, self.port, self.advertised_host, self.advertised_port)
        return ListenerSettings("", *address), *self.listeners


DECLARATIONS = declarations_of(BrokerSettings)
"""The settings that users can change, by field."""

DECLARED_CONFIGS = {item.config: item for item in DECLARATIONS.values() if item.config}
"""The settings that are also broker configs, by the name of the config."""


def effective_value(settings: BrokerSettings, declaration: Declaration) -> object:
    """Return the value of a setting, or that of its fallback if the setting is None."""
    value = getattr(settings, declaration.field)
    if value is None and declaration.fallback:
        return effective_value(settings, DECLARED_CONFIGS[declaration.fallback])
    return value
