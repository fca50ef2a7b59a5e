"""Recognizes a Kafka configuration that was written for one broker of several.

Without shared stores, such brokers would start as separate logs behind one bootstrap server list.
"""

import re
import socket
import threading
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from tidings.kafka_config.properties import Properties, Property

LOOKUP_TIMEOUT_S = 1.0
"""How long to wait for the address of another broker. A container network responds at once."""

_CONTROLLER_LISTS = (
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "initial.controllers",
)

_OFFSETS_REPLICAS = "offsets.topic.replication.factor"
_REPLICA_COUNTS = (_OFFSETS_REPLICAS, "default.replication.factor", "min.insync.replicas")
"""With more than 1 in any of these, a single Kafka broker refuses ordinary clients."""

_OPTIONAL_REPLICA_COUNTS = (
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
)
"""A single broker that sets the offsets topic's count may leave these at Kafka's defaults."""

_NUMBERED_HOST = re.compile(r"([A-Za-z][\w-]*?)(\d{1,4})")

_ADVICE = (
    "Tidings brokers form a cluster only through shared stores. Give all brokers the same --store "
    "(TIDINGS_SERVE_STORE)"
)


class ClusterIndicators(NamedTuple):
    """The properties that suggest other brokers."""

    certain: list[Property]
    """Properties that make no sense for a single broker."""
    zookeeper: Property | None
    node_id: Property | None
    hosts: Sequence[str]
    """This broker's advertised hosts."""

    def check_alone(self) -> str | None:
        """Check that the broker is meant to run alone. Return a warning if that is doubtful.

        Raises:
            UsageError: The broker is meant to be part of a cluster.
        """
        if self.certain:
            sources = ", ".join(sign.source for sign in self.certain)
            these = "these settings" if len(self.certain) > 1 else "this setting"
            raise Property("", sources).error(
                f"the configuration describes a multi-broker cluster, but {_ADVICE}, or remove "
                f"{these} and run a single broker."
            )
        if self.zookeeper is None or self.node_id is None or not self.node_id.value.isdecimal():
            return None
        # Brokers that share a ZooKeeper need no setting that mentions each other.
        if sibling := next(filter(_is_on_network, self._predecessors()), None):
            raise self.zookeeper.error(
                f"{sibling} seems to be another broker of this cluster, but {_ADVICE}, or remove "
                "this setting if the brokers are meant to be separate."
            )
        if self.node_id.value in ("0", "1"):
            return None
        return (
            f"{self.zookeeper.source} has no effect, so broker {self.node_id.value} runs alone. "
            f"{_ADVICE} if there are others"
        )

    def _predecessors(self) -> Iterator[str]:
        """Yield the host names before this broker's in a series, such as kafka1 for kafka2."""
        assert self.zookeeper is not None, "checked by the caller"
        first, *others = self.zookeeper.items()
        own_zookeeper = None if others else _NUMBERED_HOST.fullmatch(first.partition(":")[0])
        for match in filter(None, map(_NUMBERED_HOST.fullmatch, dict.fromkeys(self.hosts))):
            stem, digits = match.groups()
            # kafka2 with zookeeper2, or with a chroot path, is a second cluster.
            is_separate = "/" in first or (own_zookeeper and int(own_zookeeper[2]) == int(digits))
            if int(digits) > 0 and not is_separate:
                yield f"{stem}{int(digits) - 1:0{len(digits)}}"


def cluster_signs(properties: Properties, hosts: Sequence[str]) -> ClusterIndicators:
    """Collect the signs of a cluster, without consuming any property."""
    node_id = properties.get("node.id") or properties.get("broker.id")
    certain = [
        controllers
        for controllers in filter(None, map(properties.get, _CONTROLLER_LISTS))
        if len(controllers.items()) > 1
    ]
    roles = properties.get("process.roles")
    if roles is not None and "controller" not in roles.value.lower():
        certain.append(roles)
    optional_counts = () if properties.get(_OFFSETS_REPLICAS) else _OPTIONAL_REPLICA_COUNTS
    certain += [
        count
        for count in filter(None, map(properties.get, (*_REPLICA_COUNTS, *optional_counts)))
        if count.value.lstrip("0") != "1"
    ]
    return ClusterIndicators(certain, properties.get("zookeeper.connect"), node_id, hosts)


def _is_on_network(host: str) -> bool:
    """Whether a host name resolves within `LOOKUP_TIMEOUT_S`."""
    is_resolved = threading.Event()

    def resolve() -> None:
        with suppress(OSError, UnicodeError):
            socket.getaddrinfo(host, None)
            is_resolved.set()

    # A thread, because a lookup has no timeout of its own.
    lookup = threading.Thread(target=resolve, daemon=True)
    lookup.start()
    lookup.join(LOOKUP_TIMEOUT_S)
    return is_resolved.is_set()
