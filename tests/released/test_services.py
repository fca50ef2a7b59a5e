"""A broker's settings and services behave as documented in c6c2f1be and 157d3119."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from tests.support.released.responses import TIMEOUT_S, request

pytestmark = pytest.mark.real

CONFIG = (
    'data = "data"\npartitions = 5\nretention_ms = "1d"\ngroup.size.max = 77\nrest_proxy = true'
)

LONG_AGO = "2020-01-01T00:00:00Z"
POLLS_MAX = 100

METRICS = """
tidings_request_failures_total tidings_throttled_total tidings_store_call_failures_total
tidings_partition_compacted_offset tidings_group_beyond_end_records tidings_produce_errors_total
tidings_connections_refused_total tidings_append_wait_seconds tidings_disk_free_bytes
tidings_disk_size_bytes tidings_transaction_age_seconds process_max_fds
"""


@pytest.mark.extended
def test_broker_keeps_its_settings_services_and_output(tidings):
    """The checks share one test so that parallel workers do not each start a broker."""
    Path("tidings.toml").write_text(CONFIG)
    services = ("", "console-", "schema-registry-", "rest-proxy-", "tables-", "metrics-")
    command = [
        *(sys.executable, "-m", "tidings", "serve", "--config=tidings.toml", "--log-format=json"),
        *("--ready-file=ready.json", "--topic-defaults=max.message.bytes=5000", "--node-id=4"),
        *("--cache-bytes-max=16MiB", "--shutdown-timeout=500ms", "--offsets-topic"),
        *(f"--{service}port=0" for service in services),
    ]
    settings = {"PARTITIONS": "2", "NODE_ID": "9", "RACK": ""}
    variables = os.environ | {f"TIDINGS_SERVE_{name}": value for name, value in settings.items()}
    with (
        Path("log").open("w") as log,
        subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=log) as broker,
    ):
        try:
            ready = json.loads(broker.stdout.readline())
            check_addresses(ready)
            check_rest_proxy(ready["rest_proxy"])
            check_precedence(ready["address"])
            check_registry(ready["schema_registry"])
            page = request(ready["metrics"])["body"]
            assert [name for name in METRICS.split() if f"# TYPE {name} " not in page] == []
            assert "__consumer_offsets" in str(topics_of(ready["address"]))
            tidings("verify data", status=2)
        finally:
            broker.terminate()
    assert broker.returncode == 0
    for line in Path("log").read_text().splitlines():
        assert {"time", "level", "logger", "message"} <= json.loads(line).keys()
    tidings("verify data")


def check_addresses(ready):
    address = ready["address"]
    assert (ready["data"], ready["stores"]) == (str(Path("data").absolute()), None)
    (listener,) = json.loads(Path("ready.json").read_text())["listeners"]
    expected = {"name": "", "address": address, "advertised": address, "protocol": "PLAINTEXT"}
    assert expected.items() <= listener.items()


def check_rest_proxy(url):
    records = [{"partition": 0, "value": 1}, {"partition": 1, "value": "x" * 9000}]
    response = request(f"{url}/topics/news", "POST", {"records": records}, "json")
    offsets = [(row["offset"], row["error_code"]) for row in response["body"]["offsets"]]
    assert offsets == [(0, None), (None, 50002)]
    assert request(f"{url}/status/ready")["status"] == 200
    assert request(f"{url}/topics/news/partitions/7")["body"]["error_code"] == 40402
    assert request(f"{url}/consumers/g", "POST", {"nope": "1"})["status"] in (400, 422)
    instance = request(f"{url}/consumers/g", "POST", {"format": "json"})["body"]["base_uri"]
    partition = {"topic": "news", "partition": 0}
    request(f"{instance}/assignments", "POST", {"partitions": [partition]})
    request(f"{instance}/offsets", "POST", {"partitions": [partition | {"offset": 4}]})
    committed = request(f"{instance}/offsets", "GET", {"partitions": [partition]})
    assert committed["body"]["offsets"][0]["offset"] == 4
    request(f"{instance}/positions", "POST", {"timestamps": [partition | {"timestamp": LONG_AGO}]})
    polls = (request(f"{instance}/records", record_format="json")["body"] for _ in range(POLLS_MAX))
    assert next(filter(None, polls))[0]["offset"] == 0


def topics_of(address):
    return AdminClient({"bootstrap.servers": address}).list_topics(timeout=TIMEOUT_S).topics


def check_precedence(address):
    """An option wins over a variable, and that over the file."""
    admin = AdminClient({"bootstrap.servers": address})
    cluster = admin.list_topics(timeout=TIMEOUT_S)
    assert (list(cluster.brokers), len(cluster.topics["news"].partitions)) == ([4], 2)
    (future,) = admin.describe_configs([ConfigResource("topic", "news")]).values()
    values = [future.result()[name].value for name in ("retention.ms", "max.message.bytes")]
    assert values == ["86400000", "5000"]


def check_registry(url):
    def is_compatible(subject, kind, *schemas):
        old, new = ({"schemaType": kind, "schema": json.dumps(schema)} for schema in schemas)
        request(f"{url}/subjects/{subject}/versions", "POST", old)
        response = request(f"{url}/compatibility/subjects/{subject}/versions/latest", "POST", new)
        return response["body"]["is_compatible"]

    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 9}
    assert not is_compatible("price", "AVRO", decimal | {"scale": 2}, decimal | {"scale": 1})
    objects = [
        {"type": "object", "properties": {name: {"type": "string"} for name in names}}
        for names in ("a", "ab")
    ]
    assert not is_compatible("user", "JSON", *objects)
    request(f"{url}/config/user", "PUT", {"compatibilityPolicy": "LENIENT"})
    assert is_compatible("user", "JSON", *objects)
    request(f"{url}/mode/old", "PUT", {"mode": "IMPORT"})
    imported = {"schema": '"boolean"', "id": 77, "version": 3}
    assert request(f"{url}/subjects/old/versions", "POST", imported)["body"]["id"] == 77
