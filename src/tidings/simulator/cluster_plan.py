"""The plan of a simulated cluster of brokers, derived entirely from one seed."""

from dataclasses import dataclass, field, replace
from random import Random
from typing import Final

from tidings.engine.settings import Settings
from tidings.kafka.cluster.peers.settings import PeerSettings
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.simulator.plan import CHANCES, LATENCIES, Plan

CLASSIC: Final = "classic"
CONSUMER: Final = "consumer"
STREAMS: Final = "streams"
"""The group protocols."""

STREAMS_SHARE: Final = 0.2
"""The fraction of runs with a Kafka Streams group."""

CROWD_SHARE: Final = 0.8
"""The fraction of runs with several share consumers in which all read the same partition."""

CLUSTER: Final = "cluster"
"""The name of these runs for `tidings sim --design`."""

SIM_CHANCES: Final = {
    "connection-reset": "a connection between two processes breaks, and in-flight data is lost",
    "push-lost": "a broker is not notified of a filled slot",
    "push-late": "a broker is notified of a slot after later ones",
}
"""Per-message faults in addition to the node faults. Each has a probability."""

CLUSTER_TROUBLES: Final = {
    "halves": "the brokers split into two groups that cannot communicate",
    "one-way": "one broker cannot receive from the others but can send to them, or vice versa",
    "alone": "one broker is isolated from the others",
    "unreachable": "one broker is isolated from all clients",
    "crash": "one broker is killed and restarted",
    "crash-all": "all brokers are killed and restarted",
    "vanish": "one broker dies with its host: connections to it stay half open",
    "end": "one broker is shut down gracefully and restarted",
    "pause": "a broker is paused, including its timers, and later resumed",
    "store-away": "one broker cannot reach any store",
    "store-slow": "all store calls take ten times as long",
    "store-dying": "store calls from one or all brokers hang, and are then rejected",
    "clock-jump": "a broker's wall clock jumps, forward or back, by up to an hour",
    "unheard": "a broker's heartbeats to the store time out, while its other calls succeed",
    "watch-gap": "a broker misses slot notifications, and then receives only the newest",
}
"""Lasting faults. Each has a mean interval between occurrences."""

_NODE_CHANCES: Final = tuple(name for name in CHANCES if name != "message-doubled")
"""The node faults that apply here. TCP does not duplicate bytes."""

CLUSTER_FAULTS: Final = (*_NODE_CHANCES, *SIM_CHANCES, *CLUSTER_TROUBLES)

CLUSTER_EXPECTED: Final = (
    *CLUSTER_FAULTS,
    "send ok",
    "send info",
    "send fail",
    "poll ok",
    "poll fail",
    "batch sent again",
    "append appended",
    "append occupied",
    "append unsettled",
    "append refused",
    "call-cut-off",
    "call-refused",
    "message-cut-off",
    "connection timed out",
    "push",
    "push without entry",
    "watch gap",
    "commit fenced",
    "save fenced",
    "ended in peace",
    "start delayed",
    "accepted",
    "assigned",
    "commit",
    "commit unknown",
    "offset fetch",
    "handed out",
    "member slept",
    "sent away: coordinator_not_available",
    "sent away: not_coordinator",
    "sent away: rebalance_in_progress",
    "sent away: unknown_member_id",
    "jumped to a checkpoint",
    "page durable",
    "checkpoint named",
    "blob named",
    "reservation doomed",
    "doomed blob refused",
    "orphan deleted",
    "submission dropped",
    "trimmed",
    "backup resumed",
    "backup compared",
)
"""The events that a batch must contain."""


@dataclass(kw_only=True)
class ClusterPlan(Plan):
    """The parameters of one cluster run."""

    consumer_count: int = 3
    """The number of members in the consumer group."""
    partition_count: int = 6
    presence: PresenceSettings = field(default_factory=PresenceSettings)
    peers: PeerSettings = field(default_factory=PeerSettings)
    session_ms: int = 3_000
    """The session timeout of the group."""
    cache_bytes: int = 1_000_000
    """The size of a broker's cache."""
    protocols: tuple[str, ...] = (CLASSIC,)
    """The protocols that members use, in rotation: CLASSIC, CONSUMER, both, or STREAMS."""
    sharer_count: int = 0
    """The number of members in an additional share group."""
    sharers_crowd: bool = False
    """Whether all share consumers read the same partition, so that their requests overlap."""
    is_standalone: bool = False
    """Whether a single broker has exclusive use of the stores, as with a data folder."""
    zone_count: int = 0
    """The number of zones over which the brokers are spread; 0 if they have no rack."""
    zone_linger_ms: int = 0
    """The `blob.linger.ms` with which the topic is created."""


def draw_cluster(seed: int) -> ClusterPlan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/cluster plan")
    plan = ClusterPlan(
        design=CLUSTER,
        seed=seed,
        on_services=False,
        node_count=rng.choice((1, 2, 2, 3, 3, 3, 4)),
        client_count=rng.choice((2, 4, 6)),
        consumer_count=rng.choice((1, 2, 3)),
        operation_interval_s=rng.choice((0.05, 0.2, 0.5)),
        call_timeout_s=rng.choice((0.3, 1.0, 2.0)),
        client_timeout_s=rng.choice((0.5, 1.0, 5.0)),
        time_limit_s=rng.uniform(8, 30),
        latency=rng.choice(LATENCIES),
        latency_s=10 ** rng.uniform(-4, -1.5),
        chances={
            name: rate
            for name in CHANCES
            if (rate := _draw_chance(rng, name)) and name in _NODE_CHANCES
        },
        intervals_s={name: rate for name in CLUSTER_TROUBLES if (rate := _draw_interval_s(rng))},
        trouble_s=rng.choice((1.0, 3.0, 6.0)),
        inline_bytes_max=rng.choice((-1, 40, 4096)),
        trims=True,
        page_slots=rng.choice((16, 64, 256)),
        session_ms=rng.choice((1_000, 3_000, 6_000)),
        cache_bytes=rng.choice((100, 10_000, 1_000_000)),
    )
    for name in SIM_CHANCES:
        if rng.random() < 0.6:
            plan.chances[name] = rng.uniform(0, 0.01 if name == "connection-reset" else 0.4)
    plan.settings = _draw_settings(rng)
    if rng.random() < 0.7:
        # Brokers are declared dead quickly, so that coordinators change while sessions last.
        plan.presence = PresenceSettings(
            beat_interval_s=0.3, session_s=rng.choice((1.0, 3.0)), unlinked_session_s=0.8
        )
    if rng.random() < 0.5:
        plan.peers = PeerSettings(
            handshake_s=1.0, beat_interval_s=0.3, silence_s_max=1.0, retry_max_s=1.0
        )
    plan.protocols = rng.choice(((CLASSIC,), (CLASSIC,), (CONSUMER,), (CLASSIC, CONSUMER)))
    plan.sharer_count = rng.choice((0, 0, 1, 3))
    if rng.random() < STREAMS_SHARE:
        plan.protocols = (STREAMS,)
    if plan.sharer_count > 1 and rng.random() < CROWD_SHARE:
        # Every read takes time, during which other members act.
        plan.sharers_crowd = True
        plan.cache_bytes, plan.inline_bytes_max = 100, -1
        plan.settings = replace(plan.settings, fresh_blob_bytes=1)
    return plan


def _draw_chance(rng: Random, name: str) -> float:
    """Return 0 in half of all runs, otherwise a low or a high probability."""
    most = {"append": 0.3, "call": 0.01, "message": 0.2, "crash": 0.002}[name.partition("-")[0]]
    return rng.choice((0.0, 0.0, rng.uniform(0, most / 10), rng.uniform(0, most)))


def _draw_interval_s(rng: Random) -> float:
    """Return a mean interval, or 0 (never) in two thirds of all runs."""
    return 0.0 if rng.random() < 2 / 3 else 10 ** rng.uniform(0.3, 1.3)


def _draw_settings(rng: Random) -> Settings:
    """Return the engine settings for shared stores, with a few random changes."""
    settings = Settings(
        linger_s=0.005,
        gossip_interval_s=0.02,
        spreads_submissions=True,
        checkpoint_pages=1,
        collect_interval_s=0.5,
        collect_orphans_after_s=rng.choice((0.1, 0.5, 3600.0)),
        blobs_reserved=rng.choice((1, 2, 64)),
    )
    if rng.random() < 0.3:
        settings = replace(settings, gossip=False)
    if rng.random() < 0.3:
        settings = replace(
            settings, submission_bytes_max=200, spill_bytes_max=rng.choice((700, 10_000_000))
        )
    return replace(
        settings,
        gossip_waiting_s=rng.choice((0.0, 1.0)),
        uploads_max=rng.choice((1, 3, 32, 32)),
        upload_interval_s=rng.choice((0.0, 0.0, 0.025)),
        read_ahead_share=0.75,
        hedges_barriers=True,
        has_remote_blobs=rng.random() < 0.7,
        hedges_uploads=rng.random() < 0.7,
    )
