"""The plan of a simulated run, derived entirely from the design and one seed.

Each run draws its own rate for every fault, so it has many faults of some kinds and none of others.
This matters because a bug that requires two kinds of fault can be masked by a third (swarm testing;
Groce et al., 2012).
"""

from dataclasses import dataclass, field, replace
from random import Random
from typing import Final, NamedTuple

from tidings.challenge.node.designs import MODULES
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import PAGE_SLOTS, PageFormat
from tidings.engine.settings import Settings

CORRECT_DESIGNS: Final = tuple(name for name in MODULES if name != "local-index")

CHANCES: Final = {
    "append-dropped": "a conditional append is lost, without a response",
    "append-unanswered": "a conditional append is applied, and its response is lost",
    "append-late": "a conditional append is applied after its caller gave up",
    "call-dropped": "another call does not reach its store",
    "call-unanswered": "another call is executed, and its response is lost",
    "call-late": "another call is executed after its caller gave up",
    "call-slow": "a store takes up to a second longer",
    "message-lost": "a message between nodes is lost",
    "message-doubled": "a message between nodes arrives twice",
    "message-slow": "a message between nodes arrives after later ones",
    "crash-before-call": "a node dies just before its call would take effect",
    "crash-after-call": "a node dies just after its call took effect",
}
"""Per-message and per-call faults, each with a probability."""

REJECTIONS: Final = {
    "append-rejected": "the order store rejects one append with a definite error",
    "call-rejected": "a store rejects one other call, such as the put of a blob",
}
"""Additional per-call faults, used only in focused runs."""

TROUBLES: Final = {
    "halves": "the nodes split into two groups that cannot communicate",
    "one-way": "one node cannot receive from the others but can send to them, or vice versa",
    "bridge": "two groups can communicate only through one node",
    "alone": "one node is isolated from the others",
    "crash": "one node crashes and restarts with empty memory",
    "crash-all": "all nodes crash and restart with empty memory",
    "pause": "a node is paused, often for longer than every timeout",
    "store-away": "one node cannot reach any store",
    "store-slow": "all store calls take ten times as long",
    "clock-jump": "a node's wall clock jumps, forward or back, by up to an hour",
    "store-full": "a store definitely refuses all writes, as a full disk does",
}
"""Lasting faults. Each has a mean interval between occurrences."""

JOURNAL_TROUBLES: Final = {
    "forgotten": "all other nodes think that a node left, and then that it came back",
    "store-dying": "store calls from one or all nodes hang, and are then rejected",
}
"""Lasting faults that apply only to `journal`, the one design with changing membership and stores
that reject calls.
"""

FAULTS: Final = (*CHANCES, *TROUBLES, *JOURNAL_TROUBLES)

LATENCIES: Final = ("none", "constant", "uniform", "exponential")

HARDSHIPS: Final = (
    "",
    "blobs-away",
    "order-away",
    "short-lives",
    "small-beside-large",
    "small-disk",
    "long-away",
)
"""See `tidings.simulator.faults.hardship`."""

ORPHANS_SOON_S: Final = 2.0
"""If `collect_orphans_after_s` is at most this, orphans are deleted during the run."""

HEALED_LATENCY_S: Final = 0.005
"""The highest mean latency after all faults have ended."""


class FailingCall(NamedTuple):
    """A call that gets no response. Store calls and messages between nodes are numbered."""

    number: int
    """The number of the failing call, counted from 1."""
    takes_effect: bool
    """Whether the call takes effect despite the missing response."""
    is_for_good: bool
    """Whether all later calls fail too, until the faults end."""


@dataclass(kw_only=True)
class Plan:
    """The parameters of one run."""

    design: str
    """The design that the nodes run, or the kind of run for brokers."""
    seed: int
    focus: str = ""
    """The area that the run focuses on, such as compaction; empty for a general run."""
    on_services: bool = True
    """Whether nodes use lin-kv and seq-kv. Otherwise they use in-memory stores (`journal` only)."""
    node_count: int = 3
    client_count: int = 10
    operation_interval_s: float = 0.1
    """The mean pause between a client's operations."""
    call_timeout_s: float = 2.0
    """The timeout of store calls. Runs on lin-kv and seq-kv always use the default."""
    client_timeout_s: float = 5.0
    """How long a client waits for a reply while there are faults."""
    time_limit_s: float = 6.0
    """How long the fault phase lasts."""
    latency: str = "none"
    """One of `LATENCIES`."""
    latency_s: float = 0.0
    """The mean one-way delay of messages that involve no client."""
    chances: dict[str, float] = field(default_factory=dict)
    """The probability of each enabled fault in `CHANCES`."""
    intervals_s: dict[str, float] = field(default_factory=dict)
    """The mean interval of each enabled fault in `TROUBLES`."""
    trouble_s: float = 1.0
    """The mean duration of a lasting fault."""
    pause_s: float = 0.0
    """If set, long tasks take tiny steps, and pause for up to this time between them."""
    blob_linger_ms: int = 0
    """If set, topics have this `blob.linger.ms` for a part of the run."""
    failing_call: FailingCall | None = None
    """Set only by `tidings.simulator.faults.sweep`, never by a seed."""
    # Only for `journal`
    hardship: str = ""
    """One of `HARDSHIPS`, or "thin-garbage". Applies only if nodes trim and pages are short."""
    slow_reads: float = 0.0
    """The probability of a pause between opening a blob and reading it. In-memory stores only."""
    settings: Settings = field(default_factory=Settings)
    inline_bytes_max: int = 4096
    """In-memory stores only. If negative, all record bytes go into blobs."""
    filled_slots: int = 0
    """Slots that are filled before the nodes start, so that pages end during the run."""
    former_level: int = NEWEST_LEVEL
    """The format level at which a simulation of mistakes writes the data that it starts from."""
    trims: bool = False
    """Whether pages have segments, which lets nodes trim. In-memory stores only."""
    page_slots: int = PAGE_SLOTS
    """Slots per page. Small, because page boundaries are where bugs occur."""
    erasure_lag_ms: int = -1
    """If not negative, nodes run erasure passes, and the stores are searched for marked records."""
    steady_producers: int = 0
    """The number of producers from `tidings.simulator.clients.steady_producers`."""

    @property
    def kind(self) -> str:
        """The name of this kind of run for `tidings sim --design`."""
        return self.focus or self.design

    @property
    def collects_at_once(self) -> bool:
        """Whether one round of a node's collector handles all garbage."""
        usual = Settings()
        return self.trims and (
            self.settings.collect_partitions_max == usual.collect_partitions_max
            and self.settings.collect_sections_max == usual.collect_sections_max
            and self.settings.collect_pages_max == usual.collect_pages_max
            and self.settings.collect_blobs_max == usual.collect_blobs_max
        )

    @property
    def collects_orphans_soon(self) -> bool:
        """Whether orphans are deleted before the run ends."""
        return self.collects_at_once and self.settings.collect_orphans_after_s <= ORPHANS_SOON_S

    @property
    def page_format(self) -> PageFormat:
        """The format of the journal's pages."""
        return PageFormat(self.page_slots, 2**31, 2**31, has_segments=self.trims)


def draw_nodes(design: str, seed: int) -> Plan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/plan")
    plan = Plan(
        design=design,
        seed=seed,
        node_count=rng.choice((1, 2, 3, 3, 3, 4, 5)),
        client_count=rng.choice((3, 6, 10, 15)),
        operation_interval_s=rng.choice((0.01, 0.03, 0.1)),
        client_timeout_s=rng.choice((0.3, 1.0, 5.0)),
        time_limit_s=rng.uniform(2, 8),
        latency=rng.choice(LATENCIES),
        latency_s=_draw_latency_s(rng),
        chances={name: rate for name in CHANCES if (rate := _draw_chance(rng, name))},
        intervals_s={name: rate for name in TROUBLES if (rate := _draw_interval_s(rng))},
        trouble_s=rng.choice((0.3, 1.0, 3.0, 6.0)),
    )
    if design == "journal":
        _draw_journal(plan, Random(f"{seed}/settings"))
    return plan


def _draw_latency_s(rng: Random) -> float:
    """Return 0.1 to 50 ms, or up to two seconds in one run of five."""
    return (
        float(10 ** rng.uniform(-1.3, 0.3)) if rng.random() < 0.2 else 10 ** rng.uniform(-4, -1.3)
    )


def _draw_chance(rng: Random, name: str) -> float:
    """Return 0 in a third of all runs, otherwise a low or a high probability."""
    most = {"append": 0.4, "call": 0.01, "message": 0.4, "crash": 0.01}[name.partition("-")[0]]
    return rng.choice((0.0, rng.uniform(0, most / 10), rng.uniform(0, most)))


def _draw_interval_s(rng: Random) -> float:
    """Return a mean interval, or 0 (never) in two thirds of all runs."""
    return 0.0 if rng.random() < 2 / 3 else 10 ** rng.uniform(-0.3, 1)


def _draw_journal(plan: Plan, rng: Random) -> None:
    plan.on_services = rng.random() < 0.4
    if not plan.on_services:
        plan.call_timeout_s = rng.choice((0.1, 0.5, 2.0))
    plan.inline_bytes_max = rng.choice((-1, -1, 2, 4096))
    plan.page_slots = rng.choice((16, 32, 64, PAGE_SLOTS))
    # On lin-kv, every starting node reads each slot with a separate call.
    if rng.random() < (0.2 if plan.on_services else 0.6):
        pages = rng.choice((1, 1, 1, 2))
        plan.filled_slots = pages * plan.page_slots - rng.randint(1, min(30, plan.page_slots))
    plan.trims = not plan.on_services and rng.random() < 0.7
    plan.settings = draw_settings(rng)
    if plan.trims:
        # Checkpoints and trims are frequent, so that a paused writer can miss both.
        plan.page_slots = rng.choice((8, 8, 16, 64, PAGE_SLOTS))
        plan.filled_slots = rng.choice((0, 1, 2)) * plan.page_slots + rng.randint(1, 7)
        # Other nodes wait a limited time for the entry that references a blob. A writer would
        # always miss that deadline if it lingers, or learns of its reservation late (no gossip).
        orphans_after_s_min = 5 * plan.settings.linger_s
        if not plan.settings.gossip:
            orphans_after_s_min = max(orphans_after_s_min, 2 * plan.settings.gap_timeout_s)
        plan.settings = replace(
            plan.settings,
            checkpoint_pages=1,
            retention_interval_s=rng.choice((0.1, 1.0)),
            collect_interval_s=rng.choice((0.1, 0.3, 1.0)),
            collect_orphans_after_s=max(
                rng.choice((0.02, 0.1, 0.5, ORPHANS_SOON_S, 3600.0)), orphans_after_s_min
            ),
            # An abandoned blob may still be stored.
            blob_timeout_s=rng.choice((0.0, 0.0, plan.settings.blob_timeout_s)),
            # Small reservations are collected quickly, so that a writer can be too late.
            blobs_reserved=rng.choice((1, 2, plan.settings.blobs_reserved)),
        )
        plan.intervals_s.setdefault("pause", 2.0)
    _draw_cluster(plan, Random(f"{plan.seed}/cluster"))
    _draw_disks(plan, Random(f"{plan.seed}/disks"))


def _draw_cluster(plan: Plan, rng: Random) -> None:
    """Randomize the cluster options with a separate RNG, so that existing seeds stay stable."""
    plan.intervals_s |= {name: rate for name in JOURNAL_TROUBLES if (rate := _draw_interval_s(rng))}
    plan.settings = replace(
        plan.settings,
        rewrite_live_share=rng.choice((plan.settings.rewrite_live_share, 1.0)),
        rewrite_dead_bytes_min=rng.choice((1, 1, 300, plan.settings.rewrite_dead_bytes_min)),
        # A node with a hundred pages to rewrite must finish before the run is checked.
        rewrite_pages_max=rng.choice((5, plan.settings.rewrite_pages_max)),
        rewrite_copied_bytes_max=rng.choice((1, plan.settings.rewrite_copied_bytes_max)),
        gossip_blob_bytes_max=rng.choice((0, 20, 10_000)),
        fresh_blob_bytes=rng.choice((0, 0, 100, plan.settings.fresh_blob_bytes)),
    )
    compaction = Random(f"{plan.seed}/compaction")
    plan.settings = replace(
        plan.settings,
        compaction_interval_s=compaction.choice((0.1, 0.5, 2.0)),
        compaction_keys_max=compaction.choice((1, 3, plan.settings.compaction_keys_max)),
        extent_batches_max=compaction.choice((1, 2, plan.settings.extent_batches_max)),
        extent_bytes_max=compaction.choice((1, 300, plan.settings.extent_bytes_max)),
        gather_pages_min=compaction.choice((1, 3, plan.settings.gather_pages_min)),
    )
    if rng.random() < 0.3:
        # One operation counts as several hundred bytes.
        plan.settings = replace(
            plan.settings,
            submission_bytes_max=rng.choice((200, 600)),
            spill_bytes_max=rng.choice((700, 10_000_000)),
        )


def _draw_disks(plan: Plan, rng: Random) -> None:
    """Draw slow blob reads and the hardship, also from a separate random stream."""
    plan.slow_reads = rng.choice((0.0, 0.1, 0.5))
    plan.hardship = rng.choice(HARDSHIPS)
    if plan.hardship == "short-lives" and plan.trims:
        # The default intervals are longer than a node's lifetime under this hardship.
        usual = Settings()
        plan.settings = replace(
            plan.settings,
            collect_interval_s=usual.collect_interval_s,
            retention_interval_s=usual.retention_interval_s,
        )


def draw_settings(rng: Random) -> Settings:
    """Return settings with some extreme values, and defaults for the rest."""
    drawn = {
        "linger_s": (0.0, 0.1),
        "lanes": (2, 2, 5),
        "courtesy": (0.0, 2.0),
        "submission_operations_max": (1, 2, 100_000),
        "submission_bytes_max": (1, 100),
        "queued_operations_max": (4, 1_000_000),
        "submission_window_slots": (1, 2, 1024),
        "blob_timeout_s": (0.0, 20.0),
        "blobs_reserved": (1, 2),
        "uploads_max": (2, 32),
        "upload_interval_s": (0.0, 1.0),
        "hedges_uploads": (True,),
        "read_ahead_share": (0.75,),
        "gossip": (False,),
        "gossip_interval_s": (0.0, 2.0),
        "gossip_bytes_max": (1, 10_000_000),
        "forward_timeout_min_s": (0.0, 1.0),
        "ping_interval_s": (0.05, 5.0),
        "anti_entropy_s": (0.1, 2.0),
        "gap_timeout_s": (0.0, 1.0),
        "ahead_slots_max": (1, 2),
        "read_slots_max": (1, 3, 1000),
        "look_ahead_slots": (0, 1, 100),
        "retry_min_s": (0.001, 1.0),
        "entry_cache_bytes": (1, 1000),
        "page_cache_bytes": (1, 1000),
        "blob_cache_bytes": (1, 1000),
        "index_entries_max": (0, 10),
        "fetch_batches_max": (1, 20),
        "concurrent_reads_max": (1, 2),
        "checkpoint_pages": (1, 1, 2),
        "retention_partitions_max": (1, 2),
        "collect_partitions_max": (1, 2),
        "collect_sections_max": (1, 3),
        "collect_pages_max": (1, 2),
        "collect_blobs_max": (1, 2),
    }
    share = rng.choice((0.0, 0.2, 0.6))
    changed = {name: rng.choice(values) for name, values in drawn.items() if rng.random() < share}
    changed["has_remote_blobs"] = "read_ahead_share" in changed
    return Settings(**changed)  # type: ignore[arg-type]  # the values above have the fields' types
