"""Estimates the monthly cost of a cluster, and of Kafka with replicated disks for comparison.

Machines and clients are spread over three zones. Consumers set `client.rack`, so only producers
add traffic between zones. That is not part of the bills; see `clients_price`.
"""

from dataclasses import dataclass

from tidings.kafka.cluster.cost import (
    ZONES,
    CallRates,
    Limits,
    Traffic,
    calls,
    erasure_calls,
    erasure_copy_calls,
    merge_calls,
    replay_gets,
)

MONTH_S = 30 * 24 * 3600

REPLICAS = 3
"""The number of replicas of a Kafka partition, each in a different zone."""

DISK_IN_USE = 0.6
"""The target disk utilization; the rest is headroom."""

_ELSEWHERE = 2 / 3
"""The fraction of a machine's inbound traffic that comes from another zone."""

REFERENCE_BYTES = 90
"""The size in an entry of a batch whose records are in a blob."""

ENTRY_BYTES = 1000
"""What each copy of an entry adds: its envelope, the headers of protocols, and their responses.

Both sizes are fitted to the counts of `benchmarks/cluster --scenarios zones`.
"""

_GB = 1e9

Bill = dict[str, float]
"""Dollars per month, by item."""


@dataclass(frozen=True, slots=True)
class Prices:
    """List prices in dollars; `tidings cost` reads them from a file."""

    million_puts: float
    million_gets: float
    object_gb_month: float
    disk_gb_month: float
    zone_gb: float
    """The price per gigabyte of cross-zone traffic; each side pays half."""
    broker_month: float
    """The monthly price of a machine with 4 cores and 16 GiB."""
    order_machine_month: float
    """The monthly price of a machine with 2 cores and 8 GiB: an etcd member, or one of two
    PostgreSQL servers."""


def etcd_bill(traffic: Traffic, limits: Limits, prices: Prices, retention_s: float) -> Bill:
    """Return the monthly cost of a cluster on etcd and S3. Traffic to and from S3 is free."""
    return {
        **_s3_bill(traffic, limits, prices, retention_s),
        "between zones": _zone_price(etcd_crossing(traffic, limits), prices),
        "machines": limits.brokers * prices.broker_month + 3 * prices.order_machine_month,
    }


def etcd_crossing(traffic: Traffic, limits: Limits) -> float:
    """Return the bytes per second that brokers and etcd send to other zones."""
    rates = calls(traffic, limits)
    crossings = _etcd_crossings(limits.brokers, uses_own_member=traffic.linger_s > 0)
    entries = _entry_bytes(traffic, rates) * crossings
    return entries + rates.sent_blob_bytes * (limits.brokers - 1)


def _entry_bytes(traffic: Traffic, rates: CallRates) -> float:
    """Return the size of the entries of one second. Beside records, the rest is negligible."""
    if not traffic.linger_s:
        return rates.order_bytes
    batches = traffic.bytes_per_s / traffic.batch_bytes
    return batches * REFERENCE_BYTES + rates.publishes * ENTRY_BYTES


def _etcd_crossings(brokers: int, *, uses_own_member: bool) -> float:
    """Return how many times each byte of an entry crosses a zone boundary.

    With `uses_own_member`, each broker is connected to etcd's member in its zone.
    """
    gossip = _gossip_crossings(brokers)
    to_member = 0 if uses_own_member else _ELSEWHERE
    to_leader = _ELSEWHERE
    to_followers = 2
    notifications = brokers * to_member
    return gossip + to_member + to_leader + to_followers + notifications


def _gossip_crossings(brokers: int) -> float:
    """Return how many times each gossiped byte crosses a zone boundary.

    The bytes travel to the publisher, and from there to all brokers.
    """
    return (brokers - 1) / brokers + (brokers - 1)


def postgres_bill(traffic: Traffic, limits: Limits, prices: Prices, retention_s: float) -> Bill:
    """Return the monthly cost of a cluster on PostgreSQL with a standby, whose requests are free.

    With `linger_s`, the blobs are in S3.
    """
    rates = calls(traffic, limits)
    to_both = _ELSEWHERE + 1
    crossing = _entry_bytes(traffic, rates) * (to_both + _gossip_crossings(limits.brokers))
    if traffic.linger_s:
        blobs = _s3_bill(traffic, limits, prices, retention_s)
    else:
        # Inline record bytes are stored a second time, in segments.
        crossing += traffic.bytes_per_s * to_both + rates.sent_blob_bytes * (limits.brokers - 1)
        stored_gb = 2 * traffic.bytes_per_s * retention_s / _GB / DISK_IN_USE
        blobs = {"requests": 0.0, "stored records": stored_gb * prices.disk_gb_month}
    return {
        **blobs,
        "between zones": _zone_price(crossing, prices),
        "machines": limits.brokers * prices.broker_month + 2 * prices.order_machine_month,
    }


def kafka_bill(traffic: Traffic, brokers: int, prices: Prices, retention_s: float) -> Bill:
    """Return the monthly cost of an equally sized Kafka cluster with three replicas on disks."""
    stored_gb = REPLICAS * traffic.bytes_per_s * retention_s / _GB / DISK_IN_USE
    return {
        "stored records": stored_gb * prices.disk_gb_month,
        "between zones": _zone_price(kafka_crossing(traffic), prices),
        "machines": brokers * prices.broker_month,
    }


def kafka_crossing(traffic: Traffic) -> float:
    """Return the bytes per second that Kafka's brokers send to other zones."""
    return (REPLICAS - 1) * traffic.bytes_per_s


def producer_crossing(traffic: Traffic, brokers: int = ZONES) -> float:
    """Return the bytes per second that producers send to other zones."""
    zones_without_broker = max(0, ZONES - brokers)
    return traffic.bytes_per_s * (zones_without_broker / ZONES if traffic.linger_s else _ELSEWHERE)


def clients_price(traffic: Traffic, brokers: int, prices: Prices) -> float:
    """Return the monthly price of the traffic between clients and other zones."""
    # Consumers in a zone without a broker read from another.
    consumers = traffic.bytes_per_s * max(0, ZONES - brokers) / ZONES
    return _zone_price(producer_crossing(traffic, brokers) + consumers, prices)


def history_bill(traffic: Traffic, limits: Limits, prices: Prices) -> Bill:
    """Return the monthly prices of merging a lingering topic, and of reading all of it again."""
    return {
        "merging": _requests(*merge_calls(traffic, limits), prices),
        "a replay, unmerged": _requests(0, replay_gets(traffic, limits, is_merged=False), prices),
        "a replay, merged": _requests(0, replay_gets(traffic, limits, is_merged=True), prices),
    }


def erasure_bill(traffic: Traffic, limits: Limits, prices: Prices) -> Bill:
    """Return the monthly price of erasure's copies in S3, if each blob is copied once."""
    return {"erasure copies all": _requests(*erasure_copy_calls(traffic, limits), prices)}


def _zone_price(bytes_per_s: float, prices: Prices) -> float:
    return bytes_per_s * MONTH_S / _GB * prices.zone_gb


def _s3_bill(traffic: Traffic, limits: Limits, prices: Prices, retention_s: float) -> Bill:
    rates = calls(traffic, limits)
    _, erasure_gets = erasure_calls(traffic, limits, retention_s)
    return {
        "requests": _requests(rates.puts, rates.gets + erasure_gets, prices),
        "stored records": traffic.bytes_per_s * retention_s / _GB * prices.object_gb_month,
    }


def _requests(puts: float, gets: float, prices: Prices) -> float:
    """Return the price of requests to S3; deletions are free."""
    millions = MONTH_S / 1e6
    return millions * (puts * prices.million_puts + gets * prices.million_gets)
