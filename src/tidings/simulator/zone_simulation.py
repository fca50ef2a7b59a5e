"""Plans runs of `delivery_simulation` in three zones, of which one at a time dies and returns.

The topic has `blob.linger.ms`, so other zones read its records from the blob store. Clients choose
their brokers at random, which includes every choice that zones could make for them. Its
blobs are merged after half a second.
"""

from dataclasses import replace
from random import Random
from typing import Final

from tidings.simulator.cluster_plan import ClusterPlan
from tidings.simulator.delivery_simulation import BUSY_PARTITIONS, draw_delivery
from tidings.simulator.plan import REJECTIONS

ZONES: Final = "zones"
"""The name of these runs for `tidings sim --design`."""

ZONES_EXPECTED: Final = (
    "batch sent again",
    "blobs merged",
    "consumer judged",
    "transaction aborted",
    "transaction committed",
    "zone-crash",
)
"""The events that a batch must contain."""


def draw_zones(seed: int) -> ClusterPlan:
    """Return the plan for a seed."""
    rng = Random(f"{seed}/{ZONES}")
    plan = draw_delivery(seed, may_be_standalone=False)
    plan.focus = ZONES
    plan.zone_count, plan.node_count = 3, rng.choice((3, 4, 6))
    plan.partition_count = BUSY_PARTITIONS
    # The topic lingers throughout.
    plan.blob_linger_ms, plan.zone_linger_ms = 0, rng.choice((20, 250))
    plan.cache_bytes = 1_000_000
    plan.settings = replace(plan.settings, gossip_blob_bytes_max=rng.choice((300, 1_000_000)))
    plan.intervals_s["zone-crash"] = rng.choice((1.0, 3.0))
    plan.chances |= {name: rng.choice((0.0, 0.02)) for name in REJECTIONS}
    return plan
