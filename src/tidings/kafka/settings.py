"""The settings and limits of a broker."""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from tidings.inputs.container_network import ContainerNetwork
from tidings.inputs.zones import ZoneSubnet
from tidings.kafka.known_brokers import Address, Listener
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.protocol.security.settings import ClientAuth, LoginSettings, TlsSettings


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
    """The settings of a broker. docs/reference/settings.md lists their command-line options."""

    node_id: int = 1
    """The broker's id in responses to clients."""

    rack: str | None = None
    """The broker's rack in responses to clients."""

    client_zones: tuple[ZoneSubnet, ...] = ()
    """The zones of clients by their addresses, the most specific subnet first."""

    host: str = "127.0.0.1"
    """The address to listen on."""

    port: int = 9092
    """The port to listen on; 0 for any free port."""

    advertised_host: str | None = None
    """The advertised host; None to advertise the address that the client connected to."""

    advertised_port: int | None = None
    """The advertised port; None to advertise the port that the client connected to."""

    container_network: ContainerNetwork | None = None
    """If set, clients of a published port are sent to localhost, unless a host is advertised."""

    listeners: tuple[ListenerSettings, ...] = ()
    """Additional, named listeners."""

    has_unnamed_listener: bool = True
    """Whether the broker has a plaintext listener on `host` and `port`."""

    tls: TlsSettings | None = None
    """The certificate of all TLS listeners that do not have their own.

    SASL clients need no certificate, even if `client_auth` requires one.
    """

    login: LoginSettings = field(default_factory=LoginSettings)
    """The default SASL settings of all listeners."""

    metrics_port: int | None = None
    """The port for `/metrics`, `/healthz` and `/readyz`; 0 for any free port, None to disable."""

    metrics_host: str | None = None
    """The bind address for metrics. Defaults to `host`, or 127.0.0.1 if the broker is secure."""

    auto_create_topics: bool = True
    """Whether a missing topic is created when a client requests its metadata."""

    num_partitions: int = 1
    """The default partition count for new topics."""

    declared_topics: tuple[DeclaredTopic, ...] = ()
    """The topics to create at startup. They must be valid."""

    retention_ms: int = 7 * 24 * 60 * 60 * 1000
    """How long records are kept if their topic has no `retention.ms`; -1 for no limit."""

    retention_bytes: int = -1
    """The maximum size of a partition whose topic has no `retention.bytes`; -1 for no limit."""

    topic_defaults: tuple[tuple[str, str], ...] = ()
    """Defaults for other topic configs, as (name, value) pairs. The values must be valid."""

    explicit_fields: frozenset[str] = field(default=frozenset(), compare=False)
    """The fields that the user has set. An omitted retention yields to the stored one."""

    hold_format_level: int | None = None
    """The highest format level that the data may get; None unless an upgrade is on trial."""

    retention_check_interval_ms: int = 5 * 60 * 1000
    """How often the broker checks for records to delete."""

    compaction_interval_ms: int = 15 * 1000
    """How often the broker checks for topics to compact."""

    blob_delete_delay_ms: int = 20 * 1000
    """How long a cluster keeps a blob that has become garbage. A data folder keeps none."""

    request_bytes_max: int = 100 * 1024 * 1024
    """The maximum size of a Produce request."""

    other_request_bytes_max: int = 4 * 1024 * 1024
    """The maximum size of any other request."""

    fetch_bytes_max: int = 55 * 1024 * 1024
    """The maximum size of the records in a fetch response, unless its first batch is larger."""

    pipelined_requests_max: int = 64
    """The maximum number of in-flight requests per connection. At the limit, reading pauses."""

    pipelined_bytes_max: int = 16 * 1024 * 1024
    """The maximum in-flight request bytes per connection.

    The request that reaches the limit is still accepted.
    """

    memory_bytes_max: int = 256 * 1024 * 1024
    """The memory limit for in-flight requests and unsent responses, across all connections."""

    cache_bytes_max: int = 144 * 1024 * 1024
    """The total cache size for entries, blobs and index pages. Index pages get one ninth."""

    memory_scale: float = 1.0
    """The factor for the engine's buffers; see `tidings.deployment.memory_budget`."""

    idle_patience_s: float = 600.0
    """An idle connection is closed after this time; never if it is negative."""

    stall_patience_s: float = 30.0
    """How long a client may take to read a response, or to send the rest of a request.

    Large requests and responses get more time; see `stall_bytes_per_s`.
    """

    stall_bytes_per_s: int = 50_000
    """The minimum transfer rate: a client gets one extra second per this many bytes."""

    connections_max: int = 20_000
    """The maximum number of open connections. Further ones are closed immediately."""

    connections_per_ip_max: int = 2**31 - 1
    """The maximum number of open connections from one address."""

    connections_per_ip_overrides: str = ""
    """Other limits for some addresses, as ADDRESS:COUNT pairs with commas between them."""

    connection_creation_rate_max: int = 2**31 - 1
    """The maximum number of new connections per second."""

    shutdown_patience_s: float = 0.7
    """How long in-flight requests may take to finish when the broker stops."""

    group_initial_rebalance_delay_ms: int = 0
    """How long a group waits for more members before its first rebalance."""

    group_session_timeout_min_ms: int = 6_000
    """The minimum session timeout that a member may request."""

    group_session_timeout_max_ms: int = 1_800_000
    """The maximum session timeout that a member may request."""

    group_size_max: int = 1_000
    """The maximum number of members in a group."""

    group_consumer_session_timeout_ms: int = 45_000
    """The session timeout of members that use the new consumer protocol."""

    group_consumer_heartbeat_interval_ms: int = 5_000
    """The heartbeat interval of members that use the new consumer protocol."""

    group_consumer_migration_policy: str = "bidirectional"
    """Which protocol migrations are allowed while a group has members.

    One of `upgrade` (to the new protocol), `downgrade` (to the classic protocol), `bidirectional`
    or `disabled`.
    """

    group_share_session_timeout_ms: int | None = None
    group_streams_session_timeout_ms: int | None = None
    """If None, `group_consumer_session_timeout_ms` is used."""

    group_share_heartbeat_interval_ms: int | None = None
    group_streams_heartbeat_interval_ms: int | None = None
    """If None, `group_consumer_heartbeat_interval_ms` is used."""

    group_streams_initial_rebalance_delay_ms: int | None = None
    """If None, `group_initial_rebalance_delay_ms` is used."""

    group_consumer_max_size: int | None = None
    group_share_max_size: int | None = None
    group_streams_max_size: int | None = None
    """If None, `group_size_max` is used."""

    group_share_max_share_sessions: int = 2_000
    """The maximum number of share sessions on this broker."""

    group_share_record_lock_duration_ms: int = 30_000
    group_share_delivery_count_limit: int = 5
    group_share_partition_max_record_locks: int = 2_000
    group_streams_num_standby_replicas: int = 0
    """The settings in this block are the defaults for the group configs of the same names."""

    group_consumer_max_session_timeout_ms: int = 86_400_000
    group_consumer_max_heartbeat_interval_ms: int = 86_400_000
    group_share_max_session_timeout_ms: int = 86_400_000
    group_share_max_heartbeat_interval_ms: int = 86_400_000
    group_share_max_record_lock_duration_ms: int = 3_600_000
    group_streams_max_session_timeout_ms: int = 86_400_000
    group_streams_max_heartbeat_interval_ms: int = 86_400_000
    group_streams_max_standby_replicas: int = 2
    """The settings in this block are upper bounds for the group configs that clients set.

    If a config's default is higher than its bound, the default is the bound.

    The limits on timeouts and intervals are far above Kafka's.
    """

    transaction_timeout_max_ms: int = 15 * 60 * 1000
    """The maximum transaction timeout that a producer may request."""

    transaction_check_interval_ms: int = 1_000
    """How often the broker checks for transactions that have timed out."""

    transactional_id_expiration_ms: int = 7 * 24 * 60 * 60 * 1000
    """Transactional ids that are idle for this time are forgotten."""

    producer_id_expiration_ms: int = 24 * 60 * 60 * 1000
    """How long a partition remembers an idle producer."""

    offsets_topic: bool = False
    """Whether the broker creates `__consumer_offsets`, into which commits are then mirrored."""

    super_users: tuple[str, ...] = ()
    """Principals with all permissions. If there are any, all other clients need ACLs."""

    allow_everyone_if_no_acl_found: bool = False
    """Whether resources without an ACL are open to all clients. Also enables ACLs."""

    offsets_retention_minutes: int = 7 * 24 * 60
    """How long a group without members keeps its committed offsets."""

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
