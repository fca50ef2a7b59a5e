"""Tests for `tidings topics`, `produce`, `consume` and `groups`, against a real broker."""

import asyncio
import errno
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import CliRunner, Result
from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient

from tidings.cli import main, output
from tidings.cli.records import consume
from tidings.client.connection import connect
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.testing.security import Security

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


@pytest.fixture
def kafka(module_broker: RunningBroker) -> Iterator[RunningBroker]:
    module_broker.reset()
    yield module_broker
    module_broker.clear_faults()


Run = Callable[..., Result]


def table_rows(result: Result) -> list[list[str]]:
    return [line.split() for line in result.stdout.splitlines()]


def json_lines(result: Result) -> list[Any]:
    return [msgspec.json.decode(line) for line in result.stdout.splitlines()]


# Topics -----------------------------------------------------------------------------------------


def test_topics_are_created_listed_described_and_deleted(run: Run, kafka: RunningBroker) -> None:
    run("topics", "create", "news", "--partitions", "2", "--config", "retention.ms=1000")
    run("topics", "create", "letters")
    kafka.append("news", [b"1", b"2"], partition=1)
    assert table_rows(run("topics", "list")) == [
        ["TOPIC", "PARTITIONS"],
        ["letters", "1"],
        ["news", "2"],
    ]
    assert table_rows(run("topics", "describe", "news")) == [
        ["PARTITION", "LEADER", "REPLICAS", "FIRST", "END", "RECORDS"],
        ["0", "1", "1", "0", "0", "0"],
        ["1", "1", "1", "0", "2", "2"],
        ["retention.ms=1000"],
    ]
    run("topics", "delete", "letters", "--yes")
    assert json_lines(run("topics", "list", "--json")) == [[{"topic": "news", "partitions": 2}]]


def test_topic_configs_accept_units(run: Run) -> None:
    units = ["--config", "retention.ms = 7d", "--config", "retention.bytes=1GiB"]
    run("topics", "create", "news", *units)
    (description,) = json_lines(run("topics", "describe", "news", "--json"))
    assert description["configs"] == {"retention.ms": "604800000", "retention.bytes": str(1024**3)}
    result = run("topics", "create", "more", "--config", "retention.bytes=1G", status=2)
    assert "retention.bytes: '1G' is ambiguous" in result.stderr


def test_describe_json_lists_configs_and_partitions(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news", configs={"retention.ms": "1000"})
    (description,) = json_lines(run("topics", "describe", "news", "--json"))
    assert description["configs"] == {"retention.ms": "1000"}
    assert description["partitions"] == [
        {
            "partition": 0,
            "leader": 1,
            "replicas": [1],
            "log_start_offset": 0,
            "end_offset": 0,
            "records": 0,
        }
    ]


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["topics", "describe", "gone"], "UNKNOWN_TOPIC_OR_PARTITION"),
        (["topics", "delete", "gone"], "UNKNOWN_TOPIC_OR_PARTITION"),
        (["topics", "create", "no spaces"], "INVALID_TOPIC_EXCEPTION"),
        (["topics", "create", "news"], "TOPIC_ALREADY_EXISTS"),
        (["topics", "create", "new", "--config", "colour=blue"], "INVALID_CONFIG"),
        (["topics", "create", "new", "--replicas", "3"], "INVALID_REPLICATION_FACTOR"),
        (["consume", "gone"], "UNKNOWN_TOPIC_OR_PARTITION"),
        (["consume", "new"], "(UNKNOWN_TOPIC_OR_PARTITION). Did you mean news?"),
        (["topics", "describe", "WIDE"], "Did you mean wide?"),
        (["consume", "news", "--from", "7"], "starts at 0 and ends at 0"),
        (["consume", "wide", "--from", "0"], "--partition"),
        (["consume", "news", "--partition", "7"], "no partition 7"),
        (["groups", "delete", "gone"], "GROUP_ID_NOT_FOUND"),
    ],
    ids=str,
)
def test_broker_error_exits_1_with_the_reason(
    run: Run, kafka: RunningBroker, arguments: list[str], error: str
) -> None:
    kafka.create_topic("news")
    kafka.create_topic("wide", partitions=2)
    assert error in run(*arguments, status=1).stderr


@pytest.mark.parametrize(
    "arguments",
    [
        ["topics", "list", "--broker", "9092"],
        ["topics", "create", "news", "--config", "retention.ms"],
        ["consume", "news", "--from", "yesterday"],
        ["consume", "news", "--from", "-1"],
    ],
    ids=" ".join,
)
def test_invalid_arguments_exit_2(arguments: list[str]) -> None:
    assert CliRunner().invoke(main, arguments).exit_code == 2


@pytest.mark.parametrize("template", ["{}", "PLAINTEXT://{}", "{gone},{}", " {gone} , {} "])
def test_broker_address_accepts_common_forms(kafka: RunningBroker, template: str) -> None:
    kafka.create_topic("news")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        gone = f"127.0.0.1:{listener.getsockname()[1]}"
    address = template.format(kafka.bootstrap_servers, gone=gone)
    for arguments in (
        ["topics", "list", "--json", "--broker", address],
        ["topics", "--broker", address, "--json", "list"],
    ):
        result = CliRunner().invoke(main, arguments, env={"TIDINGS_BROKER": gone})
        assert result.exit_code == 0, result.output
        assert json_lines(result) == [[{"topic": "news", "partitions": 1}]]
    result = CliRunner().invoke(main, ["topics", "list"], env={"TIDINGS_BROKER": f'"{address}"'})
    assert "news" in result.stdout


def test_unreachable_broker_error_shows_address() -> None:
    with broker() as stopped:
        address = stopped.bootstrap_servers
    result = CliRunner().invoke(main, ["topics", "list"], env={"TIDINGS_BROKER": address})
    assert result.exit_code == 1
    assert f"no broker can be reached at {address}" in result.stderr


# Records ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("compression", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_lines_are_produced_and_consumed(run: Run, kafka: RunningBroker, compression: str) -> None:
    stdin = "".join(f"line {number}\n" for number in range(2500))
    result = run("produce", "news", "--compression", compression, stdin=stdin)
    assert "2,500 records acknowledged" in result.stderr
    assert len(kafka.records("news")) == 2500
    assert run("consume", "news").stdout == stdin


def test_produced_records_have_keys_and_headers(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news", partitions=8)
    run("produce", "news", "--key-separator", ":", "--header", "h=1", stdin="a:1\nb:2\na:3")
    run("produce", "news", "--constant-key", "a", stdin="4:5\n")
    records = kafka.records("news")
    records_of_a = [record for record in records if record.key == b"a"]
    assert [record.value for record in records_of_a] == [b"1", b"3", b"4:5"]
    assert len({record.partition for record in records_of_a}) == 1
    assert records_of_a[0].headers == (("h", b"1"),)
    assert sorted(run("consume", "news", "--keys").stdout.splitlines()) == [
        "a\t1",
        "a\t3",
        "a\t4:5",
        "b\t2",
    ]


@pytest.mark.extended
def test_many_short_lines_are_split_into_batches(run: Run, kafka: RunningBroker) -> None:
    run("produce", "news", stdin="x\n" * 150_000)
    assert len(kafka.records("news")) == 150_000


def test_single_line_is_produced_without_waiting_for_more_input(kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    arguments = ["produce", "news", "--broker", kafka.bootstrap_servers]
    command = [sys.executable, "-m", "tidings", *arguments]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as process:
        assert process.stdin
        process.stdin.write(b"one\ntwo")
        process.stdin.flush()
        while not kafka.records("news"):
            time.sleep(0.01)
            assert process.poll() is None
        process.stdin.close()
        assert process.wait(WAIT_TIMEOUT_S) == 0
    assert [record.value for record in kafka.records("news")] == [b"one", b"two"]


def test_line_without_key_separator_is_rejected(run: Run) -> None:
    assert "':'" in run("produce", "news", "--key-separator", ":", stdin="one", status=1).stderr


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_file_is_produced_in_any_encoding(
    run: Run, kafka: RunningBroker, tmp_path: Path, encoding: str, newline: str
) -> None:
    file = tmp_path / "lines.tsv"
    file.write_bytes(newline.join(["a\tü1", "", "b\t2 ", "\t", "c\t3", "", ""]).encode(encoding))
    result = run("produce", "news", "--file", f'"{file}"', "--key-separator", r"\t")
    records = [(record.key, record.value) for record in kafka.records("news")]
    assert records == [(b"a", "ü1".encode()), (b"b", b"2 "), (b"c", b"3")]
    assert "3 blank lines skipped" in result.stderr


def test_invalid_line_is_reported_before_anything_is_sent(
    run: Run, kafka: RunningBroker, tmp_path: Path
) -> None:
    kafka.create_topic("news")
    file = tmp_path / "lines"
    file.write_text("a:1\n" * 100_000 + "\nb\n")
    stderr = run("produce", "news", "--file", str(file), "--key-separator", ":", status=1).stderr
    assert "Nothing was sent: line 100002 has no ':'" in stderr
    assert kafka.records("news") == []


def test_file_with_wrong_byte_order_mark_is_rejected(run: Run, tmp_path: Path) -> None:
    file = tmp_path / "lines"
    file.write_bytes(b"\xff\xfea\0\n\0b")
    error = run("produce", "news", "--file", str(file), status=1).stderr
    assert "not valid utf-16" in error
    assert "byte-order mark" in error


def test_json_output_encodes_binary_values_as_base64(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    headers = [("h", b"\xff"), ("n", None)]
    kafka.append("news", [NewRecord(None, b"k", headers, timestamp_ms=5), b"\xfe"])
    tombstone, binary = json_lines(run("consume", "news", "--json"))
    assert tombstone == {
        "partition_count": 1,
        "partition": 0,
        "offset": 0,
        "timestamp": 5,
        "key": "k",
        "value": None,
        "headers": [["h", {"base64": "/w=="}], ["n", None]],
    }
    assert binary["value"] == {"base64": "/g=="}


@pytest.mark.parametrize(
    ("start", "values"),
    [
        ("beginning", ["0", "1", "2"]),
        ("1", ["1", "2"]),
        ("1970-01-01T00:00:02+00:00", ["2"]),
        ("end", []),
        ("2030-01-01", []),
        ("Earliest", ["0", "1", "2"]),
        ("latest", []),
        ("-5000", ["0", "1", "2"]),
    ],
)
def test_consume_begins_at_the_given_position(
    run: Run, kafka: RunningBroker, start: str, values: list[str]
) -> None:
    kafka.create_topic("news")
    kafka.append("news", [NewRecord(b"%d" % n, timestamp_ms=1000 * n) for n in range(3)])
    assert run("consume", "news", "--from", start).stdout.splitlines() == values


def test_consume_from_accepts_printed_timestamp(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news", partitions=2)
    for number in range(4):
        record = NewRecord(b"%d" % number, timestamp_ms=1_700_000_000_000 + number)
        kafka.append("news", [record], partition=number % 2)
    (third,) = [
        document
        for document in json_lines(run("consume", "news", "--json"))
        if document["value"] == "2"
    ]
    values = run("consume", "news", "--from", str(third["timestamp"])).stdout.split()
    assert sorted(values) == ["2", "3"]


def test_follow_stops_at_the_record_limit(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news", partitions=2)
    kafka.append("news", [b"first"], partition=0)
    timer = threading.Timer(0.01, lambda: kafka.append("news", [b"second"], partition=1))
    timer.start()
    assert run("consume", "news", "--follow", "--count", "2").stdout == "first\nsecond\n"
    timer.join()


# Groups -----------------------------------------------------------------------------------------


def test_committed_offset_past_end_gives_negative_lag(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"0", b"1", b"2"])
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    offsets = ConsumerGroupTopicPartitions("g", [TopicPartition("news", 0, 10)])
    admin.alter_consumer_group_offsets([offsets])["g"].result()
    result = run("groups", "describe", "g")
    assert table_rows(result)[-1] == ["news", "0", "10", "3", "-7"]
    assert "offset of news 0 is beyond the end" in result.stderr


def test_group_resumes_at_its_committed_offset(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"0", b"1", b"2"])
    assert run("consume", "news", "--group", "g", "--count", "2").stdout == "0\n1\n"
    assert kafka.committed("g", "news") == {0: 2}
    assert table_rows(run("groups", "describe", "g")) == [
        ["g:", "Empty,", "members:", "none"],
        ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG"],
        ["news", "0", "2", "3", "1"],
    ]
    assert run("consume", "news", "--group", "g").stdout == "2\n"
    kafka.append("news", [b"3"])
    # Records that were deleted before the group read them do not count as lag.
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    deletion = admin.delete_records([TopicPartition("news", 0, 4)])
    assert next(iter(deletion.values())).result().low_watermark == 4
    assert table_rows(run("groups", "describe", "g"))[-1] == ["news", "0", "3", "4", "0"]
    assert table_rows(run("groups", "list")) == [
        ["GROUP", "STATE", "MEMBERS", "TYPE", "LAG"],
        ["g", "Empty", "0", "classic", "0"],
    ]
    run("groups", "delete", "g")
    assert json_lines(run("groups", "list", "--json")) == [[]]


def test_record_is_redelivered_after_output_failure(
    run: Run, kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"0", b"1"])

    def print_to_a_full_disk(data: bytes, **_options: bool) -> None:
        if b"1" in data:
            raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(consume, "say_bytes", print_to_a_full_disk)
        run("consume", "news", "--group", "g", status=1)
    assert run("consume", "news", "--group", "g").stdout == "1\n"


def test_active_group_rejects_outside_commit_and_deletion(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"0"])
    consumer = Consumer(
        {
            "bootstrap.servers": kafka.bootstrap_servers,
            "group.id": "g",
            "client.id": "reader",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["news"])
    assert consumer.consume(1, WAIT_TIMEOUT_S)
    (description,) = json_lines(run("groups", "describe", "g", "--json"))
    assert (description["state"], description["members"]) == ("Stable", ["reader@127.0.0.1"])
    assert "UNKNOWN_MEMBER_ID" in run("consume", "news", "--group", "g", status=1).stderr
    assert "NON_EMPTY_GROUP" in run("groups", "delete", "g", status=1).stderr
    consumer.close()


async def join_streams_group(address: str, group: str, topic: str) -> None:
    """Join a streams group with a topology that reads one topic."""
    host, port = address.split(":")
    connection = await connect(host, int(port))
    subtopology = {
        "subtopology_id": "0",
        "source_topics": [topic],
        "state_changelog_topics": [],
        "repartition_source_topics": [],
        "copartition_groups": [],
    }
    response = await connection.ask(
        "streams_group_heartbeat",
        group_id=group,
        member_id="m",
        member_epoch=0,
        endpoint_information_epoch=-1,
        rebalance_timeout=1000,
        topology={"epoch": 0, "subtopologies": [subtopology]},
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    assert response.error_code == 0
    connection.close()


def test_groups_of_every_type_are_shown(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "client.id": "reader"}
    consumer = Consumer(settings | {"group.id": "new", "group.protocol": "consumer"})
    consumer.subscribe(["news"])
    share_consumer = ShareConsumer(settings | {"group.id": "queue"})
    share_consumer.subscribe(["news"])
    while not consumer.assignment():
        consumer.poll(0.1)
    while (groups := json_lines(run("groups", "list", "--json"))[0]) and len(groups) < 2:
        share_consumer.poll(0.1)
    asyncio.run(join_streams_group(kafka.bootstrap_servers, "app", "news"))
    (groups,) = json_lines(run("groups", "list", "--json"))
    summaries = [(group["group"], group["type"], group["members"]) for group in groups]
    members = ["reader@127.0.0.1"]
    assert summaries == [
        ("app", "streams", ["tidings@127.0.0.1"]),
        ("new", "consumer", members),
        ("queue", "share", members),
    ]
    while len(queue := table_rows(run("groups", "describe", "queue"))) < 3:
        share_consumer.poll(0.1)
    assert queue[1:] == [
        ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "OLDEST"],
        ["news", "0", "0", "0", "0", "-"],
    ]
    share_consumer.close()
    consumer.close()


# Errors and untrusted input ---------------------------------------------------------------------


def test_client_supplied_names_cannot_inject_terminal_controls(
    run: Run, kafka: RunningBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = "g\x1b]0;title\x07\nforged\u202e"
    escaped = r"g\x1b]0;title\x07\nforged\u202e"
    kafka.create_topic("news")
    kafka.append("news", [name.encode()])
    assert run("consume", "news", "--group", name).output == f"{name}\n"
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": name})
    producer.init_transactions()
    for command in (
        ["groups", "list"],
        ["groups", "describe", name],
        ["transactions", "list"],
        ["transactions", "describe", name],
        ["transactions", "abort", name],
        ["groups", "delete", name],
    ):
        assert escaped in run(*command).output
    assert escaped in run("groups", "delete", name, status=1).output
    monkeypatch.setattr(output, "is_terminal", lambda: True)
    assert run("consume", "news").output == "g\\x1b]0;title\\x07\nforged\\u202e\n"


def test_transaction_list_warns_if_acls_can_hide_ids() -> None:
    def warning(user: str) -> str:
        kafka.set_password(user, "secret")
        command = ["transactions", "list", "--broker", kafka.bootstrap_servers, "--user", user]
        result = CliRunner().invoke(main, command, env={"TIDINGS_PASSWORD": "secret"})
        assert result.exit_code == 0, result.output
        return result.stderr

    with broker(security=Security(protocol="SASL_PLAINTEXT", super_users=["alice"])) as kafka:
        kafka.allow("operator", "DESCRIBE", transactional_id="*")
        assert not warning("operator")
        assert "lacks Describe on all transactional ids" in warning("reader")


def test_failed_produce_reports_progress_without_duplicates(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    with kafka.cut_before_reply("Produce"):
        result = run("produce", "news", "--retry-timeout=0", stdin="one\n", status=1)
    assert "0 records acknowledged" in result.stderr
    assert "lost" in result.stderr
    assert len(kafka.records("news")) == 1


def test_output_write_error_is_reported(kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"1"])
    command = [sys.executable, "-m", "tidings", "consume", "news", "-b", kafka.bootstrap_servers]
    with Path("/dev/full").open("wb") as full:
        buffered = os.environ | {"PYTHONUNBUFFERED": ""}
        result = subprocess.run(
            command, stdout=full, stderr=subprocess.PIPE, env=buffered, check=False
        )
    assert result.returncode == 1
    assert result.stderr == b"Error: Cannot write the output: No space left on device\n"


def test_command_waits_for_a_loading_coordinator(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"1"])
    run("consume", "news", "--group", "g")
    with (
        kafka.fail("FindCoordinator", "COORDINATOR_NOT_AVAILABLE") as find_coordinator,
        kafka.fail("OffsetFetch", "COORDINATOR_LOAD_IN_PROGRESS") as offset_fetch,
    ):
        run("groups", "describe", "g")
    assert (find_coordinator.hits, offset_fetch.hits) == (1, 1)
