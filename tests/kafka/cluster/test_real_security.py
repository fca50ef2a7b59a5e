"""Two brokers with SASL and TLS, which share users and encrypt their peer traffic."""

import contextlib
import logging
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
import trustme
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tests.support.cluster.real_cluster import (
    WAIT_TIMEOUT_S,
    output_of,
    quiet,
    wait_until,
    with_retries,
)
from tests.support.servers import databases
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip
from tidings.cli import main
from tidings.client.metrics_client import read_page

pytestmark = [pytest.mark.extended, pytest.mark.real]


class SecureCluster(NamedTuple):
    brokers: list[Server]
    authority: Path
    addresses: list[str]
    """The addresses of the SASL listeners."""
    metrics: list[str]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    folder = tmp_path_factory.mktemp("certificates")
    with start_or_skip(lambda: secure_cluster(folder)) as secured:
        yield secured


@contextlib.contextmanager
def secure_cluster(folder: Path) -> Iterator[SecureCluster]:
    issuer = trustme.CA()
    authority, keystore, users = folder / "authority.pem", folder / "broker.pem", folder / "users"
    issuer.cert_pem.write_to_path(str(authority))
    issuer.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(str(keystore))
    users.write_text("admin:secret\n")
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(databases.postgres())
        ports = [free_port() for _ in range(4)]
        brokers = [
            cluster_member(
                stack,
                [
                    *("--store", databases.postgres_url(store.address)),
                    *("--listen", f"SASL_SSL://127.0.0.1:{port}"),
                    *("--ssl-keystore-location", str(keystore)),
                    *("--users-file", str(users)),
                    *("--metrics-port", str(metrics_port)),
                ],
            )
            for port, metrics_port in (ports[:2], ports[2:])
        ]
        for broker in brokers:
            broker.begin_start()
        for broker in brokers:
            broker.await_ready()
        addresses = [f"127.0.0.1:{port}" for port in ports[::2]]
        yield SecureCluster(
            brokers, authority, addresses, [f"http://127.0.0.1:{port}" for port in ports[1::2]]
        )


def client_config(cluster: SecureCluster, index: int, user: str, password: str) -> dict[str, str]:
    return quiet(
        {
            "bootstrap.servers": cluster.addresses[index],
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(cluster.authority),
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": password,
        }
    )


def test_clients_get_the_addresses_of_secure_listeners(
    cluster: SecureCluster,
) -> None:
    def advertised(index: int) -> list[str]:
        admin = AdminClient(client_config(cluster, index, "admin", "secret"))
        metadata = with_retries(lambda: admin.list_topics(timeout=WAIT_TIMEOUT_S))
        return sorted(f"{broker.host}:{broker.port}" for broker in metadata.brokers.values())

    for index in range(2):
        wait_until(lambda index=index: advertised(index) == sorted(cluster.addresses))


def test_librdkafka_gets_no_leader_epoch_after_its_login(cluster: SecureCluster, caplog) -> None:
    caplog.set_level(logging.DEBUG, "librdkafka")
    config = client_config(cluster, 0, "admin", "secret") | {"debug": "topic", "log_level": 7}
    producer = Producer(config, logger=logging.getLogger("librdkafka"))
    producer.produce("epochs", b"hello")
    assert producer.flush(WAIT_TIMEOUT_S) == 0
    assert set(re.findall(r"Leader \d+ Epoch (-?\d+)", caplog.text)) == {"-1"}


def test_user_added_on_one_broker_can_authenticate_on_the_other(
    cluster: SecureCluster, tmp_path: Path
) -> None:
    password = tmp_path / "password"
    password.write_text("hidden")
    arguments = ["users", "add", "alice", "--password-file", str(password), "--user", "admin"]
    arguments += ["--broker", cluster.addresses[0], "--ca-file", str(cluster.authority)]
    result = CliRunner().invoke(main, arguments, env={"TIDINGS_PASSWORD": "secret"})
    assert result.exit_code == 0, result.output
    producer = Producer(client_config(cluster, 1, "alice", "hidden"))
    producer.produce("news", b"hello")
    assert producer.flush(WAIT_TIMEOUT_S) == 0


def test_brokers_connect_to_each_other_with_tls(cluster: SecureCluster) -> None:
    def connected(url: str) -> float:
        return sum(sample.value for sample in read_page(url).get("tidings_gossip_connected", ()))

    wait_until(lambda: [connected(url) for url in cluster.metrics] == [1, 1])
    assert not any("refused a connection" in output_of(broker) for broker in cluster.brokers)
