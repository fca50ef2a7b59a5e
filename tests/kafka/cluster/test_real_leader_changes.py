"""Older releases of librdkafka follow a new leader, although each treats epochs differently."""

import os
import subprocess
from contextlib import ExitStack

import pytest

from tests.support.clients import round_trips
from tests.support.cluster.real_cluster import (
    PARTITIONS,
    WAIT_TIMEOUT_S,
    RealCluster,
    all_know_broker_count,
    create_topic,
    leaders_of,
    wait_until,
)
from tests.support.servers import databases, dependencies, old_versions
from tests.support.servers.members import cluster_member
from tests.support.servers.skipping import skip_if_missing, start_or_skip

pytestmark = [pytest.mark.extended, pytest.mark.real]

TOPIC = "orders"
LAST_RELEASE_WITH_EPOCHS = "16ab6081"


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def store(stack):
    return stack.enter_context(start_or_skip(databases.postgres))


def two_brokers(stack, store, package=None):
    options = ["--store", databases.postgres_url(store.address)]
    with old_versions.importing_from_path(package):
        brokers = [cluster_member(stack, options) for _ in range(2)]
    for broker in brokers:
        broker.start()
    return RealCluster(store, store, brokers, [])


def start_clients(stack, release, cluster):
    """Create the topic, and return a function that makes a round trip through its partitions."""
    with skip_if_missing():
        packages = dependencies.python_packages("3.11", [f"confluent-kafka=={release}"])
        python = dependencies.python("3.11")
    wait_until(lambda: all_know_broker_count(cluster.brokers, 2))
    create_topic(cluster, TOPIC)
    arguments = [cluster.bootstrap, TOPIC, str(PARTITIONS), str(WAIT_TIMEOUT_S)]
    process = subprocess.Popen(
        # -S hides the interpreter's own packages.
        [python, "-S", round_trips.__file__, *arguments],
        env=os.environ | {"PYTHONPATH": str(packages)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    stack.enter_context(process)
    stack.callback(process.kill)

    def round_trip(value):
        print(value, file=process.stdin, flush=True)
        return int(process.stdout.readline())

    return round_trip


def kill_a_leader(cluster):
    cluster.broker_at(leaders_of(cluster, TOPIC)[0]).kill()


def test_librdkafka_2_6_follows_a_new_leader(stack, store):
    cluster = two_brokers(stack, store)
    round_trip = start_clients(stack, "2.6.1", cluster)
    assert round_trip("before") == PARTITIONS
    kill_a_leader(cluster)
    assert round_trip("after") == PARTITIONS


@pytest.mark.sweep
def test_librdkafka_2_3_follows_a_new_leader_after_an_upgrade(stack, store):
    old = two_brokers(stack, store, old_versions.install(LAST_RELEASE_WITH_EPOCHS))
    round_trip = start_clients(stack, "2.3.0", old)
    assert round_trip("before") == PARTITIONS
    new = two_brokers(stack, store)
    for broker in old.brokers:
        broker.stop()
        assert round_trip(f"without {broker.address}") == PARTITIONS
    wait_until(lambda: all_know_broker_count(new.brokers, 2))
    kill_a_leader(new)
    assert round_trip("after") == PARTITIONS
