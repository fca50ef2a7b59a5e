"""Tests for `tidings produce` under broker failures: retries, resuming and partitioning."""

import json
import re

import pytest

from tidings.client import producer
from tidings.client.loading import loader, outgoing

pytestmark = pytest.mark.real

LINES = [str(number) for number in range(100)]
INPUT = "\n".join(LINES) + "\n"


@pytest.fixture
def kafka(module_broker, monkeypatch):
    monkeypatch.setattr(outgoing, "CHUNK_RECORDS", 30)
    monkeypatch.setattr(producer, "BATCH_RECORDS", 4)
    monkeypatch.setattr(producer, "RETRY_PAUSE_S", 0.01)
    module_broker.reset()
    return module_broker


def stored(kafka) -> list[str]:
    return [record.value.decode() for record in kafka.records("orders")]


def after_first_chunk(monkeypatch, action) -> None:
    start = loader.Loader.start

    async def start_and_act(self, chunk) -> None:
        await start(self, chunk)
        if self.records_read == len(chunk):
            await self.flush()
            action()

    monkeypatch.setattr(loader.Loader, "start", start_and_act)


@pytest.mark.parametrize(
    "fault",
    [
        lambda kafka: kafka.cut_before_reply("Produce", times=3),
        lambda kafka: kafka.cut("Produce", times=3),
        lambda kafka: kafka.fail("Produce", "NOT_LEADER_OR_FOLLOWER", times=3),
        lambda kafka: kafka.fail("Produce", "UNKNOWN_PRODUCER_ID", times=1),
        lambda kafka: kafka.restart(),
    ],
    ids=["lost response", "lost request", "new leader", "expired producer", "restart"],
)
def test_produce_survives_fault_without_duplicates(run, kafka, monkeypatch, fault) -> None:
    after_first_chunk(monkeypatch, lambda: fault(kafka))
    result = run("produce", "orders", stdin=INPUT)
    assert "Retrying for 60 s" in result.stderr
    assert "100 records acknowledged" in result.stderr
    assert stored(kafka) == LINES


def test_oversized_batch_is_split_after_lost_response(run, kafka) -> None:
    kafka.create_topic("orders", configs={"max.message.bytes": "1000"})
    lines = [line * 400 for line in LINES[:8]]
    fault = kafka.cut_before_reply("Produce")
    run("produce", "orders", stdin="\n".join(lines) + "\n")
    assert (fault.hits, stored(kafka)) == (1, lines)


def test_lost_response_is_not_retried_without_idempotence(run, kafka, monkeypatch) -> None:
    kafka.fail("InitProducerId", "CLUSTER_AUTHORIZATION_FAILED")
    after_first_chunk(monkeypatch, lambda: kafka.cut_before_reply("Produce", times=1))
    result = run("produce", "orders", stdin=INPUT, status=1)
    assert "Possibly sent: 4 of lines 31 to 34" in result.stderr
    assert "--resume-at 31. That may store 4 records twice." in result.stderr
    assert stored(kafka) == LINES[:34]


def test_produce_can_be_resumed_after_retry_timeout(run, kafka, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        after_first_chunk(patch, lambda: kafka.fail("Produce", "NOT_ENOUGH_REPLICAS", times=1000))
        result = run("produce", "orders", "--retry-timeout", "100ms", stdin=INPUT, status=1)
    assert "send the same input with --resume-at 31.\n" in result.stderr
    kafka.clear_faults()
    run("produce", "orders", "--resume-at", "31", stdin=INPUT)
    assert stored(kafka) == LINES
    assert (
        "past the end" in run("produce", "orders", "--resume-at=102", stdin=INPUT, status=1).stderr
    )


def test_resume_position_is_tracked_per_partition(run, kafka) -> None:
    kafka.create_topic("orders", partitions=3, configs={"max.message.bytes": "1000"})
    records = [{"key": line if int(line) % 5 else None, "value": line} for line in LINES]
    invalid, positions, options = [33, 41], [], []
    while True:
        lines = [
            record | {"value": "x" * 2000} if index in invalid else record
            for index, record in enumerate(records)
        ]
        stdin = "\n".join(map(json.dumps, lines)) + "\n"
        result = run("produce", "orders", "--json", *options, stdin=stdin, status=bool(invalid))
        if not invalid:
            break
        invalid.pop(0)
        positions += re.findall(r"--resume-at (\S+)\.", result.stderr)
        options = ["--resume-at", positions[-1]]
    assert "," in positions[0], "expected a position for each partition"
    assert sorted(stored(kafka), key=int) == LINES


@pytest.mark.parametrize("retry_timeout", ["60s", "0s"])
def test_keyed_file_survives_a_fault_between_the_requests_of_a_chunk(
    run, kafka, monkeypatch, tmp_path, retry_timeout
) -> None:
    kafka.create_topic("orders", partitions=20)
    monkeypatch.setattr(producer, "REQUEST_BYTES", 200)
    ask, requests = producer.Producer._ask, []

    async def ask_and_fail(self, leader, batches):
        requests.append(sum(batch.size_bytes for batch in batches.values()))
        for batch in batches.values():
            assert len(batch.delivery.sizes) > outgoing.CHUNK_RECORDS, "the chunks were not joined"
        if len(requests) == 3:
            kafka.fail("Produce", "NOT_ENOUGH_REPLICAS", times=1)
        return await ask(self, leader, batches)

    monkeypatch.setattr(producer.Producer, "_ask", ask_and_fail)
    file = tmp_path / "keyed.txt"
    file.write_text("".join(f"k{int(line) % 30}:{line}\n" for line in LINES))
    command = "produce", "orders", "-K", ":", "--file", str(file)
    result = run(*command, "--retry-timeout", retry_timeout, status=retry_timeout == "0s")
    if retry_timeout == "0s":
        monkeypatch.setattr(producer.Producer, "_ask", ask)
        run(*command, "--resume-at", re.search(r"--resume-at (\S+)\.", result.stderr)[1])
    assert max(requests) <= 200
    assert sorted(stored(kafka), key=int) == LINES
    for key in range(30):
        values = [line for line in stored(kafka) if int(line) % 30 == key]
        assert values == sorted(values, key=int)


def test_keyless_records_spread_across_partitions_between_runs(run, kafka) -> None:
    kafka.create_topic("orders", partitions=50)
    for line in LINES[:8]:
        run("produce", "orders", stdin=line)
    assert len({record.partition for record in kafka.records("orders")}) > 1
