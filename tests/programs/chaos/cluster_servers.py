"""A cluster whose brokers and stores each run on their own host."""

import contextlib
import http.client
import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.programs.chaos.broker import BrokerProcess
from tests.programs.chaos.production_postgres import (
    ProductionPostgres,
    production_postgres,
    write_password,
)
from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.dependencies import Missing
from tests.support.servers.hosts import Host, Network
from tests.support.servers.relay import set_round_trip

BROKER_PORT = 9092
METRICS_PORT = 9404

ETCD, POSTGRES = "etcd", "postgres"
STORES = (ETCD, POSTGRES)

ORDER_DELAY = "order-delay"

STATUS_TIMEOUT_S = 2.0
"""The timeout for an etcd member's status request."""


@dataclass(slots=True)
class Member:
    """A broker and its host."""

    name: str
    host: Host
    broker: BrokerProcess
    clock: Path
    """The file from which libfaketime reads the clock skew."""

    @property
    def password_file(self) -> Path:
        """The broker's PGPASSFILE."""
        return self.clock.absolute().with_suffix(".pgpass")


@dataclass(slots=True)
class Cluster:
    """All servers of a run."""

    network: Network
    members: list[Member]
    order: list[Server]
    blobs: Server
    s3_conditions: Path
    """The conditions file of the relay in front of the S3 server, if there is one."""
    production: ProductionPostgres | None = None

    @property
    def order_delay(self) -> Path:
        """The delay file of the relays in front of the order store, if there are any."""
        return self.s3_conditions.with_name(ORDER_DELAY)

    @property
    def address(self) -> str:
        """The comma-separated bootstrap servers."""
        return ",".join(member.broker.address for member in self.members)

    def order_leader(self) -> Server:
        """Return the order store's current leader."""
        for server in self.order:
            if len(self.order) == 1 or _is_leader(server):
                return server
        return self.order[0]


def _is_leader(server: Server) -> bool:
    """Whether an etcd member reports itself as the leader."""
    connection = http.client.HTTPConnection(server.address, timeout=STATUS_TIMEOUT_S)
    try:
        connection.request("POST", "/v3/maintenance/status", "{}")
        status = json.loads(connection.getresponse().read())
    except OSError, http.client.HTTPException, ValueError:
        return False
    finally:
        connection.close()
    return "leader" in status and status["leader"] == status["header"]["member_id"]


@contextlib.contextmanager
def cluster(
    folder: Path,
    network: Network,
    store: str,
    broker_count: int,
    *,
    has_zones: bool = False,
    delays_order: bool = False,
    is_production: bool = False,
    has_pooler: bool = False,
) -> Iterator[Cluster]:
    """Start the stores and create stopped brokers. Stop everything on exit.

    With `is_production`, PostgreSQL is a `production_postgres`, optionally with a pooler.

    Raises:
        Missing: A server cannot be installed.
    """
    conditions = folder / "s3-conditions"
    delay = folder.absolute() / ORDER_DELAY
    production = None
    with ExitStack() as stack:

        def entrance(server: Server) -> Server:
            if not delays_order:
                return server
            set_round_trip(delay, 0.0)
            return stack.enter_context(databases.delayed(server, delay))

        if store == ETCD:
            hosts = [network.add(f"etcd{number}") for number in (1, 2, 3)]
            order = stack.enter_context(databases.etcd_cluster(3, on=hosts))
            blobs = stack.enter_context(databases.s3(on=network.add("s3")))
            relay = stack.enter_context(databases.s3_relay(blobs, conditions))
            options = ["--order", etcd_url([*map(entrance, order)])]
            options += ["--blobs", databases.s3_url(relay.address)]
        elif is_production:
            host = network.add("postgres")
            production = stack.enter_context(production_postgres(host, has_pooler=has_pooler))
            order = [blobs := production.server]
            options = ["--store", production.url]
        else:
            blobs = stack.enter_context(databases.postgres(on=network.add("postgres")))
            order = [blobs]
            options = ["--store", databases.postgres_url(entrance(blobs).address)]
        if has_zones:
            options += ["--client-zones", f"b1={network.here.address}"]
            # A replay must find the log start and fetch it before it moves again.
            options += ["--retention-check-interval-ms", "30000"]
        members = [
            _member(folder, network, name, [*options, "--rack", name] if has_zones else options)
            for name in (f"b{number}" for number in range(1, broker_count + 1))
        ]
        try:
            yield Cluster(network, members, order, blobs, conditions, production)
        finally:
            for member in members:
                member.broker.kill()


def etcd_url(servers: Sequence[Server]) -> str:
    """Return the URL of the etcd cluster."""
    return f"etcd://{','.join(server.address for server in servers)}/chaos"


def _member(folder: Path, network: Network, name: str, options: Sequence[str]) -> Member:
    host = network.add(name)
    address = f"{host.address}:{BROKER_PORT}"
    listener_options = ["--host", host.address, "--port", str(BROKER_PORT), "--no-auto-create"]
    listener_options += ["--metrics-port", str(METRICS_PORT)]
    clock = folder / f"{name}.clock"
    clock.write_text("+0")
    broker = BrokerProcess(
        address,
        [*listener_options, *options],
        folder / f"{name}.log",
        enter=host.enter,
        environment=databases.S3_ENVIRONMENT | clock_skew_environment(clock),
    )
    member = Member(name, host, broker, clock)
    write_password(member.password_file, databases.POSTGRES_PASSWORD)
    broker.environment["PGPASSFILE"] = str(member.password_file)
    return member


def clock_skew_environment(clock: Path) -> dict[str, str]:
    """Return the environment that makes a process read its clock skew from a file.

    Raises:
        Missing: libfaketime is not installed.
    """
    libraries = sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    if not libraries:
        raise Missing("libfaketime is not installed (Debian package: faketime)")
    return {
        "LD_PRELOAD": str(libraries[0]),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        # Deadlines and sessions use the monotonic clock, which never jumps.
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "FAKETIME_CACHE_DURATION": "1",
    }
