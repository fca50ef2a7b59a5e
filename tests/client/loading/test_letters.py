"""The job of a dead letter, and when two letters have the same job."""

import asyncio
from dataclasses import replace

import pytest

from tests.support.dead_letters import HEADERS, TIME_MS, share_letter, spring_place, text_place
from tidings.client import topic_search
from tidings.client.cluster import join
from tidings.client.consumer import ConsumedRecord
from tidings.client.errors import BrokerRefused
from tidings.client.loading import letters as module
from tidings.client.loading.letters import letter_in, letter_runs
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.protocol.batches.records import RecordFields

LATER_MS = TIME_MS + 1000
JOB = NewRecord(b"value", b"key", [("trace", b"1")], TIME_MS)


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    module_broker.create_topic("jobs", configs={"retention.ms": "-1"})
    return module_broker


def consumed(record, offset=0):
    time_ms = record.timestamp_ms or LATER_MS
    return ConsumedRecord(
        3, offset, RecordFields(time_ms, record.key, record.value, record.headers)
    )


def runs_of(kafka, records):
    async def read():
        host, port = kafka.bootstrap_servers.split(":")
        async with join((host, int(port))) as cluster:
            letters = [consumed(record, offset) for offset, record in enumerate(records)]
            return [run async for run in letter_runs(cluster, letters)]

    return asyncio.run(read())


def letters_of(kafka, *records):
    return [letter for run in runs_of(kafka, records) for letter in run]


def job_of(letter):
    _, key, value, headers = letter.record.fields
    own = [header for index, header in enumerate(headers) if index not in letter.failure.indexes]
    return NewRecord(value, key, own, TIME_MS)


def with_content(letter, job=JOB):
    return replace(letter, key=job.key, value=job.value)


def test_all_kinds_of_letters_have_the_same_job_and_id(kafka):
    kafka.append("jobs", [JOB])
    spring = [(name, b"jobs" if data == b"orders" else data) for name, data in HEADERS["Spring"]]
    spring = [(n, b"0" if n.endswith(("partition", "offset")) else data) for n, data in spring]
    letters = letters_of(
        kafka,
        share_letter("jobs", 0, JOB),
        share_letter("jobs", 0, JOB, copies=True, group="others"),
        with_content(share_letter("jobs", 0, JOB)),
        share_letter("jobs", 0),
        with_content(share_letter("jobs", 0)),
        NewRecord(JOB.value, JOB.key, [*JOB.headers, *spring]),
    )
    assert [*map(job_of, letters)] == [JOB] * 6
    assert [(one.record.partition, one.record.offset) for one in letters] == [
        (3, n) for n in range(6)
    ]
    assert {(one.record.fields.timestamp_ms, one.missing, one.doubt) for one in letters} == {
        (LATER_MS, None, None)
    }
    (job_id,) = {letter.job_id for letter in letters}
    assert 0 <= job_id < 2**63


@pytest.mark.parametrize(
    "other",
    [
        replace(JOB, timestamp_ms=TIME_MS - 1),
        replace(JOB, key=None),
        replace(JOB, key=b"keyv", value=b"alue"),
        replace(JOB, headers=[("trace", b"2")]),
    ],
)
def test_other_record_at_the_origin_is_never_the_job(kafka, other):
    kafka.append("jobs", [other])
    bare, copy = letters_of(
        kafka, share_letter("jobs", 0, JOB), with_content(share_letter("jobs", 0, JOB))
    )
    assert "another record has its offset" in bare.missing
    assert (bare.record.fields.value, bare.job_id) == (None, None)
    assert (job_of(copy), copy.missing) == (replace(JOB, headers=[]), None)


def test_newer_original_is_in_doubt_unless_the_letter_identifies_it(kafka):
    job = replace(JOB, timestamp_ms=LATER_MS + 1)
    kafka.append("jobs", [job])
    foreign, own = letters_of(kafka, share_letter("jobs", 0), share_letter("jobs", 0, job))
    assert "is newer than the letter" in foreign.doubt
    assert (job_of(foreign), foreign.job_id, foreign.missing) == (JOB, None, None)
    assert (job_of(own), own.doubt) == (JOB, None)


def test_missing_originals_do_not_stop_the_others(kafka, run):
    kafka.append("jobs", [JOB, JOB])
    run("topics", "purge", "jobs", "--before", "1", "--yes")
    origins = [("jobs", 0), ("jobs", 10**19 - 1), ("gone", 0), ("a b", 0), ("a" * 40_000, 0)]
    *missing, found = letters_of(kafka, *[share_letter(*each) for each in [*origins, ("jobs", 1)]])
    reasons = [letter.missing.rpartition(": ")[2] for letter in missing]
    assert reasons == ["it was deleted"] * 2 + ["its topic no longer exists"] * 3
    assert job_of(found) == JOB


def test_undecodable_original_is_missing(kafka, monkeypatch):
    def add_batch(columns, batch, base_offset, span):
        if base_offset == 0:
            raise InvalidRequest("the batch is malformed")
        return decode(columns, batch, base_offset, span)

    decode = topic_search.add_batch
    monkeypatch.setattr(topic_search, "add_batch", add_batch)
    kafka.append("jobs", [JOB])
    kafka.append("jobs", [JOB])
    first, second = letters_of(kafka, share_letter("jobs", 0), share_letter("jobs", 1))
    assert (first.missing.endswith("the batch is malformed"), job_of(second)) == (True, JOB)


def test_only_a_lasting_refusal_makes_an_original_missing(kafka):
    kafka.append("jobs", [JOB])
    kafka.fail("Fetch", "TOPIC_AUTHORIZATION_FAILED")
    assert "you lack the right to read" in letters_of(kafka, share_letter("jobs", 0))[0].missing
    kafka.fail("Fetch", "OFFSET_OUT_OF_RANGE")
    assert job_of(letters_of(kafka, share_letter("jobs", 0))[0]) == JOB
    kafka.fail("Fetch", "KAFKA_STORAGE_ERROR")
    with pytest.RaisesGroup(BrokerRefused):
        letters_of(kafka, share_letter("jobs", 0))


def test_runs_hold_a_bounded_size_of_originals(kafka, monkeypatch):
    monkeypatch.setattr(module, "RUN_BYTES_MAX", 10_000)
    jobs = [replace(JOB, value=bytes(20_000 if n == 7 else 3000 + n)) for n in range(20)]
    kafka.append("jobs", jobs)
    runs = runs_of(kafka, [share_letter("jobs", n, jobs[n]) for n in reversed(range(20))])
    assert [job_of(letter) for run in runs for letter in run] == jobs[::-1]
    assert max(map(len, runs)) <= 3


@pytest.mark.parametrize("job", [JOB, NewRecord(None, None, [("trace", b"1")], TIME_MS)])
def test_full_copy_needs_no_original(job):
    assert job_of(letter_in(consumed(share_letter("jobs", 0, job, copies=True)))) == job


def test_share_group_is_the_latest_origin_of_a_job_that_failed_before():
    job = replace(JOB, headers=HEADERS["Spring"])
    assert letter_in(consumed(share_letter("jobs", 0, job, copies=True))).failure.topics == ["jobs"]


def test_job_ids_differ_for_other_failed_records():
    def job_id(headers, time_ms=LATER_MS, value=b"value"):
        return letter_in(consumed(NewRecord(value, b"key", headers, time_ms))).job_id

    spring, retried = HEADERS["Spring"], HEADERS["Spring's retry topics"]
    connect, recreated = HEADERS["Kafka Connect"], replace(JOB, timestamp_ms=TIME_MS + 1)
    assert job_id(spring) == job_id(spring, LATER_MS + 1) == job_id(connect, TIME_MS)
    ids = [
        job_id(spring),
        job_id(spring, value=b"corrected"),
        job_id([*spring, *spring_place("kafka_dlt-original-")]),
        job_id([(n, bytes(8) if n.endswith("timestamp") else data) for n, data in spring]),
        job_id(retried),
        job_id([*retried, ("retry_topic-attempts", (5).to_bytes(4))]),
        job_id(connect),
        *(
            job_id(share_letter("jobs", offset, job, copies=True).headers)
            for offset, job in [(0, JOB), (1, JOB), (0, recreated)]
        ),
    ]
    assert len({*ids} - {None}) == len(ids)
    unclear = [*spring, *text_place("dead-letter-", b"later")]
    assert [job_id(()), job_id(unclear), job_id([("source_topic", b"jobs")])] == [None] * 3
