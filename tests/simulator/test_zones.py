"""Simulated runs in which whole zones die and return."""

from collections import Counter

import pytest

from tidings.engine.write.blob_gossip import BlobGossip
from tidings.simulator.runs import draw_plan, simulate
from tidings.simulator.zone_simulation import ZONES, ZONES_EXPECTED


@pytest.mark.extended
def test_no_record_is_lost_or_duplicated_when_a_zone_dies(monkeypatch):
    counts, handle = Counter(), BlobGossip.handle

    def count_message(gossip, source, message):
        counts[type(message).__name__] += 1
        handle(gossip, source, message)

    monkeypatch.setattr(BlobGossip, "handle", count_message)
    for seed in range(20):  # Some events, such as an abort, occur only in a third of the runs.
        outcome = simulate(draw_plan(ZONES, seed))
        assert outcome.failure is None, f"seed {seed}\n{outcome.failure}"
        counts += outcome.counts
        missing = [event for event in (*ZONES_EXPECTED, "Announce", "Want") if not counts[event]]
        if seed >= 2 and not missing:
            break
    assert missing == []
