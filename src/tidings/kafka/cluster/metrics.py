"""Metrics of the brokers in a cluster."""

from collections.abc import Collection, Iterator

from tidings.deployment.registrations import Registration
from tidings.inputs.addresses import write_address
from tidings.kafka.cluster.presence import Presence
from tidings.web.prometheus import Family, Sample


def families(
    presence: Presence, linked: Collection[int], distant_bytes: int = 0
) -> Iterator[Family]:
    """Yield the cluster metrics.

    `linked` holds the node ids of the connected brokers, and `distant_bytes` is the size of the
    messages to brokers in other zones.
    """
    own = presence.own.node_id
    brokers = presence.registrations
    yield Family("tidings_broker_id", "gauge", "The broker's node id.", [Sample(own)])
    yield Family(
        "tidings_cluster_brokers",
        "gauge",
        "Live brokers, as seen by this one.",
        [Sample(len(brokers))],
    )
    yield Family(
        "tidings_cluster_broker_info",
        "gauge",
        "Always 1; the labels describe a live broker.",
        [Sample(1, _labels(broker)) for broker in brokers],
    )
    yield Family(
        "tidings_gossip_connected",
        "gauge",
        "Whether there is a connection to another live broker.",
        [
            Sample(broker.node_id in linked, {"broker": str(broker.node_id)})
            for broker in brokers
            if broker.node_id != own
        ],
    )
    yield Family(
        "tidings_cross_zone_sent_bytes_total",
        "counter",
        "Bytes sent to brokers with another rack.",
        [Sample(distant_bytes)],
    )
    yield Family(
        "tidings_beat_age_seconds",
        "gauge",
        "Time since this broker's last heartbeat.",
        [Sample(presence.beat_age_s)],
    )


def _labels(broker: Registration) -> dict[str, str]:
    metrics = "" if broker.metrics_port is None else write_address(broker.host, broker.metrics_port)
    return {
        "broker": str(broker.node_id),
        "address": write_address(broker.host, broker.port),
        "rack": broker.rack or "",
        "metrics": metrics,
    }
