"""`tidings produce --json` with records from a topic: the account, partitioners and headers."""

import json
import re
import signal
import subprocess
import sys
import time

import pytest
from confluent_kafka import Producer

from tests.support.clients.client_run import run_scenarios
from tests.support.dead_letters import HEADERS
from tests.support.servers.dependencies import go_client
from tests.support.servers.skipping import skip_if_missing
from tidings.client import producer
from tidings.client.loading import loader
from tidings.embedded import NewRecord
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES

pytestmark = pytest.mark.real

KEYS = [b"account-%d" % number for number in range(40)]
COMPACTED = {"cleanup.policy": "compact"}


@pytest.fixture
def kafka(module_broker, monkeypatch):
    monkeypatch.setattr(producer, "RETRY_PAUSE_S", 0.01)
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


@pytest.mark.parametrize("mode", [["--resend"], ["--any-partition"], []])
def test_resumed_pipe_sends_each_record_once_although_new_ones_have_arrived(run, kafka, mode):
    kafka.create_topic("dead", partitions=2)
    kafka.create_topic("orders", partitions=3, configs={"max.message.bytes": "3000"})
    kafka.append("dead", numbered(range(100)), partition=0)
    large = NewRecord(b" " * 5000 + b"150")
    kafka.append("dead", [*numbered(range(100, 150)), large, *numbered([151])], partition=1)
    command = ["produce", "orders", "--json", *mode]
    failed = run(*command, stdin=run("consume", "dead", "--json").stdout, status=1)
    assert "(partition 1, offset 50): " in failed.stderr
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
    assert positions(skipped) == ["0:0-176+178-289+291-299"]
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


@pytest.mark.parametrize("position", ["2,1:5", "2,1:5,murmur2_random/3", "2,1:5,fnv1a/2"])
def test_position_by_partition_is_refused_for_another_partitioning(run, kafka, position):
    kafka.create_topic("orders", partitions=3)
    options = ["--resume-at", position, "--partitioner", "fnv1a"]
    assert "Nothing was sent" in run("produce", "orders", *options, stdin="a\n", status=1).stderr


@pytest.mark.extended
@pytest.mark.parametrize(("number", "status"), [(signal.SIGINT, 130), (signal.SIGTERM, -15)])
def test_signal_prints_the_account(run, kafka, number, status):
    kafka.create_topic("dead")
    kafka.create_topic("orders")
    kafka.append("dead", numbered(range(3)))
    command = [sys.executable, "-m", "tidings", "produce", "orders", "--json", "--resend"]
    pipes = dict.fromkeys(("stdin", "stderr"), subprocess.PIPE)
    with subprocess.Popen(
        [*command, "-b", kafka.bootstrap_servers],
        **pipes,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509
    ) as process:
        process.stdin.write(run("consume", "dead", "--json").stdout_bytes)
        process.stdin.flush()
        while len(kafka.records("orders")) < 3:
            assert process.poll() is None
            time.sleep(0.02)
        process.send_signal(number)
        assert b"send the same input with --resume-at 0:0-2.\n" in process.stderr.read()
        assert process.wait() == status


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


def test_file_of_pretty_printed_records_is_not_sent_as_values_without_a_warning(run, tmp_path):
    record = {"partition": 0, "offset": 0, "key": None, "value": "a"}
    (path := tmp_path / "dead.json").write_text(json.dumps(record, indent=2))
    assert "Use --json" in run("produce", "orders", "--file", str(path)).stderr


# Partitioners -----------------------------------------------------------------------------------


def write_with_librdkafka(kafka, topic, keys, **settings):
    kafka.create_topic(topic, partitions=7)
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


def test_tombstones_warn_until_the_partitioner_fits_the_topic(run, kafka):
    tombstones = b"".join(key + b":\n" for key in KEYS)
    for topic in ("missed", "orders"):
        write_with_librdkafka(kafka, topic, KEYS)
    warning = run("produce", "missed", "-K:", "-Z", stdin=tombstones).stderr
    assert "Use --partitioner consistent_random." in warning
    options = ["-K:", "-Z", "--partitioner", "consistent_random"]
    assert "Warning" not in run("produce", "orders", *options, stdin=tombstones).stderr
    assert len(places(kafka, "orders")) == len(KEYS) < len(places(kafka, "missed"))


def test_keys_that_fit_no_partitioner_are_reported_without_a_suggestion(run, kafka):
    kafka.create_topic("orders", partitions=7)
    kafka.append("orders", [NewRecord(b"0", key) for key in KEYS[:30]], partition=3)
    warning = run("produce", "orders", "-k", "a", stdin="1\n").stderr
    assert "No common partitioner fits better" in warning
    assert "--partitioner" not in warning
    assert "Warning" not in run("produce", "orders", stdin="no key\n").stderr


def test_user_who_cannot_read_the_topic_still_produces(run, kafka):
    write_with_librdkafka(kafka, "orders", KEYS)
    kafka.fail("Fetch", "TOPIC_AUTHORIZATION_FAILED", times=100)
    assert run("produce", "orders", "-k", "a", stdin="1\n").stderr == "1 record acknowledged\n"
