"""Plans for engine nodes that make otherwise rare situations occur with most seeds."""

from dataclasses import replace
from random import Random
from typing import Final

from tidings.engine.settings import Settings
from tidings.simulator.faults.tiny_steps import draw_pause_s
from tidings.simulator.plan import HARDSHIPS, Plan

UPKEEP: Final = "upkeep"
"""Runs in which pages, checkpoints and orphans are rewritten and deleted as early as possible."""

ERASURE: Final = "erasure"
"""Runs in which only erasure passes remove most of the deleted records."""

PUBLISHING: Final = "publishing"
"""Runs in which many appends are rejected, delayed or left without a response."""


def draw_upkeep(seed: int) -> Plan:
    """Return the plan for a seed. Consecutive seeds cycle through the hardships."""
    rng = Random(f"{seed}/{UPKEEP}")
    hardship = HARDSHIPS[seed % len(HARDSHIPS)]
    settings = Settings(
        linger_s=0.01,
        gossip=rng.random() < 0.7,
        checkpoint_pages=rng.choice((1, 1, 8)),
        collect_interval_s=0.1,
        retention_interval_s=0.1,
        collect_orphans_after_s=rng.choice((0.1, 0.5)),
        blobs_reserved=rng.choice((1, 3, 8)),
        blob_timeout_s=rng.choice((0.0, 0.5)),
        rewrite_live_share=1.0,
        rewrite_dead_bytes_min=1,
        blob_cache_bytes=1,
        fresh_blob_bytes=0,
        page_cache_bytes=rng.choice((1, 1_000_000)),
    )
    if hardship == "short-lives":
        # The default intervals are longer than a node's lifetime under this hardship.
        default = Settings()
        settings = replace(
            settings,
            collect_interval_s=default.collect_interval_s,
            retention_interval_s=default.retention_interval_s,
        )
    if hardship == "small-beside-large":
        settings = replace(settings, blob_timeout_s=20.0)
    return Plan(
        design="journal",
        focus=UPKEEP,
        seed=seed,
        on_services=False,
        node_count=rng.choice((2, 3)),
        client_count=1,
        call_timeout_s=0.3,
        time_limit_s=3.0,
        latency="exponential",
        latency_s=rng.choice((0.001, 0.005)),
        chances={
            "append-late": 0.01,
            "call-late": 0.005,
            "call-rejected": rng.choice((0.0, 0.03)),
            "call-slow": rng.choice((0.0, 0.02)),
            "crash-after-call": rng.choice((0.0, 0.001)),
        },
        intervals_s={"pause": 0.5, rng.choice(("alone", "crash", "store-away")): 1.0},
        trouble_s=0.4,
        pause_s=draw_pause_s(seed),
        hardship=hardship,
        slow_reads=rng.choice((0.02, 0.3)),
        settings=settings,
        inline_bytes_max=2 if hardship == "small-beside-large" else rng.choice((-1, 2)),
        trims=True,
        page_slots=8,
    )


def draw_erasure(seed: int) -> Plan:
    """Return the plan for a seed."""
    plan, rng = draw_upkeep(seed), Random(f"{seed}/{ERASURE}")
    settings = replace(
        plan.settings,
        gossip=True,
        collect_interval_s=0.1,
        retention_interval_s=0.1,
        compaction_interval_s=rng.choice((0.1, 1.0)),
        extent_batches_max=rng.choice((3, 1000)),
        gather_pages_min=rng.choice((3, 1000, 1000)),
        rewrite_live_share=0.5,
        rewrite_dead_bytes_min=rng.choice((1, 10**6)),
        rewrite_copied_bytes_max=rng.choice((1, 10**6)),
    )
    return replace(
        plan,
        focus=ERASURE,
        node_count=rng.choice((1, 2, 3)),
        hardship="thin-garbage",
        slow_reads=0.02,
        settings=settings,
        inline_bytes_max=rng.choice((-1, 4096)),
        page_slots=rng.choice((16, 16, 64)),
        erasure_lag_ms=rng.choice((0, 2000)),
    )


def draw_publishing(seed: int) -> Plan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/{PUBLISHING}")
    chances = {
        "append-late": 0.05,
        "append-rejected": 0.2,
        "append-unanswered": 0.2,
        "call-rejected": 0.1,
        "message-doubled": 0.3,
        "message-lost": 0.2,
        "message-slow": 0.3,
    }
    return Plan(
        design="journal",
        focus=PUBLISHING,
        seed=seed,
        on_services=False,
        node_count=3,
        client_count=6,
        operation_interval_s=0.02,
        call_timeout_s=0.1,
        client_timeout_s=8.0,
        time_limit_s=rng.choice((3.0, 3.0, 7.0)),
        latency="exponential",
        latency_s=0.002,
        chances={name: chance for name, chance in chances.items() if rng.random() < 0.7},
        intervals_s={rng.choice(("store-away", "store-dying", "one-way")): 0.5},
        trouble_s=rng.choice((0.3, 4.0)),
        settings=Settings(
            linger_s=0.0,
            retry_min_s=0.001,
            blob_timeout_s=0.0,
            forward_timeout_min_s=rng.choice((0.0, 0.1)),
            submission_window_slots=rng.choice((4, 64)),
        ),
        inline_bytes_max=rng.choice((-1, 4096)),
        page_slots=8,
    )
