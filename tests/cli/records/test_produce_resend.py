"""`tidings produce --json` with records from a topic: the account, partitioners and headers."""

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from unittest.mock import AsyncMock

import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests.support.clients.client_run import run_scenarios
from tests.support.dead_letters import HEADERS
from tests.support.servers.dependencies import go_client
from tests.support.servers.skipping import skip_if_missing
from tidings.cli.records import produce_lines
from tidings.client import consumer, producer
from tidings.client.connection import Connection, connect
from tidings.client.loading import loader, outgoing, target
from tidings.embedded import NewRecord
from tidings.protocol.batches.partitioning import (
    JAVA,
    PARTITIONER_NAMES,
    PARTITIONERS,
    partition_by,
)

pytestmark = pytest.mark.real

KEYS = [b"account-%d" % number for number in range(40)]
COMPACTED = {"cleanup.policy": "compact"}


@pytest.fixture
def kafka(module_broker, monkeypatch):
    monkeypatch.setattr(producer, "RETRY_PAUSE_S", 0.01)
    monkeypatch.setattr(target, "RETRY_PAUSE_S", 0.01)
    monkeypatch.setattr(produce_lines, "REST_TIMEOUT_S", 600)
    module_broker.reset()
    return module_broker


@pytest.fixture
def resend(run):
    def pipe(*options, status=0, select=()):
        lines = run("consume", "dead", "--json", *select).stdout
        return run("produce", "orders", "--json", "--resend", *options, stdin=lines, status=status)

    return pipe


def numbered(numbers, keyless=()):
    return [NewRecord(b"%d" % n, None if n in keyless else b"key-%d" % n) for n in numbers]


def stored(kafka):
    return sorted(int(record.value) for record in kafka.records("orders"))


def positions(result):
    return re.findall(r"--resume-at (\d\S*?)\.?\s", result.stderr)


def places(kafka, topic):
    return {(record.key, record.partition) for record in kafka.records(topic)}


# The account ------------------------------------------------------------------------------------


@pytest.mark.parametrize("mode", [["--resend"], ["--any-partition"], ["--keep-partitions"]])
def test_resumed_pipe_sends_each_record_once_although_new_ones_have_arrived(run, kafka, mode):
    kafka.create_topic("dead", partitions=2)
    kafka.create_topic("orders", partitions=3, configs={"max.message.bytes": "3000"})
    kafka.append("dead", numbered(range(100)), partition=0)
    large = NewRecord(b" " * 5000 + b"150")
    kafka.append("dead", [*numbered(range(100, 150)), large, *numbered([151])], partition=1)
    command = ["produce", "orders", "--json", *mode]
    failed = run(*command, stdin=run("consume", "dead", "--json").stdout, status=1)
    assert "(partition 1, offset 50): " in failed.stderr
    assert "It may fit with compression" in failed.stderr
    run("topics", "alter", "orders", "--config", "max.message.bytes=30000")
    kafka.append("dead", numbered(range(152, 170)), partition=0)
    lines = run("consume", "dead", "--json").stdout
    run(*command, "--resume-at", *positions(failed), stdin=lines)
    assert stored(kafka) == list(range(170))


def test_complete_run_prints_a_position_because_its_input_may_have_been_cut_off(resend, kafka):
    kafka.create_topic("dead")
    kafka.append("dead", numbered(range(30)))
    first = resend(select=["--count", "12"])
    assert "Partition 0, offsets 0 to 11: 12 records sent" in first.stderr
    assert "12 records left out by --resume-at" in resend("--resume-at", *positions(first)).stderr
    assert stored(kafka) == list(range(30))


def test_refused_record_is_named_and_can_be_skipped(resend, kafka):
    kafka.create_topic("dead")
    kafka.create_topic("orders", partitions=3, configs=COMPACTED)
    kafka.append("dead", numbered(range(300), keyless=(177, 290)))
    failed = resend(status=1)
    assert "Error: line 178 (partition 0, offset 177): " in failed.stderr
    assert "--skip-refused" in failed.stderr
    skipped = resend("--resume-at", *positions(failed), "--skip-refused")
    assert re.findall(r"line (\d+) .* is skipped", skipped.stderr) == ["178", "291"]
    assert re.fullmatch(r"0:0-176\+178-289\+291-299@\w{8}-\w{8}", *positions(skipped))
    assert stored(kafka) == [number for number in range(300) if number not in (177, 290)]


def test_file_with_a_refused_line_is_sent_only_with_the_option(run, kafka, tmp_path, monkeypatch):
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    (path := tmp_path / "lines").write_text(f"0\n{'1' * 2000}\n2\n")
    assert "--skip-refused" in run("produce", "orders", "--file", str(path), status=1).stderr
    result = run("produce", "orders", "--file", str(path), "--skip-refused")
    assert "line 2 is skipped" in result.stderr
    assert stored(kafka) == [0, 2]
    monkeypatch.setattr(loader, "SKIPPED_MAX", 0)
    result = run("produce", "orders", "--file", str(path), "--skip-refused", status=1)
    assert "has refused more than 0 records" in result.stderr


@pytest.mark.parametrize(("choice", "copies"), [(0, 2), (1, 1)])
def test_records_in_doubt_are_named_and_the_user_decides(resend, kafka, choice, copies):
    kafka.create_topic("dead")
    kafka.append("dead", numbered(range(700)))
    position = positions(resend(select=["--count", "100"]))
    kafka.cut_before_reply("Produce", times=1)
    failed = resend("--resume-at", *position, "--retry-timeout", "0", status=1)
    assert "Partition 0, offsets 100 to 499: 400 records possibly sent" in failed.stderr
    resend("--resume-at", positions(failed)[choice])
    assert stored(kafka) == sorted([*range(700), *range(100, 500)][: 700 + 400 * (copies - 1)])


def test_input_whose_offsets_repeat_is_sent_whole_and_counted_by_records(run, kafka):
    kafka.create_topic("orders", configs=COMPACTED)
    records = [{"partition": 0, "offset": 0, "key": "k", "value": str(n)} for n in range(5)]
    lines = [json.dumps(record) + "\n" for record in records]
    invalid = "".join(lines).replace('"k", "value": "3"', 'null, "value": "3"')
    assert positions(run("produce", "orders", "--json", stdin=invalid, status=1)) == ["4"]
    resumed = run("produce", "orders", "--json", "--resume-at", "4", stdin="".join(lines))
    assert "counts records" in resumed.stderr
    assert stored(kafka) == list(range(5))


@pytest.mark.parametrize("position", ["2,1:5,murmur2_random/3", "2,1:5,fnv1a/2"])
def test_position_by_partition_is_refused_for_another_partitioning(run, kafka, position):
    kafka.create_topic("orders", partitions=3)
    options = ["--resume-at", position, "--partitioner", "fnv1a"]
    assert "Nothing was sent" in run("produce", "orders", *options, stdin="a\n", status=1).stderr


@pytest.mark.extended
@pytest.mark.parametrize(
    ("number", "status"), [(signal.SIGINT, 130), (signal.SIGTERM, -15), (signal.SIGHUP, -1)]
)
def test_signal_prints_the_account(run, kafka, number, status):
    kafka.create_topic("dead")
    kafka.create_topic("orders")
    kafka.append("dead", numbered(range(3)))
    command = [sys.executable, "-m", "tidings", "produce", "orders", "--json", "--resend"]
    pipes = dict.fromkeys(("stdin", "stderr"), subprocess.PIPE)
    with subprocess.Popen(
        [*command, "-b", kafka.bootstrap_servers],
        **pipes,
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # noqa: PLW1509
    ) as process:
        process.stdin.write(run("consume", "dead", "--json").stdout_bytes)
        process.stdin.flush()
        while len(kafka.records("orders")) < 3:
            assert process.poll() is None
            time.sleep(0.02)
        process.send_signal(number)
        assert b"send the same input with --resume-at 0:0-2@" in process.stderr.read()
        assert process.wait() == status


@pytest.mark.parametrize("refused", [0, 10])
@pytest.mark.parametrize("late", [0, 5])
def test_pipe_with_a_group_fails_until_the_unsent_records_are_read_again(
    run, resend, kafka, refused, late
):
    kafka.create_topic("dead", partitions=2)
    kafka.create_topic("orders", configs=COMPACTED)
    group = ["--group", "replay"]
    kafka.append("dead", numbered([-1]), partition=1)
    resend(select=group)
    # The failure comes before the command has read any line of the second partition.
    padded = [NewRecord(b"%6000d" % n, None if n == refused else b"%d" % n) for n in range(100)]
    kafka.append("dead", padded, partition=0)
    kafka.append("dead", numbered(range(100, 110)), partition=1)
    options = ["--skip-refused", "--resume-at", *positions(resend(select=group, status=1))]
    for record in numbered(range(110, 110 + late)):
        kafka.append("dead", [record], partition=0)
    error = resend(*options, select=group, status=1).stderr
    assert f"lacks partition 0, offset {refused}," in error
    assert "with the same position" in error
    for command in re.findall(r"tidings (groups reset .*)", error):
        filled = {"GROUP": "replay", "TOPIC": "dead", "BROKER": kafka.bootstrap_servers}
        assert command.endswith("-b BROKER")
        run(*(filled.get(word, word) for word in command.split()), "--yes")
    resend(*options, select=group)
    assert stored(kafka) == [n for n in range(-1, 110 + late) if n != refused]


def test_missing_record_can_be_given_up_with_the_printed_position(resend, kafka):
    kafka.create_topic("dead")
    kafka.create_topic("orders", configs=COMPACTED)
    kafka.append("dead", numbered(range(5), keyless=[2]))
    select = ["--where", "offset <> 2"]
    failed = resend("--resume-at", *positions(resend(status=1)), select=select, status=1)
    resend("--resume-at", *positions(failed), select=select)
    assert stored(kafka) == [0, 1, 3, 4]


def test_invalid_line_leaves_a_position_that_requires_the_lines_before_it(run):
    lines = [{"partition": 0, "offset": 7, "value": "a"}, {"partition": 1, "offset": 3, "x": 1}]
    text = "".join(json.dumps(line) + "\n" for line in lines)
    failed = run("produce", "orders", "--json", stdin=text, status=1)
    assert positions(failed) == ["0:next=7,1:next=3"]


@pytest.mark.parametrize(("total", "start"), [(60, "0"), (20, "0"), (60, "5")])
def test_position_is_refused_for_a_recreated_topic(run, resend, kafka, total, start):
    kafka.create_topic("dead")
    kafka.append("dead", numbered(range(40)))
    (position,) = positions(resend())
    run("topics", "delete", "dead", "--yes")
    kafka.create_topic("dead")
    kafka.append(
        "dead", [NewRecord(r.value, r.key, timestamp_ms=2**40) for r in numbered(range(total))]
    )
    failed = resend("--resume-at", position, select=["--from", start], status=1)
    assert "from a recreated one, send it without a position" in failed.stderr
    assert stored(kafka) == list(range(40))
    resend("--resume-at", *positions(failed), select=["--from", start])
    assert stored(kafka) == list(range(max(total, 40)))


def test_position_warns_only_if_it_leaves_out_records_that_it_cannot_recognize(resend, kafka):
    kafka.create_topic("dead")
    kafka.append("dead", numbered(range(9)))
    (position,) = positions(resend())
    middle = ["--from", "2", "--count", "3"]
    assert "recognizes its topic" in resend("--resume-at", position, select=middle).stderr
    assert "Warning" not in resend("--resume-at", position, "-H", "a=b", select=middle[:2]).stderr
    assert "Warning" not in resend("--resume-at", "0:0-8", select=middle).stderr
    assert stored(kafka) == list(range(9))


@pytest.mark.parametrize("has_offsets", [False, True])
def test_skipping_stops_at_its_limit_and_can_continue(run, kafka, monkeypatch, has_offsets):
    monkeypatch.setattr(loader, "SKIPPED_MAX", 4)
    kafka.create_topic("orders", partitions=3, configs=COMPACTED)
    lines = [
        {"partition": n % 3, "key": str(n) if n % 2 else None, "value": str(n)} for n in range(20)
    ]
    text = "".join(
        json.dumps(line | {"offset": n} if has_offsets else line) + "\n"
        for n, line in enumerate(lines)
    )
    options, skipped = [], []
    for status, total in ((1, 4), (1, 8), (0, 10)):
        result = run(
            "produce", "orders", "--json", "--skip-refused", *options, stdin=text, status=status
        )
        skipped += map(int, re.findall(r"line (\d+) .*is skipped", result.stderr))
        assert len(skipped) == total
        options = ["--resume-at", *positions(result)[-1:]]
    assert sorted(skipped) == stored(kafka) == list(range(1, 20, 2))


def test_any_partition_needs_no_more_requests_than_a_plain_copy(run, kafka):
    requests = kafka.delay("Produce", 0, times=100)
    run("produce", "orders", "--json", "--any-partition", stdin='{"value": "a"}\n' * 2000)
    assert requests.hits == 1


def test_only_resending_warns_of_a_topic_that_it_creates(run, resend, kafka):
    assert "Warning" not in run("produce", "dead", stdin="1\n").stderr
    assert "the topic orders did not exist" in resend().stderr
    assert "Warning" not in resend().stderr
    assert stored(kafka) == [1, 1]


# Headers and formats ----------------------------------------------------------------------------


@pytest.mark.parametrize("choice", [None, "keep", "remove"])
def test_failure_headers_are_kept_with_a_warning_unless_the_user_chooses(resend, kafka, choice):
    own, added = [("trace", b"1")], HEADERS["Spring's retry topics"]
    for topic in ("dead", "orders"):
        kafka.create_topic(topic)
    kafka.append("dead", [NewRecord(b"1", None, own + added)])
    result = resend(*(["--failure-headers", choice] if choice else []))
    assert ("retry_topic-attempts" in result.stderr) == (choice is None)
    assert list(kafka.records("orders")[0].headers) == own + added * (choice != "remove")


@pytest.mark.parametrize("indent", [None, 2])
def test_output_of_rpk_is_read_in_its_default_form_too(run, kafka, indent):
    place = {"topic": "dead", "timestamp": 2**40, "partition": 0}
    headers = [{"key": "trace", "value": "}"}]
    records = [{**place, "offset": n, "value": "{\n}", "headers": headers} for n in range(2)]
    text = "".join(json.dumps(record, indent=indent) + "\n" for record in records)
    run("produce", "orders", "--json", stdin=text)
    assert [(each.value, each.headers) for each in kafka.records("orders")] == [
        (b"{\n}", (("trace", b"}"),))
    ] * 2
    cut = run("produce", "orders", "--json", stdin=text[:-3], status=1)
    assert f"line {text.count(chr(10)) // 2 + 1} is not a record" in cut.stderr


def test_missing_value_is_a_tombstone_only_in_a_line_of_rpk(run, kafka):
    line = {"topic": "dead", "key": "k", "timestamp": 2**40, "partition": 0, "offset": 0}
    for other in (line | {"value_size": 3}, line | {"headers": []}, {"key": "k"}):
        run("produce", "orders", "--json", stdin=json.dumps(other), status=1)
    run("produce", "orders", "--json", stdin=json.dumps(line, indent=2))
    assert [(each.key, each.value) for each in kafka.records("orders")] == [(b"k", None)]


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("kcat"), reason="kcat is not installed")
def test_output_of_kcat_keeps_every_byte(run, kafka):
    headers = (*HEADERS["Spring's retry topics"], ("null", None))
    contents = [(b'\\\xff"', "Köln".encode(), headers), (None, bytes(range(256)), ())]
    kafka.create_topic("dead")
    kafka.append("dead", [NewRecord(value, key, pairs) for key, value, pairs in contents])
    lines = subprocess.check_output(["kcat", "-b", kafka.bootstrap_servers, "-CeqJ", "-t", "dead"])
    run("produce", "orders", "--json", stdin=lines)
    assert [(each.key, each.value, each.headers) for each in kafka.records("orders")] == contents
    assert "--encoding" not in run("produce", "cut", "--json", stdin=lines[:-9], status=1).stderr
    assert "Omit it" in run("produce", "other", "--json", "--encoding=latin-1", stdin=lines).stderr


@pytest.mark.parametrize(
    ("key_type", "fields"),
    [
        ("int", {"key": 7, "value": {"n": 1}}),
        ("string", {"key": "a", "value": {"n": 1}}),
        (
            "string",
            {"key": "a", "key_schema_id": 1, "payload": {"n": {"int": 1}}, "value_schema_id": 2},
        ),
    ],
)
def test_decoded_key_and_value_are_refused_until_they_have_schemas(run, kafka, key_type, fields):
    value_type = {"type": "record", "name": "R", "fields": [{"name": "n", "type": ["null", "int"]}]}
    for part, schema in (("key", {"type": key_type}), ("value", value_type)):
        with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
            registry.register_schema(f"orders-{part}", Schema(json.dumps(schema), "AVRO"))
    text, options = json.dumps({"partition": 0, "offset": 0, **fields}), []
    for option in ("--schema orders-value", "--key-schema orders-key"):
        refused = run("produce", "orders", "--json", *options, stdin=text, status=1)
        assert f"add {option}." in refused.stderr
        assert kafka.records("orders") == []
        options += option.split()
    assert "Warning" not in run("produce", "orders", "--json", *options, stdin=text).stderr
    record = kafka.records("orders")[-1]
    assert (record.key[0], record.value[5:]) == (0, b"\2\2")


def test_plain_json_enters_a_topic_with_a_schema_only_with_the_option(run, kafka, tmp_path):
    with SchemaRegistryClient({"url": kafka.schema_registry_url}) as registry:
        registry.register_schema("orders-value", Schema('"int"', "AVRO"))
    (path := tmp_path / "dump").write_text('{"value": "text"}\n' * 20_000 + '{"value": 7}\n')
    command = ["produce", "orders", "--json", "--file", str(path)]
    assert "Nothing was sent: line 20001: The value is plain JSON" in run(*command, status=1).stderr
    assert "Warning" not in run(*command, "--plain-json").stderr
    assert kafka.records("orders")[-1].value == b"7"


@pytest.mark.parametrize(
    ("name", "indent", "choice"),
    [("-", None, "lines"), ("a.jsonl", None, "jsonl"), ("a.json", 2, "json")],
)
def test_complete_records_become_values_only_with_a_format(
    run, kafka, tmp_path, *, name, indent, choice
):
    record = {"partition": 0, "offset": 0, "key": None, "value": "a"}
    (path := tmp_path / name).write_text(text := json.dumps(record, indent=indent))
    command = ["produce", "orders", "--file", name if name == "-" else str(path)]
    error = run(*command, stdin=text, status=1).stderr
    assert re.search(f"Use --json .* or --format {choice} ", error)
    run(*command, "--format", choice, stdin=text)
    assert [json.loads(each.value) for each in kafka.records("orders")] == [record]


# Partitioners -----------------------------------------------------------------------------------


def write_with_librdkafka(kafka, topic, keys, configs=None, **settings):
    kafka.create_topic(topic, partitions=7, configs=configs)
    client = Producer({"bootstrap.servers": kafka.bootstrap_servers, **settings})
    for key in keys:
        client.produce(topic, b"0", key)
    assert client.flush(60) == 0


def copy_by_key(run, kafka, partitioner):
    kafka.create_topic("orders", partitions=7)
    options = ["--json", "--any-partition", "--partitioner", partitioner]
    run("produce", "orders", *options, stdin=run("consume", "real-keys", "--json").stdout)
    return places(kafka, "orders")


@pytest.mark.parametrize("partitioner", [name for name in PARTITIONER_NAMES if name != "random"])
def test_partitioner_places_keys_as_librdkafka_does(run, kafka, partitioner):
    keys = [*KEYS, b"\xff\0\x80"]
    keys += [] if partitioner == "consistent_random" else [b""]
    keys += [] if partitioner.endswith("_random") else [None]
    write_with_librdkafka(kafka, "real-keys", keys, partitioner=partitioner)
    assert copy_by_key(run, kafka, partitioner) == places(kafka, "real-keys")


@pytest.mark.extended
def test_fnv1a_places_keys_as_sarama_does(run, kafka):
    with skip_if_missing():
        program = go_client("github.com/IBM/sarama", "1.46.3", "sarama", "sarama_keys")
    kafka.create_topic("real-keys", partitions=7)
    result = run_scenarios([str(program)], kafka.bootstrap_servers, "real", ["keys"])
    assert result["keys"].get("observed") == {"count": 201}, result
    assert copy_by_key(run, kafka, "fnv1a_random") == places(kafka, "real-keys")


def scatter_keys(kafka, configs=None):
    kafka.create_topic("orders", partitions=7, configs=configs)
    kafka.append("orders", [NewRecord(b"0", key) for key in KEYS[:30]], partition=3)


@pytest.mark.parametrize("partitioner", PARTITIONERS)
@pytest.mark.parametrize("value", [b"", b"new"])
def test_keys_follow_the_partitioner_of_the_topic(run, kafka, partitioner, value):
    write_with_librdkafka(kafka, "orders", KEYS, partitioner=partitioner)
    lines = b"".join(b"%s:%s\n" % (key, value) for key in KEYS)
    result = run("produce", "orders", "-K:", "-Z", stdin=lines)
    assert (f"Using --partitioner {partitioner}" in result.stderr) == (partitioner != JAVA)
    assert "Warning" not in result.stderr
    assert (len(kafka.records("orders")), len(places(kafka, "orders"))) == (80, 40)


@pytest.mark.parametrize("cause", ["no partitioner", "added partitions"])
def test_file_with_a_tombstone_is_refused_if_the_keys_identify_no_partitioner(
    run, kafka, tmp_path, cause
):
    if cause == "no partitioner":
        scatter_keys(kafka)
    else:
        write_with_librdkafka(kafka, "orders", KEYS)
    if cause == "added partitions":
        run("topics", "alter", "orders", "--partitions", "14")
    count = len(kafka.records("orders"))
    (path := tmp_path / "lines").write_text("a:1\nb:\n")
    command = ["produce", "orders", "-K:", "-Z", "--file", str(path)]
    error = run(*command, status=1).stderr
    assert re.search("Nothing was sent: line 2: The tombstone .* --partitioner", error)
    assert len(kafka.records("orders")) == count
    run(*command, "--partition", "1")
    run(*command, "--partitioner", "consistent_random")
    assert len(kafka.records("orders")) == count + 4


def test_pipe_stops_at_a_doubtful_tombstone_and_resumes_with_a_partitioner(run, kafka):
    scatter_keys(kafka)
    command, lines = ["produce", "orders", "-K:", "-Z"], "a:1\n:2\nb:\nc:3\n"
    stopped = run(*command, stdin=lines, status=1)
    assert positions(stopped) == ["3"]
    run(*command, "--resume-at", "3", "--partitioner", "consistent_random", stdin=lines)
    new_keys = [record.key or b"" for record in kafka.records("orders") if record.value != b"0"]
    assert sorted(new_keys) == [b"", b"a", b"b", b"c"]


def test_position_by_partition_keeps_the_identified_partitioner(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS)
    run("topics", "alter", "orders", "--config", "max.message.bytes=1000")
    lines = [b"%s:%d\n" % (key, number) for number, key in enumerate(KEYS, 1)]
    oversized = [lines[0], lines[1].replace(b":", b":" + b"0" * 2000), *lines[2:]]
    (position,) = positions(run("produce", "orders", "-K:", stdin=b"".join(oversized), status=1))
    assert position.endswith(",consistent_random/7")
    kafka.fail("Fetch", "TOPIC_AUTHORIZATION_FAILED", times=1)  # Only the position tells.
    run("produce", "orders", "-K:", "--resume-at", position, stdin=b"".join(lines))
    assert stored(kafka) == [0] * 40 + [*range(1, 41)]
    assert len(places(kafka, "orders")) == 40


def test_keys_are_sampled_after_a_quiet_pipe_has_lost_its_connections(run, kafka, monkeypatch):
    write_with_librdkafka(kafka, "orders", KEYS)
    start = loader.Loader.start

    async def send_and_disconnect(self, *arguments):
        await start(self, *arguments)
        await self.flush()
        self._producer._cluster.close()

    monkeypatch.setattr(loader.Loader, "start", send_and_disconnect)
    monkeypatch.setattr(outgoing, "CHUNK_RECORDS", 1)
    result = run("produce", "orders", "-K:", "-Z", stdin=b":1\n%s:\n" % KEYS[0])
    assert "Using --partitioner consistent_random" in result.stderr


def test_keys_that_fit_no_partitioner_are_reported_without_a_suggestion(run, kafka):
    scatter_keys(kafka)
    warning = run("produce", "orders", "-k", "a", stdin="1\n").stderr
    assert "No common partitioner fits" in warning
    assert "--partitioner" not in warning
    assert "Warning" not in run("produce", "orders", stdin="no key\n").stderr


def test_user_who_cannot_read_the_topic_still_produces(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS, COMPACTED)
    kafka.fail("Fetch", "TOPIC_AUTHORIZATION_FAILED", times=100)
    assert run("produce", "orders", "-k", "a", stdin="1\n").stderr == "1 record acknowledged\n"


def test_named_partitioner_is_not_checked(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS)
    fetches = kafka.delay("Fetch", 0, times=100)
    run("produce", "orders", "-k", "a", "--partitioner", "murmur2_random", stdin="1\n")
    assert fetches.hits == 0


def test_check_of_keys_reads_about_a_megabyte(run, kafka, monkeypatch):
    kafka.create_topic("orders", partitions=8)
    for number, key in enumerate(KEYS[:24]):
        kafka.append("orders", [NewRecord(os.urandom(200_000), key)], partition=number % 8)
    sizes, decode = [], Connection._decode

    def measure(connection, module, version, data):
        sizes.append(len(data))
        return decode(connection, module, version, data)

    monkeypatch.setattr(Connection, "_decode", measure)
    run("produce", "orders", "-k", "a", stdin="1\n")
    assert 2**19 < sum(sizes) < 2**20


def update_keys(run, keys, *options, status=0):
    lines = b"".join(b"%s:1\n" % key for key in keys)
    return run("produce", "orders", "-K:", *options, stdin=lines, status=status)


@pytest.mark.extended
def test_sample_waits_for_a_slow_broker(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS, COMPACTED)
    kafka.delay("Fetch", 1.5, times=1)
    update_keys(run, KEYS)
    assert len(places(kafka, "orders")) == len(KEYS)


def test_sample_waits_while_a_broker_loads_the_records(run, kafka, monkeypatch):
    write_with_librdkafka(kafka, "orders", KEYS, COMPACTED)
    fetched_of, seen = consumer.fetched_of, set()

    def empty_at_first(response):
        fetched, is_known = fetched_of(response), response.partition_index in seen
        seen.add(response.partition_index)
        return fetched if is_known else fetched._replace(data=b"")

    monkeypatch.setattr(consumer, "fetched_of", empty_at_first)
    monkeypatch.setattr(consumer, "RETRY_PAUSE_S", 0)
    update_keys(run, KEYS)
    assert len(places(kafka, "orders")) == len(KEYS)


def test_sample_is_repeated_after_a_lost_connection(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS, COMPACTED)
    kafka.cut_before_reply("Fetch", times=2)
    assert "Retrying for 60 s" in update_keys(run, KEYS).stderr
    assert len(places(kafka, "orders")) == len(KEYS)


@pytest.mark.parametrize("fault", ["connection", "KAFKA_STORAGE_ERROR"])
def test_failed_sample_stops_the_load_until_a_partitioner_is_named(run, kafka, fault):
    write_with_librdkafka(kafka, "orders", KEYS)
    if fault == "connection":
        kafka.cut_before_reply("Fetch", times=100)
    else:
        kafka.fail("Fetch", fault, times=100)
    error = update_keys(run, KEYS, "--retry-timeout", "0", status=1).stderr
    assert re.search("Cannot read the keys of orders .* --partitioner", error)
    assert len(kafka.records("orders")) == len(KEYS)
    update_keys(run, KEYS, "--partitioner", "consistent_random")
    assert len(places(kafka, "orders")) == len(KEYS)


@pytest.mark.parametrize("keys", [KEYS[1:2], KEYS[:3], [key * 200 for key in KEYS]])
def test_few_or_long_keys_are_followed_too(run, kafka, keys):
    write_with_librdkafka(kafka, "orders", keys, COMPACTED)
    assert "Using --partitioner consistent_random" in update_keys(run, keys).stderr
    assert len(places(kafka, "orders")) == len(keys)


def test_sample_goes_on_while_its_large_records_fit_several_partitioners(run, kafka):
    kafka.create_topic("orders", partitions=2)
    by_places = {
        (partition_by("consistent_random", key, 2), partition_by(JAVA, key, 2)): key for key in KEYS
    }
    keys = [by_places[0, 0], by_places[1, 0]]
    for partition, key in enumerate(keys):
        kafka.append("orders", [NewRecord(bytes(900_000), key)], partition=partition)
    update_keys(run, keys)
    assert len(places(kafka, "orders")) == 2


def test_older_keys_are_sampled_if_the_newest_records_have_none(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS)
    for partition in range(7):
        kafka.append("orders", [b"0"] * 40, partition=partition)
    assert "Using --partitioner consistent_random" in update_keys(run, KEYS).stderr


def test_sample_passes_the_gap_of_expired_tombstones(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS, COMPACTED | {"delete.retention.ms": "0"})
    for partition in range(7):
        kafka.append("orders", [NewRecord(None, b"%d" % n) for n in range(40)], partition=partition)
    for _ in range(2):  # The first pass only starts the retention of the tombstones.
        run("erase")
    assert len(kafka.records("orders")) == len(KEYS)
    update_keys(run, KEYS)
    assert len(places(kafka, "orders")) == len(KEYS)


@pytest.mark.parametrize("policy", ["compact", "compact,delete"])
@pytest.mark.parametrize("way", ["pipe", "file", "csv", "--any-partition", "--resend", "resend"])
def test_compacted_topic_gets_no_key_until_the_user_chooses_a_partitioner(
    run, kafka, tmp_path, way, policy
):
    scatter_keys(kafka, {"cleanup.policy": policy})
    kafka.create_topic("dead")
    kafka.append("dead", [NewRecord(b"1", b"a")])
    command, text = ["produce", "orders", "-K:"], "a:1\n"
    if way == "csv":
        command, text = ["produce", "orders", "--format=csv", "--key-field=id"], "id\na\n"
    elif way == "resend":
        command = ["resend", "dead", "--to", "orders", "--yes"]
    elif way.startswith("--"):
        command, text = ["produce", "orders", "--json", way], run("consume", "dead", "-J").stdout
    if way in ("file", "--any-partition"):
        (tmp_path / "input").write_text(text)
        command += ["--file", str(tmp_path / "input")]
    error = run(*command, stdin=text, status=1).stderr
    assert re.search("orders is compacted.* --partitioner", error)
    assert ("Nothing was sent" in error) == (way in ("file", "csv", "--any-partition"))
    assert len(kafka.records("orders")) == 30
    run(*command, "--partitioner", "fnv1a_random", stdin=text)
    assert (b"a", partition_by("fnv1a_random", b"a", 7)) in places(kafka, "orders")


def test_topic_whose_configs_are_hidden_may_be_compacted(run, kafka, monkeypatch):
    scatter_keys(kafka)
    monkeypatch.setattr(target, "all_configs", AsyncMock(return_value=None))
    assert "may not describe its configs" in update_keys(run, KEYS, status=1).stderr


def test_consumer_quota_does_not_hold_up_the_load(run, kafka):
    kafka.create_topic("orders", partitions=2)
    kafka.append("orders", [os.urandom(500_000)], partition=0)

    async def limit():
        host, _, port = kafka.bootstrap_servers.rpartition(":")
        entity = [{"entity_type": "client-id", "entity_name": None}]
        ops = [{"key": "consumer_byte_rate", "value": 100.0, "remove": False}]
        async with await connect(host, int(port)) as connection:
            entries = [{"entity": entity, "ops": ops}]
            reply = await connection.ask(
                "alter_client_quotas", entries=entries, validate_only=False
            )
        assert not reply.entries[0].error_code

    asyncio.run(limit())
    assert run("produce", "orders", "-k", "a", stdin="1\n").stderr == "1 record acknowledged\n"
