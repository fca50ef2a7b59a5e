"""No reader leaves out a record because an open transaction or a newer timestamp precedes it."""

import json
import subprocess
import sys
from datetime import UTC, datetime
from random import Random

import pyarrow.parquet as pq
import pytest
from confluent_kafka import Producer

from tests.support.servers.consoles import running_console
from tidings.data.sql import reader, table
from tidings.embedded import NewRecord

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    module_broker.reset(keep_clients=True)
    module_broker.create_topic("orders", 2)
    return module_broker


@pytest.fixture(scope="module")
def console(module_broker):
    with running_console("--broker", module_broker.bootstrap_servers) as running:
        yield running


def transactional(kafka, name):
    settings = {"transactional.id": name, "transaction.timeout.ms": 900_000, "log_level": 0}
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "linger.ms": 0} | settings)
    producer.init_transactions()
    producer.list_topics("orders")
    producer.begin_transaction()
    return producer


def send(producer, number, partition=0):
    producer.produce("orders", b'{"id": %d}' % number, partition=partition)
    assert producer.flush() == 0


def append(kafka, number, partition=0, timestamp_ms=None):
    record = NewRecord(b'{"id": %d}' % number, timestamp_ms=timestamp_ms)
    kafka.append("orders", [record], partition=partition)


def ids(lines):
    return sorted(json.loads(line)["id"] for line in lines)


def exported(run, tmp_path, *options):
    run("export", "orders", "--to", str(tmp_path / "a.parquet"), "--overwrite", *options)
    return sorted(
        value["id"] for value in pq.read_table(tmp_path / "a.parquet")["value"].to_pylist()
    )


def library_table(kafka, **options):
    rows = kafka._thread.with_log(lambda log: log.table("orders", **options))
    return sorted(value["id"] for value in rows["value"].to_pylist())


@pytest.mark.parametrize("seed", range(3))
def test_every_reader_has_exactly_the_committed_records(
    kafka, run, console, tmp_path, monkeypatch, seed
):
    for module, name in (reader, "FIRST_BYTES"), (reader, "MOST_BYTES"), (table, "FIRST_BYTES"):
        monkeypatch.setattr(module, name, 1 + 300 * seed)
    monkeypatch.setattr(table, "SAMPLED_RECORDS", 5)
    rng, states = Random(seed), {}
    forgotten = transactional(kafka, "forgotten")
    pending = {transactional(kafka, name): [] for name in "ab"}
    for number in range(60):
        producer, partition = rng.choice([None, *pending]), rng.randrange(2)
        if number in (10, 25):
            send(forgotten, number, number % 2)
        elif producer is None:
            append(kafka, number, partition)
        else:
            send(producer, number, partition)
            pending[producer].append(number)
        states[number] = "open" if producer or number in (10, 25) else ""
        if producer and pending[producer] and rng.random() < 0.4:
            state = rng.choice(["", "aborted"])
            (producer.abort_transaction if state else producer.commit_transaction)()
            states |= dict.fromkeys(pending[producer], state)
            pending[producer].clear()
            producer.begin_transaction()
    committed = [number for number, state in states.items() if not state]

    query = "select value.id from orders"
    assert ids(run("sql", "--json", query).stdout.splitlines()) == committed
    assert sorted(row["id"] for row in kafka.sql(query)) == committed
    assert exported(run, tmp_path) == library_table(kafka) == committed
    assert ids(record.value for record in kafka.records("orders")) == committed
    for options in [], ["--last=100"], ["--group=g", "--no-commit"]:
        result = run("consume", "orders", *options)
        assert (ids(result.stdout.splitlines()), result.stderr) == (committed, "")
    for order in "newest", "oldest":
        lines, _ = console.lines("orders", order=order, count=100)
        marks = {json.loads(line["value"]["text"])["id"]: line["transaction"] for line in lines}
        assert marks == states


def test_transaction_that_commits_during_a_query_stays_out_as_a_whole(kafka, run, monkeypatch):
    producer = transactional(kafka, "late")
    send(producer, 1)
    append(kafka, 2)
    sample = table.TopicTable._sample

    def commit_and_sample(self):
        send(producer, 3)
        producer.commit_transaction()
        return sample(self)

    monkeypatch.setattr(table.TopicTable, "_sample", commit_and_sample)
    assert ids(run("sql", "--json", "select value.id from orders").stdout.splitlines()) == [2]
    producer.begin_transaction()
    send(producer, 4)
    assert kafka.sql("select list(value.id) as ids from orders") == [{"ids": [1, 2, 3]}]


def test_reader_that_commits_stays_before_an_open_transaction(kafka, run, caplog):
    append(kafka, 1)
    producer = transactional(kafka, "slow")
    send(producer, 2)
    append(kafka, 3)
    result = run("consume", "orders", "--group=g", "--commit")
    assert ids(result.stdout.splitlines()) == [1]
    assert "orders 0: an open transaction starts at offset 1." in result.stderr

    async def read(log):
        return [record.value async for record in log.read("orders")]

    assert ids(kafka._thread.with_log(read)) == [1]
    assert "ends at offset 1, where an open transaction starts" in caplog.text
    producer.commit_transaction()
    assert ids(run("consume", "orders", "--group=g", "--commit").stdout.splitlines()) == [2, 3]


def test_follower_waits_for_an_open_transaction_and_says_so(kafka):
    producer = transactional(kafka, "slow")
    send(producer, 1)
    append(kafka, 2)
    program = "from tidings.cli import main; import tidings.cli.records.consume as c; "
    command = [sys.executable, "-c", f"{program}c.MAX_WAIT_MS = 1; main()", "consume", "orders"]
    with subprocess.Popen(
        [*command, "-f", "-n2", "-b", kafka.bootstrap_servers],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as follower:
        warning = follower.stderr.readline()
        producer.commit_transaction()
        assert ids(follower.stdout) == [1, 2]
    assert "orders 0: waiting for the end of an open transaction" in warning


def test_live_view_of_committed_records_gets_a_transaction_when_it_commits(kafka, console):
    producer = transactional(kafka, "slow")
    live = console.live("orders", committed=1)
    send(producer, 1)
    append(kafka, 2, partition=1)
    assert [record["partition"] for record in live()["records"]] == [1]
    producer.commit_transaction()
    append(kafka, 3)
    shown = [(record["partition"], record["offset"]) for record in live()["records"]]
    assert (0, 0) in shown


def test_time_range_selects_by_each_timestamp(kafka, run, tmp_path):
    start_ms = 1_800_000_000_000 - 10**10
    for number in 1, 5, 9, 2, 4, 8, 6, 7:
        append(kafka, number, timestamp_ms=start_ms + number)
    times = ["--from", str(start_ms + 4), "--until", str(start_ms + 7)]
    start, end = (datetime.fromtimestamp((start_ms + n) / 1000, UTC) for n in (4, 7))

    def consumed(*options):
        return ids(run("consume", "orders", *options).stdout.splitlines())

    assert consumed(*times) == consumed(*times, "--group=g", "--no-commit") == [4, 5, 6]
    assert exported(run, tmp_path, *times) == [4, 5, 6]
    assert library_table(kafka, start=start, end=end) == [4, 5, 6]
    assert consumed(*times[2:], "--last=2") == [4, 6]
    # A group that commits must not skip the records that it has not printed.
    assert consumed(*times, "--group=g", "--commit") == [5]
    assert consumed(*times, "--group=g", "--no-commit") == [2, 4, 6]
    assert consumed("--group=g", "--commit") == [2, 4, 6, 7, 8, 9]
