"""The commands for operators behave as documented in c6c2f1be and 157d3119."""

import json
from pathlib import Path

import pytest

from tests.support.cluster import operator
from tests.support.servers import databases
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import start_or_skip

pytestmark = pytest.mark.real


@pytest.mark.extended
def test_empty_blob_store_is_refused_until_it_is_adopted():
    with start_or_skip(databases.postgres) as postgres:
        order = ["--order", operator.new_database(postgres, "journal")]
        original, empty = (
            [*order, "--blobs", operator.new_database(postgres, name)]
            for name in ("blobs", "empty")
        )
        with operator.serving(original) as broker:
            records = operator.write(broker.address, "small", 1, 100)
            assert operator.tidings("verify", *original)[0] == 0
        assert operator.tidings("serve", "--port", "0", *operator.NO_SERVICES, *empty)[0] != 0
        assert operator.tidings("adopt", *empty)[0] == 0
        with operator.serving(empty) as broker:
            assert operator.read(broker.address) == records


def test_health_reads_the_address_from_a_client_config(tidings, fresh_kafka, monkeypatch):
    monkeypatch.setenv("TIDINGS_BROKER", "")
    Path("client.properties").write_text(f"bootstrap.servers={fresh_kafka.bootstrap_servers}\n")
    result = tidings("health --json --timeout 2m --command-config client.properties")
    expected = {"healthy": True, "address": fresh_kafka.bootstrap_servers, "brokers": 1}
    assert expected.items() <= json.loads(result.stdout).items()
    tidings(f"health --bootstrap-server 127.0.0.1:{free_port()}", status=1)


def test_invalid_setting_is_reported_with_its_source(tidings, monkeypatch):
    monkeypatch.setenv("TIDINGS_SERVE_PARTITIONS", "many")
    assert "TIDINGS_SERVE_PARTITIONS" in tidings("serve --memory --port 0", status=2).stderr


def test_cost_takes_prices(tidings):
    options = "--store postgres --rate 10 --price zone_gb=0 --brokers 3 --retention-hours 168"
    costs = json.loads(tidings(f"cost {options} --json").stdout)["10 MB/s"]
    assert (costs["Tidings: between zones, USD"], costs["Kafka: machines, USD"]) == (0, 420)
