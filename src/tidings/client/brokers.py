"""Derives the state of a cluster's brokers from their metrics."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from tidings.client.metrics_client import MetricsPage, Sample, ask_page, parse, read_page
from tidings.client.overview import quantile
from tidings.client.security import OPEN, ClientSecurity
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.urls import describe_url, without_credentials
from tidings.system.shell import shell_line

CONCURRENT_REQUESTS_MAX = 16
"""The number of brokers that are queried concurrently."""


class BrokerState(NamedTuple):
    """The state of one broker. Values that are missing from its metrics are None."""

    node_id: int
    address: str
    rack: str
    trouble: str | None
    """The reason why the broker is not ready for clients, or None if it is ready."""
    next_slot: int | None = None
    """The next journal slot that the broker will apply."""
    behind_slots: int | None = None
    """The approximate number of slots by which the broker lags behind the most advanced broker."""
    connected: int | None = None
    """The number of other brokers that this broker is connected to."""
    clients: int | None = None
    """The number of client connections."""
    beat_age_s: float | None = None
    """The time since the broker's last heartbeat."""
    append_p99_s: float | None = None
    """The 99th percentile latency of the broker's order store appends since startup."""
    failures: int | None = None
    """The number of failed store calls since startup."""


class ClusterState(NamedTuple):
    """The state of a cluster, as seen by one of its brokers."""

    brokers: Sequence[BrokerState]
    checkpoint_slot: int
    """The first slot that the latest checkpoint does not cover."""
    slots_since_checkpoint: int
    checkpoint_at_s: float | None
    """The latest checkpoint's Unix timestamp, if a broker has written one since startup."""


def cluster_state(url: str, security: ClientSecurity = OPEN) -> ClusterState:
    """Get the broker list from one broker, then query each broker's state.

    Raises:
        InvalidRequest: `url` is not an HTTP URL, or the broker is not part of a cluster.
        Unavailable: There is no response, or it is not from a Tidings broker.
    """
    brokers = [
        sample.labels for sample in read_page(url, security).get("tidings_cluster_broker_info", ())
    ]
    if not brokers:
        top = shell_line(["tidings", "top", *security.options, without_credentials(url)])
        raise InvalidRequest(
            f"the broker at {describe_url(url)} is not part of a cluster; "
            f"`{top}` shows its activity"
        )
    with ThreadPoolExecutor(CONCURRENT_REQUESTS_MAX) as threads:
        scheme = "https" if url.startswith("https:") or security.tls is not None else "http"
        urls = [broker["metrics"] and f"{scheme}://{broker['metrics']}" for broker in brokers]
        responses = list(threads.map(partial(_ask, security), urls))
    pages = [response.page for response in responses if response.page is not None]
    highest_slot = max((_slot(page, "tidings_journal_next_slot") for page in pages), default=0)
    checkpoint = max((_slot(page, "tidings_checkpoint_slot") for page in pages), default=0)
    checkpoint_times = [value for page in pages if (value := _checkpoint_at_s(page)) is not None]
    return ClusterState(
        [
            _state(labels, response, highest_slot)
            for labels, response in zip(brokers, responses, strict=True)
        ],
        checkpoint,
        highest_slot - checkpoint,
        max(checkpoint_times, default=None),
    )


class _Response(NamedTuple):
    page: MetricsPage | None
    """The broker's metrics, or None if they are unavailable."""
    trouble: str | None


def _ask(security: ClientSecurity, metrics: str) -> _Response:
    if not metrics:
        return _Response(None, "unknown: it was started without --metrics-port")
    try:
        page = parse(ask_page(f"{metrics}/metrics", security).text)
        ready = ask_page(f"{metrics}/readyz", security)
    except Unavailable as error:
        return _Response(None, str(error))
    return _Response(page, None if ready.is_ok else ready.text.strip())


def _state(labels: Mapping[str, str], response: _Response, highest_slot: int) -> BrokerState:
    identity = int(labels["broker"]), labels["address"], labels["rack"], response.trouble
    page = response.page
    if page is None:
        return BrokerState(*identity)
    next_slot = _slot(page, "tidings_journal_next_slot")
    return BrokerState(
        *identity,
        next_slot,
        highest_slot - next_slot,
        int(_sum(page.get("tidings_gossip_connected", ()))),
        int(_sum(page.get("tidings_connections", ()))),
        _sum(page.get("tidings_beat_age_seconds", ())),
        _append_p99_s(page),
        int(_sum(page.get("tidings_store_call_failures_total", ()))),
    )


def _append_p99_s(page: MetricsPage) -> float | None:
    buckets = {
        float(sample.labels["le"]): sample.value
        for sample in page.get("tidings_store_call_duration_seconds_bucket", ())
        if (sample.labels["store"], sample.labels["call"]) == ("order", "append")
    }
    return quantile(buckets, 0.99) if buckets else None


def _checkpoint_at_s(page: MetricsPage) -> float | None:
    samples = page.get("tidings_checkpoint_timestamp_seconds", ())
    return samples[0].value if samples else None


def _slot(page: MetricsPage, name: str) -> int:
    return int(_sum(page.get(name, ())))


def _sum(samples: Sequence[Sample]) -> float:
    return sum(sample.value for sample in samples)
