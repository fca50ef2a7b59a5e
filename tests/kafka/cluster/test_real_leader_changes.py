"""Clients follow a new leader, although each release treats leader epochs differently."""

import os
import subprocess
from contextlib import ExitStack
from functools import partial

import pytest

from tests.support.clients import backlog_reader, round_trips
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
JAVA = "java"
OWN_SOFTWARE = ("client.software.name=billing", "client.software.version=1.4.0")
sweep = partial(pytest.param, marks=pytest.mark.sweep)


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


def launch(stack, release, program, *arguments):
    """Start a Python program with a release of confluent-kafka, or Java's round trips."""
    with skip_if_missing():
        if release == JAVA:
            classpath = f"{dependencies.java_client()}:{dependencies.kafka_jars()}/*"
            command, variables = dependencies.java("-cp", classpath, "RoundTrips"), {}
        else:
            packages = dependencies.python_packages("3.11", [f"confluent-kafka=={release}"])
            # -S hides the interpreter's own packages.
            command = [dependencies.python("3.11"), "-S", program.__file__]
            variables = {"PYTHONPATH": str(packages)}
    process = subprocess.Popen(
        [*command, *map(str, arguments)],
        env=os.environ | variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def start_clients(stack, release, cluster, *properties):
    """Create the topic, and return a function that makes a round trip through its partitions."""
    wait_until(lambda: all_know_broker_count(cluster.brokers, 2))
    create_topic(cluster, TOPIC)
    arguments = cluster.bootstrap, TOPIC, PARTITIONS, WAIT_TIMEOUT_S, *properties
    process = launch(stack, release, round_trips, *arguments)

    def round_trip(value):
        print(value, file=process.stdin, flush=True)
        return int(process.stdout.readline())

    return round_trip


def kill_a_leader(cluster):
    cluster.broker_at(leaders_of(cluster, TOPIC)[0]).kill()


@pytest.mark.parametrize(
    ("release", "properties"),
    [
        ("2.6.1", OWN_SOFTWARE),
        sweep("2.6.1", ()),
        *[sweep(release, OWN_SOFTWARE) for release in ("2.1.1", "2.3.0", "2.4.0", "2.8.0")],
    ],
)
def test_librdkafka_follows_a_new_leader(stack, store, release, properties):
    cluster = two_brokers(stack, store)
    round_trip = start_clients(stack, release, cluster, *properties)
    assert round_trip("before") == PARTITIONS
    kill_a_leader(cluster)
    assert round_trip("after") == PARTITIONS


@pytest.mark.parametrize(
    ("release", "properties"),
    [("2.5.3", ()), sweep("2.4.0", ()), sweep("2.6.1", OWN_SOFTWARE), sweep("2.3.0", ())],
)
def test_librdkafka_keeps_reading_while_the_order_store_is_down(stack, store, release, properties):
    broker = cluster_member(stack, ["--store", databases.postgres_url(store.address)])
    broker.start()
    reader = launch(stack, release, backlog_reader, broker.address, TOPIC, *properties)
    assert reader.stdout.readline() == "reading\n"
    store.kill()
    assert reader.communicate("\n", WAIT_TIMEOUT_S)[0] == f"{backlog_reader.RECORDS}\n"


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("release", "properties"),
    [
        *[
            (release, ())
            for release in ("2.1.1", "2.2.0", "2.3.0", "2.4.0", "2.5.3", "2.6.1", JAVA)
        ],
        ("2.1.1", OWN_SOFTWARE),
        ("2.2.0", OWN_SOFTWARE),
        ("2.8.0", OWN_SOFTWARE),
    ],
)
def test_running_clients_follow_new_leaders_through_an_upgrade(stack, store, release, properties):
    old = two_brokers(stack, store, old_versions.install(old_versions.last_release()))
    round_trip = start_clients(stack, release, old, *properties)
    assert round_trip("before") == PARTITIONS
    new = two_brokers(stack, store)
    for broker in old.brokers:
        broker.stop()
        assert round_trip(f"without {broker.address}") == PARTITIONS
    wait_until(lambda: all_know_broker_count(new.brokers, 2))
    kill_a_leader(new)
    assert round_trip("after") == PARTITIONS
