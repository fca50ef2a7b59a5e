"""Registers a broker in its cluster, and connects it to the other brokers."""

import asyncio
import logging
import socket
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from tidings.core.levels import NEWEST_LEVEL
from tidings.deployment.location import ClusterLocation
from tidings.deployment.registrations import RELEASE, Registration
from tidings.deployment.shared import FollowedOrderStore, SharedStorage
from tidings.deployment.waiting import wait_for_stores
from tidings.engine.journal import Journal
from tidings.engine.log import Log
from tidings.engine.settings import Settings
from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker
from tidings.kafka.cluster import peer_heartbeats
from tidings.kafka.cluster.blob_probe import BlobProbe
from tidings.kafka.cluster.metrics import families
from tidings.kafka.cluster.node_ids import register
from tidings.kafka.cluster.peers import (
    SECRET_BYTES_MIN,
    Encryption,
    PeerAddress,
    PeerSettings,
    TcpPeers,
)
from tidings.kafka.cluster.presence import Presence
from tidings.kafka.cluster.settings import (
    REVIEW_INTERVAL_S,
    STOPPING_SLACK_S_MAX,
    WRITE_ROUND_TRIPS,
    PresenceSettings,
)
from tidings.kafka.known_brokers import Listener
from tidings.kafka.server.runtime import Runtime
from tidings.kafka.settings import BrokerSettings
from tidings.stores.credential_files import Renewed
from tidings.types import Slot
from tidings.web.prometheus import Family

logger = logging.getLogger(__name__)

_WILDCARD_HOSTS = ("0.0.0.0", "::")  # noqa: S104 -- they are refused
"""Wildcard addresses, to which no client can connect."""

_INCARNATION_BITS = 64


def check_advertised(settings: BrokerSettings) -> None:
    """Check that every listener has an address that clients can connect to.

    Raises:
        InvalidRequest: A listener on a wildcard address has no advertised address.
    """
    for listener in settings.every_listener:
        if listener.advertised_host is None and listener.host in _WILDCARD_HOSTS:
            raise InvalidRequest(
                "Other brokers advertise this broker's address to clients, so it cannot be "
                f"{listener.host}. Add --advertise "
                f"{listener.name + '=' if listener.name else ''}HOST:PORT."
            )


async def join(
    storage: SharedStorage,
    location: ClusterLocation,
    settings: BrokerSettings,
    listeners: Sequence[Listener],
    *,
    runtime: Runtime | None = None,
    presence_settings: PresenceSettings | None = None,
    peer_settings: PeerSettings | None = None,
    on_wait: Callable[[str], None] | None = None,
) -> BrokerMembership:
    """Register a broker that has at least one listener. See `wait_for_stores` for `on_wait`.

    Raises:
        InvalidRequest: Its node id is taken, or an address is invalid.
        AccessDenied: The order store rejects this broker's credentials.
        Corrupt: The registrations in the order store cannot be read.
    """
    check_advertised(settings)
    runtime = runtime or Runtime()
    gossip = listen_for_brokers(runtime, settings.every_listener[0].host, location.gossip_port)
    (host, port, name), *others = listeners
    gossip_port = int(gossip.getsockname()[1])
    gossip_host, gossip_port = location.gossip_advertised or (host, gossip_port)
    rng = runtime.secret_rng
    presence_settings = presence_settings or PresenceSettings()
    own = Registration(
        0,
        f"{rng.getrandbits(_INCARNATION_BITS):016x}",
        host,
        port,
        gossip_host,
        gossip_port,
        location.rack,
        0,
        metrics_port=settings.metrics_port,
        listeners=tuple(others),
        newest_level=settings.hold_format_level or NEWEST_LEVEL,
        listener=name,
        generation=storage.admission.generation_id,
        release=RELEASE,
    )
    own = await wait_for_stores(
        partial(register, storage.order, own, node_id=location.node_id, settings=presence_settings),
        on_wait,
    )
    logger.info("registered as broker %d", own.node_id, extra={"fields": {"node_id": own.node_id}})
    peers = TcpPeers(
        _name(own.node_id),
        cluster=storage.cluster_id,
        secret=_secret(location.secret or storage.identity.secret, location.secret_file),
        rng=rng,
        settings=peer_settings,
        encryption=_encryption(settings),
        incarnation=own.incarnation,
    )
    probe = BlobProbe(storage.blobs, own.node_id, runtime.rng)
    presence = Presence(
        storage.order,
        own,
        settings=presence_settings,
        is_linked=lambda node_id: _name(node_id) in peers.connected(),
        generation_id=lambda: storage.admission.generation_id,
        send=lambda node_id, message: peers.notify(_name(node_id), message),
        blob_witness=lambda: probe.witness,
    )
    await wait_for_stores(presence.discover, on_wait)
    return BrokerMembership(
        storage, replace(settings, node_id=own.node_id), presence, peers, gossip, blob_probe=probe
    )


def listen_for_brokers(runtime: Runtime, host: str, port: int) -> socket.socket:
    """Open the socket for other brokers, or raise `InvalidRequest`."""
    try:
        return runtime.listen(host, port)
    except OSError as error:
        raise InvalidRequest(
            f"Cannot listen for other brokers on {host}:{port}: {error.strerror}. "
            "Choose another port with --gossip-port."
        ) from error


def _secret(first: bytes, file: Path | None) -> Callable[[], bytes]:
    """Return a provider of the cluster secret, which reads its file again unless that is a pipe."""
    if file is None or not file.is_file():
        return lambda: first

    def parse(contents: Mapping[str, bytes]) -> bytes:
        if len(secret := contents["secret"].strip()) < SECRET_BYTES_MIN:
            raise InvalidRequest(f"the secret in {file} has fewer than {SECRET_BYTES_MIN} bytes")
        return secret

    return Renewed({"secret": file}, parse).current


def _encryption(settings: BrokerSettings) -> Callable[[], Encryption] | None:
    """Return a provider of the inter-broker TLS settings, or None if there is no certificate."""
    tls = settings.own_tls
    if tls is None:
        return None
    # This module is imported late, so that a broker without security starts faster.
    from tidings.protocol.security.certificates import Certificates  # noqa: PLC0415

    certificates = Certificates(tls)

    def newest() -> Encryption:
        certificates.renew()
        return Encryption(certificates.context, certificates.own)

    return newest


def _name(node_id: int) -> str:
    """Return a broker's peer name."""
    return f"n{node_id}"


def _node_id(name: str) -> int:
    """Return the node id for a peer name."""
    return int(name[1:])


class BrokerMembership:
    """The membership of a broker in a cluster."""

    def __init__(
        self,
        storage: SharedStorage,
        settings: BrokerSettings,
        presence: Presence,
        peers: TcpPeers,
        gossip: socket.socket,
        *,
        blob_probe: BlobProbe,
    ) -> None:
        """`gossip` is the listening socket for other brokers, closed when `running()` exits."""
        self.settings = settings
        self.engine: Settings = storage.engine
        self.peers = peers
        self.known = presence
        self.blob_probe = blob_probe
        self.store_kinds = storage.kinds
        self._order: FollowedOrderStore = storage.order
        self._admission = storage.admission
        self._gossip = gossip
        storage.admission.observers.append(presence.hurry)
        peers.is_peer = self._is_peer
        presence.observers.append(self._update_peers)
        peers.end_observers.append(lambda name: presence.note_ended(_node_id(name)))
        self._update_peers()

    @property
    def may_upload(self) -> bool:
        """See `ClusterMembership`."""
        return bool(self._admission.generation_id)

    def known_level(self) -> int:
        """See `ClusterMembership`."""
        return self.known.agreed_level.level

    def running(self, log: Log, broker: Broker) -> Sequence[Coroutine[Any, Any, None]]:
        """See `ClusterMembership`."""
        self.known.observers.append(broker.coordinator.refresh_ownership)
        self.known.observers.append(partial(self._update_zone, log))
        self._update_zone(log)
        return (
            self.peers.run(self._gossip, partial(self._receive, log)),
            self._order.follow(partial(hear, log.journal)),
            self._admission.run(),
            self.blob_probe.run(self.known.peer_heartbeats),
            self._serve(log),
            self._recall(broker),
        )

    async def introduce(self) -> None:
        """See `ClusterMembership`."""
        await self.known.introduce()

    def families(self) -> Iterable[Family]:
        """See `ClusterMembership`."""
        linked = [_node_id(name) for name in self.peers.connected()]
        return families(self.known, linked, self.peers.distant_bytes)

    @property
    def drain_slack_s(self) -> float:
        """See `ClusterMembership`."""
        return min(WRITE_ROUND_TRIPS * self.known.round_trip_s, STOPPING_SLACK_S_MAX)

    async def leave(self) -> None:
        """See `ClusterMembership`."""
        await self.known.leave()

    async def _serve(self, log: Log) -> None:
        """Register as serving once this broker has read the journal."""
        await log.wait_until_recovered()
        self.known.follow(log)
        await self.known.serve()

    async def _recall(self, broker: Broker) -> None:
        """Drop pending requests that clients may have resent to another broker."""
        while True:
            await asyncio.sleep(REVIEW_INTERVAL_S)
            if self.known.may_count_as_dead:
                broker.deadlines.recall()

    def _receive(self, log: Log, source: str, message: bytes) -> None:
        if message.startswith(peer_heartbeats.PREFIX):
            self.known.peer_heartbeats.handle(message)
        else:
            log.handle_message(source, message)

    async def _is_peer(self, name: str, incarnation: str) -> bool:
        return name[1:].isdecimal() and await self.known.is_peer(_node_id(name), incarnation)

    def _update_zone(self, log: Log) -> None:
        racks = {_name(broker.node_id): broker.rack for broker in self.known.peers}
        self.peers.distant = {name for name, rack in racks.items() if rack != self.known.own.rack}
        log.set_zone([name for name in racks if name not in self.peers.distant])

    def _update_peers(self) -> None:
        self.peers.tell(_addresses(self.known.peers), _addresses(self.known.dropped.registrations))


def _addresses(brokers: Sequence[Registration]) -> dict[str, PeerAddress]:
    return {
        _name(broker.node_id): PeerAddress(broker.gossip_host, broker.gossip_port)
        for broker in brokers
    }


def hear(journal: Journal, slot: Slot, entry: bytes | None) -> None:
    """Handle a notification that a slot is filled.

    If `entry` is None, gossip may deliver the entry shortly.
    """
    if entry is None:
        journal.note_filled(slot)
    else:
        journal.learn(slot, [entry])
