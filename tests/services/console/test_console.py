"""The console's HTTP API, on a real broker."""

import asyncio
import json
import re
import signal
import subprocess
import sys
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.support.servers.consoles import CSRF_HEADER, Console, running_console
from tidings.client import topics
from tidings.client.cluster import join
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

NEWS_COUNT = 900
START_MS = 1_700_000_000_000


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker(partitions=3) as running:
        producer = Producer({"bootstrap.servers": running.bootstrap_servers})
        for number in range(NEWS_COUNT):
            producer.produce(
                "news",
                json.dumps({"number": number}).encode(),
                key=b"key %d" % (number % 7),
                partition=number * number % 3,
                timestamp=START_MS + 10 * number,
                headers=[("Trace", b"%d" % (number % 5))],
            )
        producer.flush()
        yield running


@pytest.fixture(scope="module")
def console(kafka: RunningBroker) -> Iterator[Console]:
    with running_console("--broker", kafka.bootstrap_servers) as running:
        yield running


def numbers(records: list[dict]) -> list[int]:
    return [json.loads(record["value"]["text"])["number"] for record in records]


# Search -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("order", ["newest", "oldest"])
def test_search_merges_partitions_by_timestamp_across_pages(console: Console, order: str) -> None:
    seen, end = [], {"rest": ""}
    while seen == [] or end["rest"]:
        page, end = console.lines("news", order=order, count=70, rest=end["rest"])
        assert len(page) == 70 or not end["rest"]
        seen += numbers(page)
    expected = range(NEWS_COUNT)
    assert seen == list(reversed(expected) if order == "newest" else expected)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ({"find": '"Number": 77'}, {77, *range(770, 780)}),
        ({"find": "KEY 6", "where": "key"}, set(range(6, NEWS_COUNT, 7))),
        ({"find": "trace: 4", "where": "headers"}, set(range(4, NEWS_COUNT, 5))),
        ({"find": "key 6", "where": "value"}, set()),
    ],
)
def test_search_is_case_insensitive_and_covers_all_fields(
    console: Console, query: dict, expected: set[int]
) -> None:
    records, end = console.lines("news", count=500, **query)
    assert set(numbers(records)) == expected
    assert end == {"looked_at": NEWS_COUNT, "reached_ms": None, "rest": ""}


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ('key = "key 6"', set(range(6, NEWS_COUNT, 7))),
        ("value.number >= 898", {898, 899}),
        ("key = 'key 9' or value.number = '7'", {7}),
        ("time < '2023-11-14 22:13:20.015'", {0, 1}),
        ("headers.Trace = 4 and value.number < 10", {4, 9}),
    ],
)
def test_filter_accepts_cli_where_conditions(
    console: Console, condition: str, expected: set[int]
) -> None:
    records, end = console.lines("news", count=500, filter=condition)
    assert set(numbers(records)) == expected
    assert end["looked_at"] == NEWS_COUNT


def test_filter_interprets_times_in_browser_time_zone(console: Console) -> None:
    condition = "time = '2023-11-14 23:13:20'"
    for zone in {"time_zone": "Europe/Berlin"}, {"time_zone": "Unknown", "utc_offset": 60}:
        assert numbers(console.lines("news", filter=condition, **zone)[0]) == [0]


@pytest.mark.parametrize("query", [{"order": "old"}, {"where": "keys"}, {"committed": "yes"}])
def test_invalid_search_parameter_is_rejected(console: Console, query) -> None:
    assert "must be one of" in console.lines("news", **query)[1]["error"]


def test_search_starts_at_timestamp_or_offset(console: Console) -> None:
    time_ms = START_MS + 10 * 400
    later, _ = console.lines("news", order="oldest", time=time_ms, count=3)
    assert numbers(later) == [400, 401, 402]
    earlier, _ = console.lines("news", order="newest", time=time_ms, count=3)
    assert numbers(earlier) == [399, 398, 397]
    (record, *_), _ = console.lines("news", order="oldest", partition=1, offset=5)
    assert (record["partition"], record["offset"]) == (1, 5)


def test_live_view_continues_from_its_position(console: Console, kafka: RunningBroker) -> None:
    kafka.create_topic("live")
    kafka.append("live", [b"good old news"])
    position = ""

    def look():
        nonlocal position
        found = console.get("topics/live/live", find="good", position=position)
        position = found["position"]
        return [record["value"]["text"] for record in found["records"]], found["notes"]

    assert look() == ([], [])
    kafka.append("live", [b"bad news", b"good news"])
    assert [look(), look()] == [(["good news"], []), ([], [])]
    kafka.append("live", [b"good and gone"])
    console.send("DELETE", "topics/live/records")
    assert look() == ([], ["Some records were deleted before they could be shown."])
    assert console.request("/api/topics/live/live", {"position": "z"})[0] == 400


def test_search_errors_are_reported_in_final_line(console: Console) -> None:
    _, end = console.lines("nothing")
    assert "UNKNOWN_TOPIC_OR_PARTITION" in end["error"]
    for rest in ("a-b", "7:0-5"):
        _, end = console.lines("news", rest=rest)
        assert "not a valid search position" in end["error"]
    _, end = console.lines("news", time=10**20)
    assert "a number is too large" in end["error"]


# Records ----------------------------------------------------------------------------------------


def test_record_is_produced_from_fields_or_copied_from_offset(
    console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("letters")
    path = "topics/letters/records"
    record = {
        "key": {"text": "k"},
        "value": {"base64": b64encode(b"\x00\xff").decode()},
        "headers": [["h", {"text": "1"}], ["n", {}]],
    }
    console.send("POST", path, record)
    console.resend("letters", "letters", [(0, [[0, 0]])], edited={}, copies=["value", "headers"])
    first, second = kafka.records("letters")
    assert (first.key, first.value, first.headers) == (
        b"k",
        b"\x00\xff",
        (("h", b"1"), ("n", None)),
    )
    assert (second.key, second.value, second.headers) == (None, first.value, first.headers)
    assert console.request(f"/api/{path}/0/0", {"download": "value"}) == (200, b"\x00\xff")
    assert console.request(f"/api/{path}/0/7")[0] == 404


# Topics -----------------------------------------------------------------------------------------


def test_topic_is_created_altered_purged_and_deleted(
    console: Console, kafka: RunningBroker
) -> None:
    console.send("POST", "topics", {"name": "made", "partitions": 2})
    console.send("PATCH", "topics/made", {"partitions": 4, "configs": {"retention.ms": "77000"}})
    kafka.append("made", [b"x"])
    topic = console.get("topics/made")
    assert (len(topic["partitions"]), topic["records"]) == (4, 1)
    (override,) = [config for config in topic["configs"] if config["is_set"]]
    assert (override["name"], override["value"]) == ("retention.ms", "77000")
    console.send("PATCH", "topics/made", {"configs": {"retention.ms": None}})
    console.send("DELETE", "topics/made/records")
    topic = console.get("topics/made")
    assert topic["records"] == 0
    assert not any(config["is_set"] for config in topic["configs"])
    console.send("DELETE", "topics/made")
    assert console.request("/api/topics/made")[0] == 404


def test_purge_of_a_compacted_topic_names_the_cause(console: Console, kafka: RunningBroker) -> None:
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    kafka.append("prices", [NewRecord(b"1", b"tea")])
    with pytest.raises(AssertionError, match=r"is compacted, and its cleanup\.policy lacks delete"):
        console.send("DELETE", "topics/prices/records")


def test_stale_topic_id_does_not_affect_recreated_topic(
    console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("again")
    old_id = console.get("topics/again")["id"]
    console.send("DELETE", "topics/again", id=old_id)
    kafka.create_topic("again")
    kafka.append("again", [b"new"])
    for method, path, body, status in [
        ("DELETE", "again", None, 409),
        ("DELETE", "again/records", None, 409),
        ("PATCH", "again", {"partitions": 2}, 409),
    ]:
        response = console.request(f"/api/topics/{path}", {"id": old_id}, method=method, body=body)
        assert (response[0], b"deleted" in response[1]) == (status, True)
    topic = console.get("topics/again")
    assert (topic["records"], len(topic["partitions"])) == (1, 1)
    console.send("DELETE", "topics/again", id=topic["id"])
    assert console.request("/api/topics/again")[0] == 404


def test_records_before_timestamp_are_deleted(console: Console, kafka: RunningBroker) -> None:
    kafka.create_topic("aging", 2)
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for partition, time_ms in (0, 1000), (0, 3000), (0, 2000), (1, 1000), (1, 1500):
        producer.produce("aging", b"%d" % time_ms, partition=partition, timestamp=time_ms)
        producer.flush()
    console.send("DELETE", "topics/aging/records", {"before": 2000})
    assert [record.value for record in kafka.records("aging")] == [b"3000", b"2000"]


def test_topic_list_supports_multi_word_search_and_sorting(
    console: Console, kafka: RunningBroker
) -> None:
    kafka.create_topic("shop.orders.eu")
    assert console.get("topics", find="EU order")["topics"][0]["name"] == "shop.orders.eu"
    assert console.get("topics", find="eu news")["count"] == 0
    listing = console.get("topics", sort="records", find="EW")
    assert [topic["name"] for topic in listing["topics"]] == ["news"]
    assert listing["topics"][0]["records"] == NEWS_COUNT
    by_size = console.get("topics", sort="size_bytes")["topics"]
    assert by_size[0]["name"] == "news"


def test_topic_summaries_can_be_used_on_another_connection(kafka: RunningBroker) -> None:
    host, port = kafka.bootstrap_servers.split(":")

    async def main() -> dict[topics.PartitionKey, int]:
        async with join((host, int(port))) as one, join((host, int(port))) as other:
            summaries = await topics.summaries(one, ["news"])
            return await topics.offsets_of(other, summaries.values())

    assert sum(asyncio.run(main()).values()) == NEWS_COUNT


def test_rejected_topic_creation_returns_reason(console: Console) -> None:
    status, body = console.request("/api/topics", method="POST", body={"name": "news"})
    assert status == 409
    assert "TOPIC_ALREADY_EXISTS" in json.loads(body)["error"]
    status, body = console.request("/api/topics", method="POST", body={"name": "x", "size": 1})
    assert status == 400
    assert "size" in json.loads(body)["error"]


# Groups -----------------------------------------------------------------------------------------


def test_group_offsets_are_previewed_reset_and_deleted(
    console: Console, kafka: RunningBroker
) -> None:
    group = "readers / of news?"
    reset = {"to": "offset", "value": 10, "topic": "news"}
    _, body = console.request("/api/group", {"id": group}, method="POST", body=reset)
    assert [line.split()[-1] for line in json.loads(body)["question"]["lines"]] == ["10", "10", "0"]
    assert kafka.committed(group, "news") == {}
    console.send("POST", "group", reset, id=group)
    assert kafka.committed(group, "news") == {0: 10, 1: 10, 2: 0}  # partition 2 is empty
    console.send("POST", "group", {"to": "by", "value": -4}, id=group)
    details = console.get("group", id=group)
    assert details["lag"] == NEWS_COUNT - sum(
        partition["committed"] for partition in details["offsets"]
    )
    assert details["history"][-1][1] == details["lag"]
    (summary,) = console.get("groups", find="OF NEWS", sort="lag")["groups"]
    assert (summary["group"], summary["lag"], summary["topics"]) == (
        group,
        details["lag"],
        ["news"],
    )
    assert console.get("topics/news/groups")["groups"][0]["lag"] == details["lag"]
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": group})
    consumer.subscribe(["news"])
    assert consumer.poll(60) is not None
    status, body = console.request("/api/group", {"id": group}, method="POST", body=reset)
    assert (status, "Stop all its consumers" in json.loads(body)["error"]) == (409, True)
    consumer.close()
    console.send("DELETE", "group", {"topic": "news"}, id=group)
    assert kafka.committed(group, "news") == {}
    console.send("POST", "group", reset, id=group)
    console.send("DELETE", "group", id=group)
    assert console.get("groups", find="of news")["groups"] == []


# Other pages ------------------------------------------------------------------------------------


def test_open_transaction_is_listed_and_aborted(console: Console, kafka: RunningBroker) -> None:
    producer = Producer(
        {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "payments"}
    )
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("paid", b"x")
    producer.flush()
    (transaction,) = console.get("transactions")["transactions"]
    assert (transaction["transactional_id"], transaction["partitions"][0][0]) == (
        "payments",
        "paid",
    )
    assert transaction["started_ms"] > START_MS
    console.send("DELETE", "transactions", id="payments")
    assert console.get("transactions")["transactions"] == []


def test_record_count_excludes_transaction_markers(console: Console, kafka: RunningBroker) -> None:
    producer = Producer(
        {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "counted"}
    )
    producer.init_transactions()
    console.send("POST", "topics", {"name": "counted"})
    for number in (1, 2):
        producer.begin_transaction()
        for _ in range(number):
            producer.produce("counted", b"x")
        producer.commit_transaction()
        topic = console.get("topics/counted")
        assert topic["records"] == sum(range(number + 1))
        assert sum(partition["records"] for partition in topic["partitions"]) == topic["records"]
    (summary,) = console.get("topics", find="counted")["topics"]
    assert summary["records"] == 3
    assert sum(partition["end"] for partition in topic["partitions"]) > 3


def test_broker_list_has_addresses_and_total_size(console: Console, kafka: RunningBroker) -> None:
    cluster = console.get("brokers")
    assert [node["address"] for node in cluster["brokers"]] == [kafka.bootstrap_servers]
    assert cluster["size_bytes"] > 10 * NEWS_COUNT


@pytest.mark.parametrize(
    ("headers", "reason"),
    [
        ({"Origin": "http://elsewhere.example"}, "other sites"),
        ({"X-Tidings-Console": "1", "Sec-Fetch-Site": "cross-site"}, "other sites"),
        ({"X-Tidings-Console": "1", "Host": "elsewhere.example"}, "--console-name"),
    ],
)
def test_cross_site_write_is_rejected(
    console: Console, headers: dict[str, str], reason: str
) -> None:
    status, body = console.request("/api/topics/news", method="DELETE", headers=headers)
    assert status == 403
    assert reason in json.loads(body)["error"]
    assert console.get("topics", find="news")["count"] == 1


def test_static_files_are_immutable_only_at_current_version(console: Console) -> None:
    with urllib.request.urlopen(f"{console.url}/topics") as page:
        assert page.headers["Cache-Control"] == "no-cache"
        (path,) = re.findall(r'src="\.(/page/\w+/main.js)"', page.read().decode())
    for version, is_cached in [(path.split("/")[2], True), ("another", False)]:
        with urllib.request.urlopen(f"{console.url}/page/{version}/main.js") as file:
            assert ("immutable" in file.headers["Cache-Control"]) == is_cached
            assert file.headers["Content-Type"].startswith("text/javascript")


def test_static_files_ignore_ranges(console: Console) -> None:
    assert console.request("/page/any/main.js", headers={"Range": "bytes=0-1"})[0] == 200


def test_unknown_host_header_is_rejected(kafka: RunningBroker) -> None:
    options = ["--broker", kafka.bootstrap_servers, "--name", "a.example, B.example"]
    with running_console(*options) as console:
        for host, status in [("b.example:80", 200), ("localhost", 200), ("c.example", 403)]:
            assert console.request("/api/topics", headers={"Host": host})[0] == status


@pytest.mark.extended
def test_embedded_console_works_with_unreachable_advertised_address() -> None:
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--port", "0"]
    # The console must not depend on the advertised address, which does not resolve.
    command += ["--advertise", "broker.example:1"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            output = process.stdout.readline() + process.stdout.readline()
            match = re.search(r"\nThe console is at (http://127.0.0.1:\d+)\n", output)
            assert match, output
            console = Console(match[1])
            console.send("POST", "topics", {"name": "news"})
            console.send("POST", "topics/news/records", {"value": {"text": "hello"}})
            (record,), _ = console.lines("news")
            assert record["value"]["text"] == "hello"
            assert console.request("/api/group", {"id": "nobody"})[0] == 404
            process.send_signal(signal.SIGTERM)
            assert process.wait(30) == 0
        finally:
            process.kill()


def test_schema_of_a_context_is_chosen_by_topic(console: Console, kafka: RunningBroker) -> None:
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        for context, schema in ("a", '"long"'), ("b", '"boolean"'):
            registry.register_schema(f":.{context}:{context}s-value", Schema(schema, "AVRO"))
    shown = {}
    for topic in "as", "bs", "cs":
        kafka.create_topic(topic)
        kafka.append(topic, [b"\0\0\0\0\1\2"])
        (record,), _ = console.lines(topic, find="")
        shown[topic] = record["value"]
    assert (shown["as"]["text"], shown["bs"]["text"]) == ("1", "true")
    assert shown["cs"]["kind"] == "hex"
    assert "the schema id 1 is ambiguous" in shown["cs"]["schema"]


def test_avro_values_are_decoded_searched_and_produced(
    console: Console, kafka: RunningBroker
) -> None:
    schema = '{"type": "record", "name": "Order", "fields": [{"name": "fruit", "type": "string"}]}'
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        serialize = AvroSerializer(registry, schema)
        context = SerializationContext("fruits", MessageField.VALUE)
        values = [serialize({"fruit": fruit}, context) for fruit in ("quince", "medlar")]
    kafka.create_topic("fruits")
    kafka.append("fruits", [*values, b"\0\0\0\0\7fruit of another kind"])
    records, _ = console.lines("fruits", find='{"fruit":"M')
    assert [record["value"]["text"] for record in records] == ['{"fruit":"medlar"}']
    assert records[0]["value"]["schema"] == "Avro, fruits-value version 1"
    other, _, quince = console.lines("fruits", find="")[0]
    assert other["value"]["kind"] == "hex"
    # An unchanged value is copied without re-encoding.
    step = (0, [[quince["offset"], quince["offset"]]])
    console.resend("fruits", "fruits", [step], edited={}, copies=["key", "value"])
    assert kafka.records("fruits")[-1].value == values[0]
    # An edited value is encoded with the schema.
    schemas = console.get("topics/fruits/schemas")
    assert (schemas["key"], schemas["value"]["version"]) == (None, 1)
    assert json.loads(schemas["value"]["example"]) == {"fruit": ""}
    changed = {"text": '{"fruit": "medlar"}', "subject": "fruits-value", "version": 1}
    console.send("POST", "topics/fruits/records", {"value": changed})
    assert kafka.records("fruits")[-1].value == values[1]
    invalid = {"value": {**changed, "text": '{"fruit": 5}'}}
    status, body = console.request("/api/topics/fruits/records", method="POST", body=invalid)
    assert (status, "field fruit" in json.loads(body)["error"]) == (400, True)


def test_search_decodes_values_with_schema_id_in_header(
    console: Console, kafka: RunningBroker
) -> None:
    schema = '{"type": "record", "name": "Berry", "fields": [{"name": "berry", "type": "string"}]}'
    context = SerializationContext("berries", MessageField.VALUE, [])
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        config = {"schema.id.serializer": header_schema_id_serializer}
        value = AvroSerializer(registry, schema, conf=config)({"berry": "sloe"}, context)
    kafka.create_topic("berries")
    kafka.append("berries", [NewRecord(value, headers=context.headers)])
    # The field name occurs only in the schema, so a match requires decoding.
    records, _ = console.lines("berries", find='"berry": "sloe"')
    assert [record["value"]["text"] for record in records] == ['{"berry":"sloe"}']


def test_download_returns_all_matches_as_json_lines(console: Console) -> None:
    path = "/api/topics/news/records.jsonl"
    status, body = console.request(path, {"find": '"number": 1'})
    lines = [json.loads(line) for line in body.splitlines()]
    assert status == 200
    assert sorted(json.loads(line["value"])["number"] for line in lines) == [
        1, *range(10, 20), *range(100, 200)
    ]  # fmt: skip
    first = lines[0]
    assert " ".join(first) == "partition offset timestamp key value headers partition_count"
    assert (first["key"], first["headers"]) == ("key 1", [["Trace", "1"]])
    partition_lines = console.request(path, {"partition": 1, "order": "oldest", "offset": 5})[
        1
    ].splitlines()
    assert [json.loads(line)["offset"] for line in partition_lines] == list(
        range(5, len(partition_lines) + 5)
    )
    assert console.request("/api/topics/nothing/records.jsonl")[0] == 404


# Schemas ----------------------------------------------------------------------------------------


@pytest.mark.extended
def test_schema_changes_require_schema_registry_option(
    console: Console, kafka: RunningBroker
) -> None:
    path, schema = "registry/subjects/a: b?/versions", {"schema": '"int"'}
    status, body = console.request(f"/api/{path}", method="POST", body=schema)
    assert (status, "--schema-registry" in json.loads(body)["message"]) == (403, True)
    options = ["--broker", kafka.bootstrap_servers, "--schema-registry", kafka.schema_registry_url]
    with running_console(*options) as writable_console:
        schema_id = writable_console.send("POST", path, schema)["id"]
        status, body = writable_console.request(f"/api/{path}/7")
        assert (status, json.loads(body)["error_code"]) == (404, 40402)
    latest = console.get(f"{path}/latest")
    assert (latest["schema"], latest["id"]) == ('"int"', schema_id)


# Users ------------------------------------------------------------------------------------------


def auth_headers(credentials: str) -> dict[str, str]:
    return {"Authorization": f"Basic {b64encode(credentials.encode()).decode()}", **CSRF_HEADER}


@pytest.mark.extended
def test_console_authenticates_users_and_enforces_acls(tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("admin:admin-secret\nalice:alice-secret\n")
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--users-file", str(users)]
    command += ["--listen", "inside=SASL_PLAINTEXT://127.0.0.1:0", "--super-users", "User:admin"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            output = process.stdout.readline() + process.stdout.readline()
            match = re.search(r"\nThe console is at (http://127.0.0.1:\d+)\n", output)
            assert match, output
            console = Console(match[1])
            new = {"name": "news"}
            for user, status in [("admin:wrong", 401), ("alice:alice-secret", 403)]:
                response = console.request(
                    "/api/topics", method="POST", body=new, headers=auth_headers(user)
                )
                assert response[0] == status, response
            assert "AUTHORIZATION_FAILED" in response[1].decode()
            admin = auth_headers("admin:admin-secret")
            assert console.request("/api/topics", method="POST", body=new, headers=admin)[0] == 201
            assert b'"news"' in console.request("/api/topics", headers=admin)[1]
            assert (
                b'"news"'
                not in console.request("/api/topics", headers=auth_headers("alice:alice-secret"))[1]
            )
            assert console.request("/")[0] == 401
            subjects, new = "/api/registry/subjects", {"schema": '"int"'}
            for user, status in [("admin:admin-secret", 200), ("alice:alice-secret", 403)]:
                path, headers = f"{subjects}/a/versions", auth_headers(user)
                assert console.request(path, method="POST", body=new, headers=headers)[0] == status
                assert console.request(subjects, headers=headers)[0] == status
            cross_site = {**admin, "Sec-Fetch-Site": "cross-site"}
            assert console.request(f"{subjects}/a", method="DELETE", headers=cross_site)[0] == 403
        finally:
            process.kill()


@pytest.mark.extended
def test_lag_of_a_transaction_marker_is_told_from_unread_records(console, kafka) -> None:
    kafka.create_topic("marked", 3)
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "marks"})
    producer.init_transactions()
    producer.begin_transaction()
    for partition in range(3):
        producer.produce("marked", b"record", partition=partition)
    producer.commit_transaction()
    for partition, offset in ((0, 1), (1, 0)):
        move = {"to": "offset", "value": offset, "topic": "marked", "partition": partition}
        console.send("POST", "group", move, id="marker-reader")
    group = console.get("group", id="marker-reader")
    assert [(each["lag"], each["markers"]) for each in group["offsets"]] == [(1, 1), (2, 0), (0, 0)]
    # The last field of a sample is the backlog of the partition without a commit.
    assert (group["lag"], group["markers"], group["history"][-1][-1]) == (3, 1, 2)
    console.send("DELETE", "group", id="marker-reader")
