"""`tidings produce` with several requests in flight: order, repeats and the account."""

import re
import signal
import subprocess
import sys
from collections import Counter, defaultdict
from contextlib import ExitStack
from random import Random
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from tests.support.servers import brokers
from tests.support.servers.skipping import skip_if_missing
from tidings.cli import main
from tidings.client import producer
from tidings.client.loading import outgoing
from tidings.errors import Unavailable

pytestmark = pytest.mark.real

COUNT = 300
LINES = "".join(f"{number}\n" for number in range(1, COUNT + 1))


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(outgoing, "CHUNK_RECORDS", 10)
    monkeypatch.setattr(producer, "BATCH_RECORDS", 4)
    monkeypatch.setattr(producer, "RETRY_PAUSE_S", 0.001)


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


@pytest.fixture(scope="module")
def apache_kafka():
    with ExitStack() as stack:
        with skip_if_missing():
            broker = stack.enter_context(brokers.kafka(is_measured=False))
        yield broker


@pytest.fixture
def after_request(monkeypatch):
    """Return a list of functions, which get the producer and the leader after each request."""
    actions, produce = [], producer.Producer._produce

    async def produce_and_act(self, leader, queues):
        await produce(self, leader, queues)
        for action in actions:
            await action(self, leader)

    monkeypatch.setattr(producer.Producer, "_produce", produce_and_act)
    return actions


def stored(kafka):
    return [int(record.value) for record in kafka.records("orders")]


def number_in(text, pattern):
    return int(match[1]) if (match := re.search(pattern, text)) else 0


@pytest.mark.parametrize(
    ("setup", "expected"), [("usual", 5), ("no idempotence", 1), ("forgotten", 1)]
)
def test_batches_follow_each_other_only_if_the_broker_keeps_their_order(
    run, kafka, after_request, monkeypatch, setup, expected
):
    counts = []

    async def count(sender, _leader):
        counts.append(len(sender._requests))

    after_request.append(count)
    if setup == "no idempotence":
        kafka.fail("InitProducerId", "CLUSTER_AUTHORIZATION_FAILED")
    if setup == "forgotten":
        monkeypatch.setattr(producer, "KNOWN_S", -1)
    run("produce", "orders", stdin=LINES)
    assert (counts[:2], max(counts)) == ([1, 1], expected)
    assert stored(kafka) == [*range(1, COUNT + 1)]


def test_load_without_keys_continues_after_the_refused_line_is_removed(run, kafka):
    kafka.create_topic("orders", partitions=3, configs={"max.message.bytes": "1000"})
    invalid = LINES.replace("\n105\n", f"\n{105:02000}\n")
    error = run("produce", "orders", stdin=invalid, status=1).stderr
    position = re.search(r"--resume-at (\S+)\.\n", error)[1]
    run("produce", "orders", "--resume-at", position, stdin=LINES.replace("\n105\n", "\n"))
    assert sorted(stored(kafka)) == [*range(1, 105), *range(106, COUNT + 1)]
    assert position == "105"


@pytest.mark.parametrize("retry_timeout", ["0s", "60s"])
def test_connection_that_is_lost_behind_a_refused_batch_is_noticed(
    run, kafka, monkeypatch, retry_timeout
):
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    receive, lost = producer.Producer._receive, []

    async def lose_after_refusal(self, request):
        if self._queues[0].failure and not lost:
            lost.append(request)
            request.sent.response = AsyncMock(side_effect=Unavailable("the link is down"))
        await receive(self, request)

    monkeypatch.setattr(producer.Producer, "_receive", lose_after_refusal)
    lines = LINES.replace("\n21\n22\n", f"\n{21:0600}\n{22:0600}\n")
    fails = retry_timeout == "0s"
    result = run("produce", "orders", "--retry-timeout", retry_timeout, stdin=lines, status=fails)
    assert "the link is down" in result.stderr
    assert "Possibly" not in result.stderr
    assert stored(kafka) == [*range(1, 21 if fails else COUNT + 1)]


def test_invalid_line_in_a_pipe_waits_for_the_records_before_it(run, kafka):
    lines = "".join(f"k:{number:09}\n" for number in range(70_000)) + "no separator\n"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(outgoing, "CHUNK_RECORDS", 10_000)
        patch.setattr(producer, "BATCH_RECORDS", 10_000)
        error = run("produce", "orders", "-K:", stdin=lines, status=1).stderr
    assert "Possibly" not in error
    assert number_in(error, r"--resume-at (\d+)") - 1 == len(stored(kafka)) > 0


def load_with_faults(address, after_request, seed, refusals=()):
    """Repeat a load at its positions until it succeeds, and compare each account with the topic."""
    rng, topic = Random(seed), f"orders{seed}"

    def run(*arguments, stdin=None):
        return CliRunner().invoke(main, [*arguments, "-b", address], input=stdin)

    def read():
        rows = run("consume", topic, "--format", r"%p %s\n").stdout.splitlines()
        return [tuple(map(int, row.split())) for row in rows]

    async def disturb(sender, leader):
        if rng.random() < 0.04:
            if refusals and rng.random() < 0.7:
                rng.choice(refusals)()
            else:
                (await sender._cluster.broker(leader)).close()

    options = ["--partitions", str(rng.choice([1, 3])), "--config", "max.message.bytes=1000"]
    assert run("topics", "create", topic, *options).exit_code == 0
    keyed_share, skips = rng.choice([0, 0.5, 1]), rng.random() < 0.3
    keys = {n: f"k{n % 7}" if rng.random() < keyed_share else "" for n in range(1, COUNT + 1)}
    oversized = set(rng.sample(sorted(keys), 3))
    options = ["-K:", "-Z", "--retry-timeout", rng.choice(["0s", "60s"])]
    options += ["--skip-refused"] * skips
    after_request[:] = [disturb]
    position, repeats_max, before = "1", 0, 0
    for _ in range(100):
        lines = "".join(f"{keys[n]}:{n:0{2000 if n in oversized else 1}}\n" for n in keys)
        result = run("produce", topic, *options, "--resume-at", position, stdin=lines)
        records = read()
        acknowledged = number_in(result.stderr, r"(\d+) records? acknowledged")
        in_doubt = number_in(result.stderr, r"Possibly sent: (\d+)")
        assert acknowledged <= len(records) - before <= acknowledged + in_doubt, result.stderr
        if result.exit_code == 0:
            break
        repeats_max += len(records) - before - acknowledged
        before = len(records)
        position = re.search(r"--resume-at (\S+)\.|$", result.stderr)[1] or position
        if "--skip-refused" in result.stderr:
            oversized.remove(number_in(result.stderr, r"Error: line (\d+)"))
    counts = Counter(number for _, number in records)
    assert counts.keys() == keys.keys() - oversized
    assert counts.total() - len(counts) == repeats_max
    by_key = defaultdict(list)
    for number in counts:
        by_key[keys[number]].append(number)
    if len({partition for partition, _ in records}) > 1:
        by_key.pop("", None)
    assert all(numbers == sorted(numbers) for numbers in by_key.values())


@pytest.mark.parametrize("seed", range(24))
def test_account_matches_the_topic_after_random_faults(kafka, after_request, seed):
    refusals = [
        lambda: kafka.cut_before_reply("Produce"),
        lambda: kafka.fail("Produce", "NOT_ENOUGH_REPLICAS"),
        lambda: kafka.fail("Produce", "REQUEST_TIMED_OUT"),
        lambda: kafka.fail("Produce", "UNKNOWN_PRODUCER_ID"),
    ]
    load_with_faults(kafka.bootstrap_servers, after_request, seed, refusals)


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(16))
def test_account_matches_apache_kafka_after_random_faults(apache_kafka, after_request, seed):
    load_with_faults(apache_kafka.address, after_request, seed)


@pytest.mark.parametrize("signal_count", [1, 2])
def test_first_interrupt_waits_for_the_requests_in_flight(run, kafka, after_request, signal_count):
    requests = []

    async def interrupt(_sender, _leader):
        requests.append(None)
        for _ in range(signal_count if len(requests) == 12 else 0):
            signal.raise_signal(signal.SIGINT)

    after_request.append(interrupt)
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        error = run("produce", "orders", stdin=LINES, status=130).stderr
    finally:
        signal.signal(signal.SIGINT, handler)
    acknowledged = number_in(error, r"(\d+) records acknowledged")
    in_doubt = number_in(error, r"Possibly sent: (\d+)")
    assert number_in(error, r"--resume-at (\d+)") == acknowledged + 1
    assert bool(in_doubt) == (signal_count == 2)
    assert 0 < acknowledged <= len(stored(kafka)) <= acknowledged + in_doubt < COUNT


@pytest.mark.parametrize("tail", ["", "\n" * 900_000, "x" * 900_000], ids=["none", "blank", "part"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_refusal_is_reported_while_the_pipe_is_quiet(kafka, tail, encoding):
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    command = [sys.executable, "-m", "tidings", "produce", "orders", "-b", kafka.bootstrap_servers]
    pipes = dict.fromkeys(("stdin", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, bufsize=0, **pipes) as process:
        process.stdin.write(f"1\n{2:02000}\n{tail}".encode(encoding))
        assert process.wait(60) == 1
        assert b"--resume-at 2." in process.stderr.read()


def test_skipped_record_does_not_move_the_position_over_unsent_ones(run, kafka):
    kafka.create_topic("orders", partitions=2)
    lines = f"k:1\nk:2\nk:{'3' * 3_000_000}\nk:4\n"
    options = ("produce", "orders", "-K:", "--skip-refused")
    kafka.fail("Produce", "TOPIC_AUTHORIZATION_FAILED")
    error = run(*options, stdin=lines, status=1).stderr
    assert "line 3 is skipped" in error
    position = re.search(r"--resume-at (\S+)\.|$", error)[1] or "1"
    run(*options, "--resume-at", position, stdin=lines)
    assert stored(kafka) == [1, 2, 4]
