"""The brokers to compare, each with its own data folder and default settings."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest import mock

import clients
import harness.brokers
from harness.brokers import TIDINGS, Peer, tidings_on

from tests.support.servers import brokers, databases, dependencies
from tidings.clock import SystemClock
from tidings.testing.authority import Authority

HOST = "127.0.0.1"

FLUSH_EVERY_RECORD = "log.flush.interval.messages=1"

TRANSACTION_LOG_PARTITIONS = "transaction.state.log.num.partitions=50"
"""Kafka's default. With the tests' single partition, all producers would wait for the same lock."""

SHARE_STATE_ON_ONE_NODE = [
    f"share.coordinator.state.topic.{name}=1" for name in ("replication.factor", "min.isr")
]

ROUND_TRIP_S = 0.005
SLOW_SYNC_MS = 3


def kafka_on(
    folder: Path, *settings: str, more_listeners: Sequence[str] = ()
) -> AbstractContextManager[brokers.Broker]:
    """Start Kafka with additional properties."""
    lines = [TRANSACTION_LOG_PARTITIONS, *SHARE_STATE_ON_ONE_NODE, *settings]
    return brokers.kafka(settings=lines, more_listeners=more_listeners, data_folder=folder)


def _both_kafkas(start: Callable[..., AbstractContextManager[brokers.Broker]]) -> list[Peer]:
    """Return Kafka without and with syncs. `start` takes a folder and additional properties."""
    return [
        Peer("Kafka", start, is_jvm=True),
        Peer("Kafka, flush", lambda folder: start(folder, FLUSH_EVERY_RECORD), is_jvm=True),
    ]


def with_slow_syncs(peer: Peer) -> Peer:
    """Return a peer whose syncs take `SLOW_SYNC_MS`, if it calls them through the C library."""
    source = Path(__file__).with_name("slow_sync.c")

    @contextmanager
    def start(folder: Path) -> Iterator[brokers.Broker]:
        library = str(folder.resolve() / "slow_sync.so")
        options = ["-shared", "-fPIC", f"-DSYNC_NS={SLOW_SYNC_MS * 10**6}", "-o", library]
        dependencies.run([dependencies.find_program("cc"), "-std=gnu2x", *options, str(source)])
        with ExitStack() as stack:
            with mock.patch.dict(os.environ, LD_PRELOAD=library):
                broker = stack.enter_context(peer.start(folder))
            yield broker

    return replace(peer, start=start)


@contextmanager
def tidings_on_postgres(round_trip_s: float, _folder: Path) -> Iterator[brokers.Broker]:
    """Start Tidings with metrics, on a new PostgreSQL."""
    with (
        databases.postgres() as postgres,
        databases.delayed(postgres, round_trip_s)
        if round_trip_s
        else nullcontext(postgres) as relay,
        harness.brokers.tidings("--store", databases.postgres_url(relay.address)) as broker,
    ):
        yield broker


@contextmanager
def tidings_on_s3(_folder: Path) -> Iterator[brokers.Broker]:
    """Start Tidings with metrics, on a new etcd and a new S3 server."""
    with databases.etcd() as etcd, databases.s3() as s3:
        os.environ.update(databases.S3_ENVIRONMENT)
        stores = "--order", f"etcd://{etcd.address}", "--blobs", databases.s3_url(s3.address)
        with harness.brokers.tidings(*stores) as broker:
            yield broker


PEERS = (
    Peer(TIDINGS, tidings_on),
    Peer("Tidings --memory", lambda _: brokers.tidings()),
    *_both_kafkas(kafka_on),
    Peer("kfake", lambda _: brokers.kfake()),
    Peer("kfake -sync", lambda folder: brokers.kfake(str(folder))),
    Peer("Tansu", lambda _: brokers.tansu()),
)
"""Tidings, Kafka with flushing and kfake -sync write each record to disk before acknowledging it.

Tansu keeps everything in memory, because its prebuilt binary lacks SQLite.
"""

OPTIONAL_PEERS = (
    Peer("PostgreSQL", partial(tidings_on_postgres, 0)),
    Peer("PostgreSQL, 5 ms", partial(tidings_on_postgres, ROUND_TRIP_S)),
    Peer("etcd and S3", tidings_on_s3),
)
"""Peers that are measured only if `--peers` names them."""


def with_tls(folder: Path) -> Sequence[Peer]:
    """Return the peers with TLS enabled, and configure clients in this process and its children.

    The certificates are written to the folder.
    """
    authority = Authority(folder, SystemClock())
    keystore = authority.issue("broker", [HOST])
    os.environ[clients.CA_VARIABLE] = str(authority.certificate)

    @contextmanager
    def tidings(data: Path) -> Iterator[brokers.Broker]:
        port = brokers.free_port()
        listener_options = [
            "--listen",
            f"SSL://{HOST}:{port}",
            "--ssl-keystore-location",
            str(keystore),
        ]
        with tidings_on(data, *listener_options) as broker:
            yield brokers.Broker(f"{HOST}:{port}", broker.process, broker.started_s)

    @contextmanager
    def kafka(data: Path, *settings: str) -> Iterator[brokers.Broker]:
        port = brokers.free_port()
        protocols = "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"
        lines = [
            f"listener.security.protocol.map={protocols}",
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={keystore}",
            *settings,
        ]
        with kafka_on(data, *lines, more_listeners=[f"SSL://{HOST}:{port}"]) as broker:
            yield brokers.Broker(f"{HOST}:{port}", broker.process, broker.started_s)

    return (
        Peer(TIDINGS, tidings),
        *_both_kafkas(kafka),
        Peer("kfake", lambda _: brokers.kfake(certificate=keystore)),
        Peer("kfake -sync", lambda data: brokers.kfake(str(data), certificate=keystore)),
    )


def with_acls(_folder: Path) -> Sequence[Peer]:
    """Return the peers with ACL authorization enabled."""

    @contextmanager
    def with_created_acls(
        broker_context: AbstractContextManager[brokers.Broker],
    ) -> Iterator[brokers.Broker]:
        with broker_context as broker:
            clients.create_acls(broker.address)
            yield broker

    # Otherwise no client could create the first ACL.
    tidings_option = "--allow-everyone-if-no-acl-found"
    kafka_settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]
    return (
        Peer(TIDINGS, lambda data: with_created_acls(tidings_on(data, tidings_option))),
        *_both_kafkas(
            lambda data, *settings: with_created_acls(kafka_on(data, *kafka_settings, *settings))
        ),
    )


SECURED = {"tls": with_tls, "acls": with_acls}
