"""The REST proxy's HTTP API, on a real broker."""

import http.client
import io
import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import avro.io
import avro.schema
import pytest
from click.testing import CliRunner

from tests.support.cluster.real_cluster import wait_until
from tidings.cli import main

pytestmark = pytest.mark.real

USER = {
    "type": "record",
    "name": "User",
    "fields": [{"name": "name", "type": "string"}, {"name": "age", "type": ["null", "int"]}],
}


class Reply(NamedTuple):
    status: int
    body: Any


class Proxy(NamedTuple):
    url: str
    login: str = ""
    broker: str = ""

    def request(
        self, method: str, path: str, body: object = None, format_: str = "", **extra_headers: str
    ) -> Reply:
        headers = {
            "Content-Type": f"application/vnd.kafka{format_ and '.'}{format_}.v2+json",
            **extra_headers,
        }
        if self.login:
            headers["Authorization"] = f"Basic {b64encode(self.login.encode()).decode()}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return Reply(response.status, json.loads(response.read() or b"null"))
        except urllib.error.HTTPError as error:
            with error:
                text = error.read()
            return Reply(
                error.code, json.loads(text) if text[:1] in {b"{", b"["} else text.decode()
            )

    def produce(
        self, topic: str, *values: object, format_: str = "json", **fields: object
    ) -> Reply:
        records = [{"value": value} for value in values]
        return self.request("POST", f"/topics/{topic}", {"records": records, **fields}, format_)

    def consumer(self, group: str, name: str, *topics: str, **settings: object) -> str:
        config = {"name": name, "format": "json", "auto.offset.reset": "earliest", **settings}
        status, instance = self.request("POST", f"/consumers/{group}", config)
        assert status == 200, instance
        path = instance["base_uri"].removeprefix(self.url)
        if topics:
            assert self.request("POST", f"{path}/subscription", {"topics": topics}).status == 204
        return path

    def read(self, instance: str) -> list[dict[str, Any]]:
        status, records = self.request("GET", f"{instance}/records?timeout=30000")
        assert status == 200, records
        return records


@contextmanager
def serving(*options: str) -> Iterator[dict[str, Any]]:
    """Run a broker; yield its ready message."""
    command = [
        *(sys.executable, "-m", "tidings", "serve", "--memory", "--no-console"),
        *("--log-format", "json", "--schema-registry-port", "0"),
        *("--rest-proxy", "--rest-proxy-port", "0", *options),
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            for line in process.stdout:
                if "rest_proxy" in (ready := json.loads(line)):
                    yield ready
                    return
            raise AssertionError("the broker did not start")
        finally:
            process.kill()


@pytest.fixture(scope="module")
def proxy() -> Iterator[Proxy]:
    with serving("--port", "0") as ready:
        yield Proxy(ready["rest_proxy"], broker=ready["address"])


def test_json_records_round_trip(proxy: Proxy) -> None:
    records = [
        {"key": "k", "value": {"name": "John"}},
        {"value": None},
        {"value": [1, "ü"], "partition": 0},
    ]
    status, result = proxy.request("POST", "/topics/people", {"records": records}, "json")
    assert status == 200
    assert [item["offset"] for item in result["offsets"]] == [0, 1, 2]
    received = proxy.read(proxy.consumer("readers", "one", "people"))
    assert [(record["key"], record["value"]) for record in received] == [
        ("k", {"name": "John"}),
        (None, None),
        (None, [1, "ü"]),
    ]


def test_binary_records_round_trip_as_base64(proxy: Proxy) -> None:
    assert proxy.produce("bytes", "/wA=", format_="binary").status == 200
    (record,) = proxy.read(proxy.consumer("readers", "two", "bytes", format="binary"))
    assert record["value"] == "/wA="
    assert proxy.produce("bytes", "no base64", format_="binary").body["error_code"] == 42203


def test_avro_is_produced_with_schema_text_or_schema_id(proxy: Proxy) -> None:
    by_text = {"value_schema": json.dumps(USER)}
    _, result = proxy.produce("users", {"name": "a", "age": {"int": 5}}, format_="avro", **by_text)
    by_id = {"value_schema_id": result["value_schema_id"]}
    assert proxy.produce("users", {"name": "b", "age": None}, format_="avro", **by_id).status == 200
    received = proxy.read(proxy.consumer("readers", "three", "users", format="avro"))
    assert [record["value"] for record in received] == [
        {"name": "a", "age": {"int": 5}},
        {"name": "b", "age": None},
    ]
    assert proxy.produce("users", {"age": 5}, format_="avro", **by_id).body["error_code"] == 42203
    assert proxy.produce("users", {"age": 5}, format_="avro").body["error_code"] == 42202
    # The same schema keeps its id when it is registered under another subject.
    _, other_subject = proxy.produce(
        "members", {"name": "c", "age": None}, format_="avro", **by_text
    )
    assert other_subject["value_schema_id"] == result["value_schema_id"]


def test_two_instances_share_the_partitions(proxy: Proxy) -> None:
    create = ["topics", "create", "halved", "--partitions", "2", "--broker", proxy.broker]
    assert CliRunner().invoke(main, create).exit_code == 0
    instances = [proxy.consumer("pair", name, "halved") for name in ("first", "second")]

    def partitions_of(instance: str) -> list[int]:
        proxy.request("GET", f"{instance}/records?timeout=50")
        assignment = proxy.request("GET", f"{instance}/assignments").body
        return [entry["partition"] for entry in assignment["partitions"]]

    wait_until(lambda: sorted(map(partitions_of, instances)) == [[0], [1]])
    for partition in range(2):
        records = {"records": [{"value": partition}]}
        proxy.request("POST", f"/topics/halved/partitions/{partition}", records, "json")
    values = [[record["value"] for record in proxy.read(instance)] for instance in instances]
    assert sorted(values) == [[0], [1]]


def test_new_instance_resumes_from_committed_offset(proxy: Proxy) -> None:
    for number in range(40):
        records = [{"key": f"{number}", "value": number}]
        proxy.request("POST", "/topics/shared/partitions/0", {"records": records}, "json")
    one = proxy.consumer("team", "one", "shared", **{"auto.commit.enable": "false"})
    assert len(proxy.read(one)) == 40
    assert proxy.request("POST", f"{one}/offsets").status == 200
    assert proxy.request("DELETE", one).status == 204
    proxy.produce("shared", "new")
    other = proxy.consumer("team", "other", "shared")
    assert [record["value"] for record in proxy.read(other)] == ["new"]


def test_commit_stores_given_offset_plus_one(proxy: Proxy) -> None:
    proxy.produce("named", *range(5))
    instance = proxy.consumer("naming", "one", "named")
    proxy.read(instance)
    partition = {"topic": "named", "partition": 0}
    proxy.request("POST", f"{instance}/offsets", {"offsets": [{**partition, "offset": 2}]})
    _, commits = proxy.request("GET", f"{instance}/offsets", {"partitions": [partition]})
    assert commits["offsets"] == [{**partition, "offset": 3, "metadata": ""}]


def test_undecodable_record_blocks_consumer_until_seek(proxy: Proxy) -> None:
    proxy.produce("mixed", 1)
    proxy.produce("mixed", "/wA=", format_="binary")
    proxy.produce("mixed", 2)
    instance = proxy.consumer("careful", "one", "mixed")
    assert [record["value"] for record in proxy.read(instance)] == [1]
    for _ in range(2):
        error = proxy.request("GET", f"{instance}/records").body
        assert error["error_code"] == 42203
        assert "offset 1 in partition 0 of mixed" in error["message"]
    partition = {"topic": "mixed", "partition": 0}
    _, committed = proxy.request("GET", f"{instance}/offsets", {"partitions": [partition]})
    assert committed["offsets"][0]["offset"] == 1
    proxy.request("POST", f"{instance}/positions", {"offsets": [{**partition, "offset": 2}]})
    assert [record["value"] for record in proxy.read(instance)] == [2]


def test_instance_seeks_within_assigned_partitions(proxy: Proxy) -> None:
    proxy.produce("assigned", *range(5))
    instance = proxy.consumer("alone", "one")
    partition = {"topic": "assigned", "partition": 0}
    assert (
        proxy.request("POST", f"{instance}/assignments", {"partitions": [partition]}).status == 204
    )
    assert len(proxy.read(instance)) == 5
    proxy.request("POST", f"{instance}/positions", {"offsets": [{**partition, "offset": 3}]})
    assert [record["offset"] for record in proxy.read(instance)] == [3, 4]
    proxy.request("POST", f"{instance}/positions/beginning", {"partitions": [partition]})
    assert len(proxy.read(instance)) == 5
    unassigned = {"offsets": [{"topic": "assigned", "partition": 7, "offset": 3}]}
    assert proxy.request("POST", f"{instance}/positions", unassigned).body["error_code"] == 40903
    misspelled = {"offsets": [{**partition, "offest": 3}]}
    assert proxy.request("POST", f"{instance}/positions", misspelled).status == 422


def committed(proxy: Proxy, instance: str) -> list[tuple[int, str]]:
    offsets = proxy.request("GET", f"{instance}/offsets").body["offsets"]
    return [(item["offset"], item["metadata"]) for item in offsets]


def assign(proxy: Proxy, instance: str, *topics: str) -> None:
    partitions = [{"topic": topic, "partition": 0} for topic in topics]
    reply = proxy.request("POST", f"{instance}/assignments", {"partitions": partitions})
    assert reply.status == 204


@pytest.mark.parametrize("ending", ["assign", "poll", "delete"])
@pytest.mark.parametrize(("is_automatic", "expected"), [("true", [(3, "")]), ("false", [])])
def test_delivered_records_are_committed_only_if_commits_are_automatic(
    proxy: Proxy, ending: str, is_automatic: str, expected: list[tuple[int, str]]
) -> None:
    name = f"automatic-{ending}-{is_automatic}"
    proxy.produce(name, *range(3))
    instance = proxy.consumer(name, "one", **{"auto.commit.enable": is_automatic})
    observer = proxy.consumer(name, "observer")
    for assignee in (instance, observer):
        assign(proxy, assignee, name)
    assert len(proxy.read(instance)) == 3
    assert committed(proxy, observer) == []
    match ending:
        case "assign":
            assign(proxy, instance)
        case "poll":
            assert proxy.request("GET", f"{instance}/records?timeout=0").body == []
        case "delete":
            assert proxy.request("DELETE", instance).status == 204
    assert committed(proxy, observer) == expected


def test_subscribed_instance_cannot_be_assigned_partitions(proxy: Proxy) -> None:
    instance = proxy.consumer("subscribed", "one", "subscribed")
    partitions = [{"topic": "subscribed", "partition": 0}]
    reply = proxy.request("POST", f"{instance}/assignments", {"partitions": partitions})
    assert reply.body["error_code"] == 40903


def test_commit_keeps_last_of_ascending_offsets_and_rejects_ambiguity(proxy: Proxy) -> None:
    proxy.produce("repeats", *range(5))
    instance = proxy.consumer("repeats", "one", **{"auto.commit.enable": "false"})
    assign(proxy, instance, "repeats")

    def offsets(*numbers: int) -> list[dict[str, object]]:
        return [{"topic": "repeats", "partition": 0, "offset": number} for number in numbers]

    for body in {"offsets": offsets(3, 1)}, {"offsets": offsets(1), "partitions": offsets(1)}:
        assert proxy.request("POST", f"{instance}/offsets", body).status == 422
    assert committed(proxy, instance) == []
    assert proxy.request("POST", f"{instance}/offsets", {"offsets": offsets(0, 1, 1)}).status == 200
    assert committed(proxy, instance) == [(2, "")]


def test_commit_applies_only_to_listed_partitions_and_is_atomic(proxy: Proxy) -> None:
    proxy.produce("exact", *range(5))
    instance = proxy.consumer("exact", "one", "exact")
    proxy.read(instance)
    partition = {"topic": "exact", "partition": 0}
    for body in {"offsets": []}, {"partitions": []}:
        assert proxy.request("POST", f"{instance}/offsets", body).status in (200, 204)
    partly_invalid = [{**partition, "offset": 4}, {**partition, "partition": 9, "offset": 4}]
    assert proxy.request("POST", f"{instance}/offsets", {"offsets": partly_invalid}).status == 404
    assert committed(proxy, instance) == []
    redpanda = {"partitions": [{**partition, "offset": 2, "metadata": "note"}]}
    assert proxy.request("POST", f"{instance}/offsets", redpanda).status == 204
    assert committed(proxy, instance) == [(2, "note")]
    proxy.request("DELETE", instance)
    assert [r["value"] for r in proxy.read(proxy.consumer("exact", "two", "exact"))] == [2, 3, 4]


@pytest.mark.parametrize("stays_connected", [False, True], ids=["closed", "held by a proxy"])
def test_abandoned_poll_consumes_nothing(proxy: Proxy, stays_connected: bool) -> None:
    topic = f"jobs-{stays_connected}"
    proxy.produce(topic, "first")
    instance = proxy.consumer(topic, "one", topic)
    proxy.read(instance)
    with closing(http.client.HTTPConnection(proxy.url.removeprefix("http://"))) as abandoned:
        abandoned.request("GET", f"{instance}/records?timeout=60000")
        while not committed(proxy, instance):  # the poll commits before it waits for records
            pass
        if stays_connected:
            assert proxy.request("GET", f"{instance}/records?timeout=0").body == []
        else:
            abandoned.close()
        proxy.produce(topic, "second")
        for _ in range(3):  # gives the abandoned poll a chance to consume the record
            assert committed(proxy, instance) == [(1, "")]
        assert [record["value"] for record in proxy.read(instance)] == ["second"]


@pytest.mark.extended
def test_record_is_decoded_in_the_context_of_its_topic() -> None:
    with serving("--port", "0") as ready:
        proxy, registry = Proxy(ready["rest_proxy"]), Proxy(ready["schema_registry"])
        for subject, schema in ("stock-value", '"long"'), (":.team:flags-value", '"boolean"'):
            path, json_type = f"/subjects/{subject}/versions", {"Content-Type": "application/json"}
            assert registry.request("POST", path, {"schema": schema}, **json_type).body["id"] == 1
        accept = {"Accept": "application/vnd.kafka.avro.v2+json"}
        replies = []
        for topic in "flags", "other":
            proxy.produce(topic, b64encode(b"\0\0\0\0\1\1").decode(), format_="binary")
            path = f"/topics/{topic}/partitions/0/records?offset=0&timeout=30000"
            replies.append(proxy.request("GET", path, **accept).body)
    assert replies[0][0]["value"] is True
    assert replies[1][0]["value"] == -1, "a topic without a subject uses the default context"


def test_avro_uses_standard_json_encoding(proxy: Proxy) -> None:
    types = {
        "data": "bytes",
        "at": {"type": "long", "logicalType": "timestamp-millis"},
        "price": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2},
        "code": ["null", {"type": "fixed", "name": "Code", "size": 2}],
        "tags": {"type": "map", "values": ["null", "string", "bytes"]},
    }
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    schema = json.dumps({"type": "record", "name": "Event", "namespace": "a", "fields": fields})
    value = {
        "data": "test",
        "at": 1_700_000_000_000,
        "price": "\x04\xd2",
        "code": {"a.Code": "\xff\x00"},
        "tags": {"x": {"bytes": "é"}, "y": None},
    }
    assert proxy.produce("events", value, format_="avro", value_schema=schema).status == 200
    assert proxy.read(proxy.consumer("events", "one", "events", format="avro"))[0]["value"] == value
    (raw,) = proxy.request("GET", "/topics/events/partitions/0/records?offset=0").body
    decoder = avro.io.BinaryDecoder(io.BytesIO(b64decode(raw["value"])[5:]))
    stored = avro.io.DatumReader(avro.schema.parse(schema)).read(decoder)
    assert (stored["data"], str(stored["price"])) == (b"test", "12.34")
    assert (stored["code"], stored["tags"]["x"]) == (b"\xff\x00", b"\xe9")
    for invalid in {"price": "12.34"}, {"data": "€"}:
        error = proxy.produce("events", value | invalid, format_="avro", value_schema=schema)
        assert error.body["error_code"] == 42203


def test_large_request_is_split_and_reports_result_per_record(proxy: Proxy) -> None:
    small = ["x" * 1000] * 1500
    status, body = proxy.produce("large", *small, "x" * 2_000_000, "last")
    assert status == 200
    assert [item["offset"] for item in body["offsets"]] == [*range(1500), None, 1500]
    assert body["offsets"][1500]["error_code"] == 50002
    assert proxy.request("GET", "/topics/large/partitions/0/offsets").body["end_offset"] == 1501


@pytest.mark.parametrize("vendor", ["confluent", "redpanda"])
def test_confluent_and_redpanda_request_sequences_work(proxy: Proxy, vendor: str) -> None:
    topic = f"/topics/{vendor}"
    partitions = [{"topic": vendor, "partition": number} for number in (0, 1)]
    offsets = [{**partition, "offset": 0} for partition in partitions]
    accept = "application/vnd.kafka.v2+json, application/vnd.kafka+json, application/json"

    def call(method: str, path: str, body: object = None, format_: str = "", status: int = 200):
        reply = proxy.request(method, path, body, format_, Accept=accept)
        assert reply.status == status, (path, reply.body)
        return reply.body

    create = ["topics", "create", vendor, "--partitions", "2", "--broker", proxy.broker]
    assert CliRunner().invoke(main, create).exit_code == 0
    call("POST", topic, {"records": [{"key": "k", "value": 5.5, "partition": 0}]}, "json")
    call("POST", f"{topic}/partitions/1", {"records": [{"value": "MQ=="}]}, "binary")
    for path in "/", "/status/ready", "/brokers", "/topics", topic, f"{topic}/partitions/1":
        call("GET", path)
    config = {"format": "JSON", "auto.offset.reset": "earliest", "auto.commit.enable": "false"}
    if vendor == "redpanda":
        config |= {"fetch.min.bytes": "1", "consumer.request.timeout.ms": "10000"}
    instance = call("POST", f"/consumers/{vendor}/", config)["base_uri"].removeprefix(proxy.url)
    call("POST", f"{instance}/subscription", {"topics": [vendor]}, status=204)
    records = call("GET", f"{instance}/records?timeout=30000&max_bytes=100000")
    assert sorted(record["value"] for record in records) == [1, 5.5]
    if vendor == "redpanda":
        call("POST", f"{instance}/offsets", {"partitions": offsets}, status=204)
    else:
        call("POST", f"{instance}/offsets", {"offsets": offsets})
    commits = call("GET", f"{instance}/offsets", {"partitions": partitions})["offsets"]
    assert [commit["offset"] for commit in commits] == [int(vendor == "confluent")] * 2
    call("DELETE", f"{instance}/subscription", status=204)
    call("POST", f"{instance}/assignments", {"partitions": partitions}, status=204)
    assert call("GET", f"{instance}/assignments") == {"partitions": partitions}
    call("POST", f"{instance}/positions", {"offsets": offsets}, status=204)
    for end in "beginning", "end":
        call("POST", f"{instance}/positions/{end}", {"partitions": partitions}, status=204)
    call("DELETE", instance, status=204)
    primitive = {"value_schema": '{"name":"int","type": "int"}', "records": [{"value": 12}]}
    assert call("POST", topic, primitive, "avro")["value_schema_id"]


def test_partition_is_read_without_group(proxy: Proxy) -> None:
    proxy.produce("direct", *range(5))

    def values(query: str) -> list[int]:
        path = f"/topics/direct/partitions/0/records?timeout=0&{query}"
        body = proxy.request("GET", path, Accept="application/vnd.kafka.json.v2+json").body
        return [record["value"] for record in body]

    assert values("offset=3") == [3, 4]
    assert values("offset=1&max_bytes=2") == [1, 2]
    assert values("timestamp=0") == [0, 1, 2, 3, 4]
    assert values("offset=5") == values("timestamp=4102444800000") == []


def test_instance_seeks_by_timestamp(proxy: Proxy) -> None:
    proxy.produce("timed", 0, 1)
    instance = proxy.consumer("timed", "one")
    partition = {"topic": "timed", "partition": 0}
    proxy.request("POST", f"{instance}/assignments", {"partitions": [partition]})
    for timestamp, count in ("2100-01-01T00:00:00Z", 0), ("2020-12-28T17:23:00Z", 2), (0, 2):
        seek = {"timestamps": [{**partition, "timestamp": timestamp}]}
        assert proxy.request("POST", f"{instance}/positions", seek).status == 204
        assert len(proxy.request("GET", f"{instance}/records?timeout=0").body) == count


def test_instance_subscribes_to_pattern(proxy: Proxy) -> None:
    proxy.produce("logs.a", 1)
    proxy.produce("more.logs.b", 2)
    instance = proxy.consumer("patterns", "one")
    assert proxy.request("POST", f"{instance}/subscription", {"topic_pattern": "("}).status == 422
    assert (
        proxy.request("POST", f"{instance}/subscription", {"topic_pattern": "logs.*"}).status == 204
    )
    assert [record["topic"] for record in proxy.read(instance)] == ["logs.a"]
    assert proxy.request("GET", f"{instance}/subscription").body == {"topics": ["logs.a"]}


@pytest.mark.parametrize(
    ("headers", "root"),
    [
        ({"X-Forwarded-Proto": "https", "Host": "localhost"}, "https://localhost"),
        ({"Forwarded": 'proto=https;host="a.example:8443", proto=http'}, "https://a.example:8443"),
        (
            {
                "X-Forwarded-Host": "a.example",
                "X-Forwarded-Port": "81",
                "X-Forwarded-Prefix": "/k/",
            },
            "http://a.example:81/k",
        ),
    ],
)
def test_base_uri_honors_forwarded_headers(proxy: Proxy, headers, root) -> None:
    body = proxy.request("POST", "/consumers/proxied/", {}, **headers).body
    assert body["base_uri"] == f"{root}/consumers/proxied/instances/{body['instance_id']}"


@pytest.mark.parametrize(
    ("request_line", "body", "format_", "code"),
    [
        ("GET /topics/gone", None, "", 40401),
        ("GET /topics/gone/partitions/0/offsets", None, "", 40401),
        ("GET /consumers/g/instances/gone/records", None, "", 40403),
        ("POST /topics/news", {"records": [{"value": 1}]}, "xml", 415),
        ("POST /topics/news", {"records": 1}, "json", 422),
        ("POST /topics/news", {"records": []}, "json", 422),
        ("POST /topics/news", {"records": [{"valeu": 1}]}, "json", 422),
        ("POST /topics/news", {"records": [{"value": 1, "partition": 9}]}, "json", 40402),
        ("POST /topics/no spaces", {"records": [{"value": 1}]}, "json", 422),
        ("POST /consumers/g", {"format": "xml"}, "", 42204),
        ("POST /consumers/g", {"enable.auto.commit": "false"}, "", 42204),
        ("POST /topics/news/partitions/0", {"records": [{"partition": 1}]}, "json", 422),
        ("POST /topics/news", {"records": [{"value": 1}], "value_schema": '"int"'}, "json", 422),
        ("POST /topics/news", {"records": [{"value": 1}], "value_schema": "{"}, "avro", 42205),
        ("POST /topics/news", {"records": [{"value": "x" * 2_000_000}]}, "json", 413),
        ("GET /topics/news/partitions/0/records", None, "", 400),
        ("GET /topics/news/partitions/0/records?offset=0&timeout=1s", None, "", 400),
        ("GET /topics/news/partitions/0/records?offset=0&timeout_ms=1", None, "", 400),
        ("GET /elsewhere", None, "", 404),
    ],
    ids=lambda value: str(value)[:50],
)
def test_error_response_has_code_and_message(
    proxy: Proxy, request_line: str, body: object, format_: str, code: int
) -> None:
    method, _, path = request_line.partition(" ")
    status, error = proxy.request(method, path.replace(" ", "%20"), body, format_)
    assert error["error_code"] == code
    assert error["message"]
    assert status == int(str(code)[:3])


@pytest.mark.extended
def test_cross_site_requests_cannot_write(proxy: Proxy) -> None:
    records = {"records": [{"value": 1}]}
    error = proxy.request("POST", "/topics/news", records, "json", Origin="https://example.org")
    assert error.status == 403
    instance = proxy.consumer("pages", "one")
    assert (
        proxy.request("GET", f"{instance}/records", **{"Sec-Fetch-Site": "cross-site"}).status
        == 403
    )


@pytest.mark.extended
def test_acls_and_consumer_instances_are_per_user(tmp_path: Path) -> None:
    (tmp_path / "users").write_text("admin:one\nalice:two\n")
    listener = ["--listen", "inside=SASL_PLAINTEXT://127.0.0.1:0", "--users-file"]
    with serving(*listener, str(tmp_path / "users"), "--super-users", "User:admin") as ready:
        (inside,) = ready["listeners"]
        admin, alice = (Proxy(ready["rest_proxy"], login) for login in ("admin:one", "alice:two"))
        assert Proxy(admin.url).request("GET", "/topics").status == 401
        assert admin.produce("secret", 1).status == 200
        assert admin.produce("open", 1).status == 200
        instance = admin.consumer("staff", "one", "secret")
        options = ["--broker", inside["address"], "--user", "admin", "--principal", "alice"]
        command = [sys.executable, "-m", "tidings", "acls", "add", "--topic", "open"]
        environment = {**os.environ, "TIDINGS_PASSWORD": "one"}
        subprocess.run([*command, *options, "--allow", "read,write"], env=environment, check=True)
        assert alice.request("GET", "/topics").body == ["open"]
        assert alice.produce("open", 1).status == 200
        assert alice.produce("secret", 1).body["error_code"] == 40301
        assert alice.request("GET", f"{instance}/records").body["error_code"] == 40403
        assert (
            alice.request("POST", "/consumers/staff", {"name": "two"}).body["error_code"] == 40301
        )
        direct = "/topics/{}/partitions/0/records?offset=0"
        assert len(alice.request("GET", direct.format("open")).body) == 2
        assert alice.request("GET", direct.format("secret")).body["error_code"] == 40301


@pytest.mark.extended
def test_oversized_record_is_rejected_by_proxy(proxy: Proxy) -> None:
    status, body = proxy.produce("oversized", "before", "x" * 3_000_000, "after")
    assert status == 200
    assert [result["offset"] for result in body["offsets"]] == [0, None, 1]
    assert "the record has about 3000018 bytes" in body["offsets"][1]["error"]


@pytest.mark.extended
def test_request_that_would_expand_in_memory_is_refused_and_stores_nothing(proxy: Proxy) -> None:
    note = {"name": "note", "type": "string", "default": "x" * 100_000}
    with_default = json.dumps({"type": "record", "name": "Note", "fields": [note]})
    refusals = {
        "too many records": proxy.request("POST", "/topics/tiny", {"records": [{}] * 250_001}),
        "serialized records are too large": proxy.produce(
            "defaults", *[{}] * 1000, format_="avro", value_schema=with_default
        ),
        "too many commas": proxy.produce(
            "long", [{}] * 500_001, format_="jsonschema", value_schema="{}"
        ),
    }
    for (text, reply), status in zip(refusals.items(), (413, 413, 422), strict=True):
        assert (reply.status, text in reply.body["message"]) == (status, True), reply
    for topic in ("defaults", "long"):
        assert proxy.request("GET", f"/topics/{topic}/partitions/0/offsets").body["end_offset"] == 0
