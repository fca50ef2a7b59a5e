"""The cost model's predicted store calls, compared with those of a simulated engine."""

import re
from dataclasses import replace

import pytest

from tests import ROOT
from tests.support.cluster.simulated_traffic import counted_calls
from tidings.core.pages import IN_SEGMENTS
from tidings.engine.settings import KIB, MIB
from tidings.kafka.cluster.cost import (
    INLINE_BYTES_MAX_ON_ETCD,
    INLINE_BYTES_MAX_ON_POSTGRES,
    PART_BYTES,
    CallRates,
    Limits,
    Traffic,
    calls,
    etcd_limits,
    postgres_limits,
)
from tidings.stores import s3
from tidings.stores.etcd import order as etcd
from tidings.stores.postgres import order as postgres

SMALL, MEDIUM, LARGE = 1_000, 16_384, 100_000


def heartbeat_writes(limits: Limits) -> float:
    """Return the heartbeat writes per second. The simulated engine sends no heartbeats."""
    return float(limits.brokers)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("limits", "bytes_per_s", "batch_bytes"),
    [
        pytest.param(etcd_limits(1), 5e4, SMALL, id="etcd, small batches"),
        pytest.param(etcd_limits(3), 5e4, SMALL, id="etcd, small batches, three brokers"),
        pytest.param(etcd_limits(3), 1e6, MEDIUM, id="etcd, 1 MB/s"),
        pytest.param(etcd_limits(3), 8e6, MEDIUM, id="etcd, highest inline rate"),
        pytest.param(etcd_limits(3), 1e6, LARGE, id="etcd, 1 MB/s of large batches"),
        pytest.param(etcd_limits(3), 1e8, MEDIUM, id="etcd, 100 MB/s, spilling"),
        pytest.param(etcd_limits(1), 1e7, LARGE, id="etcd, continuous large batches"),
        pytest.param(etcd_limits(3, put_s=0.1), 2e7, LARGE, id="distant S3, large batches"),
        pytest.param(etcd_limits(1, put_s=0.1), 4e7, MEDIUM, id="distant S3, spilling"),
        pytest.param(postgres_limits(1), 1e6, SMALL, id="PostgreSQL, 1 MB/s"),
        pytest.param(postgres_limits(3), 1e6, LARGE, id="PostgreSQL, large batches"),
        pytest.param(postgres_limits(3), 1e8, MEDIUM, id="PostgreSQL, 100 MB/s, spilling"),
    ],
)
def test_predicted_calls_match_the_engine(
    limits: Limits, bytes_per_s: float, batch_bytes: int
) -> None:
    traffic = Traffic(bytes_per_s, batch_bytes)
    # Use several hundred batches to reduce random variation.
    measured = counted_calls(traffic, limits, max(1.0, 600 * batch_bytes / bytes_per_s))
    predicted = calls(traffic, limits)
    writes = measured["order", "append"] + measured.get(("order", "swap_cell"), 0)
    assert writes == pytest.approx(predicted.order_writes - heartbeat_writes(limits), rel=0.15)
    assert measured.get(("blob", "put"), 0.0) == pytest.approx(predicted.objects, rel=0.15, abs=2)
    assert measured["order", "bytes"] == pytest.approx(predicted.order_bytes, rel=0.15, abs=5e5)


@pytest.mark.extended
def test_predicted_page_and_segment_puts_match_the_engine() -> None:
    # The blob store is fast enough that no records spill into blobs.
    limits, traffic = postgres_limits(1, put_s=0.001), Traffic(4e6, MEDIUM)
    measured = counted_calls(traffic, limits, seconds=30.0)
    predicted = calls(traffic, limits)
    assert predicted.objects > 0.5
    assert measured["blob", "put"] == pytest.approx(predicted.objects, rel=0.15)
    # A segment is a multipart upload with two parts, which takes four requests.
    pages = traffic.bytes_per_s / IN_SEGMENTS.inline_bytes_max
    assert predicted.puts - predicted.objects == pytest.approx(3 * pages)


@pytest.mark.parametrize(
    ("limits", "traffic"),
    [
        pytest.param(etcd_limits(3), Traffic(1e6, MEDIUM), id="in entries"),
        pytest.param(etcd_limits(3), Traffic(5e6, LARGE), id="in blobs"),
        pytest.param(etcd_limits(1), Traffic(8e6, MEDIUM), id="spilled"),
    ],
)
def test_tail_reads_need_no_blob_store_requests(limits: Limits, traffic: Traffic) -> None:
    measured = counted_calls(traffic, limits, seconds=4.0, is_read=True)
    assert measured.get(("blob", "get_range"), 0.0) == calls(traffic, limits).gets == 0


def test_blobs_are_sent_to_peers_up_to_the_configured_size() -> None:
    limits = etcd_limits(3)
    assert calls(Traffic(1e6, MEDIUM), limits).sent_blob_bytes == 0
    assert calls(Traffic(1e7, LARGE), limits).sent_blob_bytes == 1e7
    assert calls(Traffic(1e8, LARGE), limits).sent_blob_bytes == 0


def test_longer_linger_needs_fewer_order_store_calls() -> None:
    limits = etcd_limits(3)
    longer = replace(limits, engine=replace(limits.engine, linger_s=0.05))
    traffic = Traffic(1e6)
    assert calls(traffic, longer).order_writes < calls(traffic, limits).order_writes / 2
    measured = counted_calls(traffic, longer, seconds=5.0)
    assert measured["order", "append"] == pytest.approx(
        calls(traffic, longer).order_writes - heartbeat_writes(longer), rel=0.1
    )


def test_tenfold_traffic_barely_increases_store_calls() -> None:
    def calls_at(bytes_per_s: float) -> CallRates:
        return calls(Traffic(bytes_per_s, LARGE), etcd_limits(3))

    assert calls_at(1e8).order_writes < 1.3 * calls_at(1e7).order_writes
    assert calls_at(1e8).objects < 1.3 * calls_at(1e7).objects


def test_decision_on_writes_matches_the_cost_model_limits() -> None:
    page = (ROOT / "docs" / "decisions" / "0003-write-path.md").read_text()
    rows = re.findall(r"^\| (.+?) \| (.+?) \| (.+?) \| .+ \|$", page, re.MULTILINE)
    table = {name: cells for name, *cells in rows}
    for column, limits in enumerate((etcd_limits(3), postgres_limits(3))):
        engine = limits.engine
        assert (
            table["minimum interval between publishes"][column] == f"{engine.linger_s * 1000:g} ms"
        )
        assert (
            table["largest batch that stays in the entry"][column]
            == f"{limits.inline_bytes_max // KIB} KiB"
        )
        assert (
            table["inline bytes in a submission before all go to a blob"][column]
            == f"{engine.submission_bytes_max // KIB} KiB"
        )
        assert (
            table["record bytes in such a blob"][column] == f"{engine.spill_bytes_max // MIB} MiB"
        )


def test_cost_model_limits_match_the_store_constants() -> None:
    assert etcd.INLINE_BYTES_MAX == INLINE_BYTES_MAX_ON_ETCD
    assert postgres.INLINE_BYTES_MAX == INLINE_BYTES_MAX_ON_POSTGRES
    assert s3.PART_BYTES == PART_BYTES
