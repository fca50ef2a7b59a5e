"""Tests for the output of `consume`, and for piping it into `produce`."""

import json
import re
from collections.abc import Callable
from functools import partial

import msgspec
import pytest
from click.testing import Result
from confluent_kafka import Producer

from tidings.embedded import NewRecord
from tidings.protocol.batches.partitioning import partition_of
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real

KEYS = [b"customer-%d" % number for number in range(60)]

ORDERS = [
    NewRecord(b'{"total": 120, "city": "K\\u00f6ln"}', key=b"a", headers=[("source", b"web")]),
    NewRecord(b'{"total": 80, "city": "Bonn"}', key=b"b", timestamp_ms=1_700_000_000_000),
    NewRecord(b"\xff\x00", key=b"a"),
    NewRecord(None, key=b"b"),
]


@pytest.fixture
def kafka(module_broker: RunningBroker) -> RunningBroker:
    module_broker.reset()
    module_broker.create_topic("orders", partitions=3)
    for partition, order in enumerate(ORDERS):
        module_broker.append("orders", [order], partition=partition % 3)
    return module_broker


Run = Callable[..., Result]


def without_offsets(lines: str) -> list[dict[str, object]]:
    records = [msgspec.json.decode(line) for line in lines.splitlines()]
    return sorted(
        ({**line, "offset": 0} for line in records), key=lambda line: (line["partition"], str(line))
    )


def test_piping_a_topic_preserves_all_record_fields(run: Run, kafka: RunningBroker) -> None:
    lines = run("consume", "orders", "--json").stdout
    kafka.create_topic("copy", partitions=3)
    run("produce", "copy", "--json", stdin=lines)
    assert without_offsets(run("consume", "copy", "--json").stdout) == without_offsets(lines)
    kafka.create_topic("narrow")
    run("produce", "narrow", "--json", "--any-partition", stdin=lines)
    assert len(run("consume", "narrow", "--json").stdout.splitlines()) == 4


@pytest.mark.extended
@pytest.mark.parametrize("is_file", [True, False])
@pytest.mark.parametrize("byte", [b"\0", b"\xff"], ids=["escaped", "base64"])
def test_line_of_a_large_record_is_loaded(run, kafka, tmp_path, is_file, byte) -> None:
    values = [byte * 14_000_000, b"small", byte * 14_000_000]
    for topic in ("large", "copy"):
        kafka.create_topic(topic, configs={"max.message.bytes": "15000000"})
    kafka.append("large", values)
    (path := tmp_path / "dump").write_bytes(lines := run("consume", "large", "--json").stdout_bytes)
    run("produce", "copy", "--json", "--file", str(path) if is_file else "-", stdin=lines)
    assert [record.value == values[record.offset] for record in kafka.records("copy")] == [True] * 3


def test_timestamps_before_1970_are_copied(run, kafka) -> None:
    times_ms = [-(2**62), -5, 1_700_000_000_000]
    lines = "".join(json.dumps({"value": "a", "timestamp": each}) + "\n" for each in times_ms)
    run("produce", "old", "--json", stdin=lines)
    run("produce", "copy", "--json", stdin=run("consume", "old", "--json").stdout)
    assert [record.timestamp_ms for record in kafka.records("copy")] == times_ms


def test_timestamps_at_both_limits_are_refused_by_their_line(run) -> None:
    lines = "".join(f'{{"value": "a", "timestamp": {each}}}\n' for each in (-(2**63), 2**63 - 1))
    assert "Error: line 1: " in run("produce", "old", "--json", stdin=lines, status=1).stderr


def places(kafka, topic):
    return sorted((record.key, record.partition) for record in kafka.records(topic))


@pytest.fixture
def copy(run, kafka, tmp_path, request):
    """Return a function that copies 60 keys from four partitions, through a pipe or a file."""
    kafka.create_topic("old", partitions=4)
    kafka.append("old", [NewRecord(b"1", key) for key in KEYS])
    (path := tmp_path / "dump").write_text(lines := run("consume", "old", "--json").stdout)
    file = str(path) if request.param == "file" else "-"
    return partial(run, "produce", "new", "--json", "--file", file, stdin=lines)


both_ways = pytest.mark.parametrize("copy", ["file", "pipe"], indirect=True)


@both_ways
@pytest.mark.parametrize("count", [2, 3, 6, 8])
def test_keys_enter_another_number_of_partitions_by_their_hash(copy, kafka, count) -> None:
    kafka.create_topic("new", partitions=count)
    error = copy(status=1).stderr
    assert re.search(f"line 1 .* with 4 partitions, but new has {count}.* --any-partition", error)
    assert kafka.records("new") == []
    copy("--any-partition")
    assert places(kafka, "new") == sorted((key, partition_of(key, count)) for key in KEYS)


@both_ways
@pytest.mark.parametrize("count", [2, 6])
def test_advice_for_keeping_the_partitions_works_at_once(run, copy, kafka, count) -> None:
    kafka.create_topic("new", partitions=count)
    error = copy(status=1).stderr
    assert ("--keep-partitions" in error) == (count > 4)
    if count > 4:
        copy("--keep-partitions")
    else:
        assert "--partitions 4" in copy("--keep-partitions", "--resume-at", "60", status=1).stderr
        run(*error.split("`")[1].split()[1:])
        copy()
    assert places(kafka, "new") == places(kafka, "old")


@both_ways
@pytest.mark.parametrize(("count", "options"), [(1, []), (6, ["--partition", "0"])])
def test_one_partition_takes_all_keys(copy, kafka, count, options) -> None:
    kafka.create_topic("new", partitions=count)
    copy(*options)
    assert places(kafka, "new") == sorted((key, 0) for key in KEYS)


@pytest.mark.parametrize("select", [[], ["--partition", "1"], ["--last", "1"], ["--decode"]])
def test_line_has_the_partition_count_of_its_whole_topic(run, select) -> None:
    lines = run("consume", "orders", "--json", *select).stdout.splitlines()
    assert {json.loads(line)["partition_count"] for line in lines} == {3}


@pytest.mark.parametrize("fields", [{"key": "k"}, {"key": None, "partition_count": 2}])
def test_older_dump_and_records_without_keys_keep_their_partitions(run, kafka, fields) -> None:
    kafka.create_topic("new", partitions=6)
    run("produce", "new", "--json", stdin=json.dumps({"partition": 1, "value": "a", **fields}))
    assert [record.partition for record in kafka.records("new")] == [1]


def test_file_is_refused_whole_for_a_late_key_from_another_topic(run, kafka, tmp_path) -> None:
    kafka.create_topic("wide", partitions=5)
    kafka.append("wide", [NewRecord(b"1", b"k")], partition=0)
    kafka.create_topic("new", partitions=3)
    (path := tmp_path / "dump").write_text(run("consume", "orders", "wide", "--json").stdout)
    error = run("produce", "new", "--json", "--file", str(path), status=1).stderr
    assert ("Nothing was sent: line 5" in error, kafka.records("new")) == (True, [])


@pytest.mark.parametrize("has_offsets", [True, False])
@pytest.mark.parametrize("adds_partitions", [True, False])
def test_older_dump_stops_at_the_first_key_without_its_partition(
    run, kafka, has_offsets, adds_partitions
) -> None:
    kafka.create_topic("narrow", partitions=2)
    lines = "".join(
        json.dumps(
            {"partition": partition, "key": f"k{partition}", "value": str(number)}
            | ({"offset": number} if has_offsets else {})
        )
        + "\n"
        for number, partition in enumerate([0, 1, 2, 0, 2])
    )
    error = run("produce", "narrow", "--json", stdin=lines, status=1).stderr
    assert sorted(record.value for record in kafka.records("narrow")) == [b"0", b"1"]
    options = re.search(r"--resume-at \S+(?=\.\n)", error)[0].split()
    if adds_partitions:
        run("topics", "alter", "narrow", "--partitions", "3")
    else:
        options.append("--any-partition")
    run("produce", "narrow", "--json", *options, stdin=lines)
    copies = sorted(kafka.records("narrow"), key=lambda record: record.value)
    assert [int(record.value) for record in copies] == [0, 1, 2, 3, 4]
    assert ([record.partition for record in copies] == [0, 1, 2, 0, 2]) == adds_partitions


@pytest.mark.parametrize("is_file", [True, False])
@pytest.mark.parametrize(("key", "partitions"), [("k", [0, 0, 0, 0]), (None, [0, 1, 0, 1])])
def test_fewer_partitions_take_records_whose_keys_cannot_be_misplaced(
    run, kafka, tmp_path, *, is_file, key, partitions
) -> None:
    kafka.create_topic("narrow", partitions=max(partitions) + 1)
    lines = "".join(json.dumps({"partition": n, "key": key, "value": n}) + "\n" for n in range(4))
    (path := tmp_path / "dump").write_text(lines)
    run("produce", "narrow", "--json", "--file", str(path) if is_file else "-", stdin=lines)
    copies = sorted(kafka.records("narrow"), key=lambda record: record.value)
    assert [record.partition for record in copies] == partitions


def test_last_option_returns_newest_matches_across_partitions(run: Run, kafka) -> None:
    kafka.create_topic("news", partitions=3)
    for number in range(30):
        record = NewRecord(b'{"n": %d}' % number, timestamp_ms=1000 + number)
        kafka.append("news", [record], partition=number * number % 3)

    def last(*options: str) -> list[int]:
        lines = run("consume", "news", "--last", *options).stdout.splitlines()
        return [msgspec.json.decode(line)["n"] for line in lines]

    assert last("4") == [26, 27, 28, 29]
    assert last("2", "--where", "value.n < 10") == [8, 9]
    assert last("2", "--partition", "0") == [24, 27]
    assert last("100") == list(range(30))


@pytest.mark.parametrize("options", [[], ["--follow", "--count", "5"]])
def test_several_topics_are_read_together(run: Run, kafka: RunningBroker, options) -> None:
    kafka.create_topic("news")
    kafka.append("news", [b"hello"])
    lines = run("consume", "orders", "news", "--json", "--group", "g", *options).stdout
    topics = [msgspec.json.decode(line)["topic"] for line in lines.splitlines()]
    assert sorted(topics) == ["news", *["orders"] * 4]
    assert kafka.committed("g", "news") == {0: 1}
    assert kafka.committed("g", "orders") == {0: 2, 1: 1, 2: 1}


CHEAP = "/*+ allow_null(value) */ value.total < 100"
"""One value of the topic is not an object."""


@pytest.mark.parametrize(
    ("options", "values"),
    [
        (["--key", "b"], ["", '{"total": 80, "city": "Bonn"}']),
        (["--grep", "köln"], ['{"total": 120, "city": "K\\u00f6ln"}']),
        (["--grep", 'bonn "total":80'], ['{"total": 80, "city": "Bonn"}']),
        (["--grep", "SOURCE: web"], ['{"total": 120, "city": "K\\u00f6ln"}']),
        (["--where", CHEAP], ['{"total": 80, "city": "Bonn"}']),
        (["--where", "headers.source = web", "--where", CHEAP], []),
        (["--where", "value.total > 1", "--count", "1"], ['{"total": 120, "city": "K\\u00f6ln"}']),
    ],
)
def test_filters_select_printed_records(run: Run, options: list[str], values: list[str]) -> None:
    assert sorted(run("consume", "orders", *options).stdout.splitlines()) == values


def test_format_string_uses_kcat_placeholders(run: Run) -> None:
    result = run("consume", "orders", "--key", "b", "--format", r"%t/%p@%o %k=%s (%S) %% %T\n")
    assert "orders/1@0 b={" in result.stdout
    assert "(29) % 1700000000000\n" in result.stdout
    assert "Unknown field %x" in run("consume", "orders", "--format", "%x", status=2).stderr


@pytest.mark.parametrize("options", [[], ["--decode"], ["--last", "3"]])
def test_size_of_null_is_minus_one_as_in_kcat(run, kafka, options) -> None:
    kafka.create_topic("sizes")
    kafka.append("sizes", [NewRecord(b"", b"a"), NewRecord(None, b""), NewRecord(b"xy", None)])
    assert run("consume", "sizes", "--format", "%K/%S ", *options).stdout == "1/0 0/-1 -1/2 "


@pytest.mark.parametrize(
    "line", ["7", '{"value": 1, "key": {"base64": "?"}}', '{"partition": "x"}', '{"value": "a"']
)
def test_invalid_record_line_is_reported(run: Run, line: str) -> None:
    result = run("produce", "orders", "--json", stdin='{"value": "a"}\n' + line, status=1)
    assert "line 2 is not a record" in result.stderr


def test_consume_reads_committed_records_by_default(run: Run, kafka: RunningBroker) -> None:
    kafka.create_topic("ledger")
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": "books"}
    producer = Producer(settings)
    producer.init_transactions()
    for end_transaction in (producer.abort_transaction, producer.commit_transaction, None):
        producer.begin_transaction()
        producer.produce("ledger", end_transaction.__name__ if end_transaction else "open")
        producer.flush()
        if end_transaction:
            end_transaction()
    result = run("consume", "ledger")
    assert result.stdout == "commit_transaction\n"
    assert run("consume", "ledger", "--last", "2").stdout == result.stdout
    assert result.stderr == ""
    uncommitted = run("consume", "ledger", "--uncommitted").stdout
    assert uncommitted.split() == ["abort_transaction", "commit_transaction", "open"]
    producer.abort_transaction()


def test_empty_key_or_value_can_be_sent_as_null(run: Run, kafka: RunningBroker) -> None:
    run("produce", "nulls", "-K:", "-Z", stdin="a:\n:b\nc:d\n")
    run("produce", "nulls", "-K:", stdin="a:\n")
    records = [(record.key, record.value) for record in kafka.records("nulls")]
    assert records == [(b"a", None), (None, b"b"), (b"c", b"d"), (b"a", b"")]


@pytest.mark.parametrize(
    ("options", "printed"),
    [
        (["--until", "2"], "0\n1\n"),
        (["--from", "1", "--until", "2023-11-14T22:13:23Z"], "1\n2\n"),
        (["--last", "1", "--until", "3"], "2\n"),
        (["--until", "2999-01-01T00:00Z"], "0\n1\n2\n3\n"),
        (["--from", "3", "--until", "1"], ""),
    ],
)
def test_consume_stops_before_an_offset_or_time(run, kafka, options, printed) -> None:
    kafka.create_topic("timed")
    start_ms = 1_700_000_000_000
    kafka.append(
        "timed", [NewRecord(b"%d" % n, timestamp_ms=start_ms + 1000 * n) for n in range(4)]
    )
    result = run("consume", "timed", *options)
    assert (result.stdout, result.stderr) == (printed, "")
