"""Injected trouble matches Apache Kafka on the wire, and occurs only where it could in Kafka."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock, patch

import pytest
from kio.schema.errors import ErrorCode

from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.raw_client import (
    TIMEOUT_S,
    batch_of,
    call,
    fetch,
    frame_of,
    leader_of,
    produce,
)
from tidings.embedded import NewRecord
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.batches.record_batch import read_header
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.rejoins import REPEATED_COMMITS_MAX
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import What
from tidings.trouble.injection import injector
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.planning.plan import BASELINE, Plan
from tidings.trouble.planning.seeds import choose_seeds
from tidings.trouble.supervision.feeder import Feeder

pytestmark = pytest.mark.real

NEW_LEADER = kind_named("new leader", "NOT_LEADER_OR_FOLLOWER")

JOIN = {
    "group_id": "billing",
    "protocol_type": "consumer",
    "session_timeout": 30_000,
    "rebalance_timeout": 60_000,
    "protocols": [{"name": "range", "metadata": b""}],
}


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


def start_run(kafka: RunningBroker, scope: Scope = UNLIMITED, partitions=1, **configs: str) -> str:
    """Start a run with the topic `orders`; return the address of its leader."""
    kafka.begin_trouble(Plan(1), scope=scope)
    kafka.reset()
    configs = {name.replace("_", "."): value for name, value in configs.items()}
    kafka.create_topic("orders", partitions, configs=configs)
    return leader_of(kafka.bootstrap_servers, "orders")[0]


def test_leader_change_bumps_epoch_and_old_leader_rejects_requests(kafka: RunningBroker) -> None:
    with forced(NEW_LEADER, position=2):
        old_leader = start_run(kafka)
        assert produce(old_leader, "orders", batch_of(b"1")) == {0: 0}
        assert produce(old_leader, "orders", batch_of(b"2")) == {
            0: ErrorCode.not_leader_or_follower
        }
        new_leader, epoch = leader_of(old_leader, "orders")
        assert (new_leader != old_leader, epoch) == (True, 1)
        assert produce(old_leader, "orders", batch_of(b"2")) == {
            0: ErrorCode.not_leader_or_follower
        }
        assert produce(new_leader, "orders", batch_of(b"2")) == {0: 0}

        response = fetch(old_leader, "orders")
        assert response.error_code == ErrorCode.not_leader_or_follower
        assert (bytes(response.records), response.high_watermark) == (b"", -1)
        assert fetch(new_leader, "orders", epoch=0).error_code == ErrorCode.fenced_leader_epoch
        assert fetch(new_leader, "orders", epoch=2).error_code == ErrorCode.unknown_leader_epoch
        batches = batches_of(bytes(fetch(new_leader, "orders", epoch=1).records))
        assert [read_header(batch).leader_epoch for _, batch in batches] == [0, 1]

        def epoch_end(epoch: int) -> tuple[int, int]:
            partitions = [{"current_leader_epoch": 1, "leader_epoch": epoch}]
            topics = [{"topic": "orders", "partitions": partitions}]
            (entry,) = (
                call(new_leader, "offset_for_leader_epoch", 3, topics=topics).topics[0].partitions
            )
            return entry.leader_epoch, entry.end_offset

        assert [epoch_end(epoch) for epoch in range(3)] == [(0, 1), (1, 2), (-1, -1)]
        topics = [{"name": "orders", "partitions": [{"current_leader_epoch": 1, "timestamp": -1}]}]
        (latest,) = call(new_leader, "list_offsets", 5, topics=topics).topics[0].partitions
        assert (latest.offset, latest.leader_epoch) == (2, 1)

        kafka.restart()
        assert leader_of(kafka.bootstrap_servers, "orders")[1] == 1


@pytest.mark.parametrize(
    ("name", "variant", "stored"),
    [
        ("refused write", "NOT_ENOUGH_REPLICAS", [b"2"]),
        ("unconfirmed write", "REQUEST_TIMED_OUT", [b"1", b"2"]),
    ],
)
def test_error_affects_one_partition_of_a_request(kafka, name, variant, stored) -> None:
    with forced(kind_named(name, variant)):
        address = start_run(kafka, partitions=2)
        kafka.record()
        codes = produce(address, "orders", batch_of(b"1"), batch_of(b"2"))
    assert codes == {0: ErrorCode[variant.lower()], 1: 0}
    assert [record.value for record in kafka.records("orders")] == stored
    refusals = [event.words for event in kafka.history() if event.what is What.REFUSED]
    assert refusals == [f"Produce: {variant}"]


@pytest.mark.parametrize(
    ("name", "variant", "request_fields", "configs"),
    [
        ("refused write", "NOT_ENOUGH_REPLICAS", {"acks": 1}, {}),
        ("refused write", "NOT_ENOUGH_REPLICAS", {}, {"min_insync_replicas": "1"}),
        ("refused write", "CONCURRENT_TRANSACTIONS", {}, {}),
        ("refused write", "CORRUPT_MESSAGE", {}, {}),
        ("unconfirmed write", "REQUEST_TIMED_OUT", {"acks": 1}, {}),
        ("unconfirmed write", "NOT_ENOUGH_REPLICAS_AFTER_APPEND", {}, {"min_insync_replicas": "1"}),
        ("new leader", "KAFKA_STORAGE_ERROR", {"version": 3}, {}),
        ("new leader", "UNKNOWN_TOPIC_ID", {}, {}),
    ],
)
def test_error_impossible_in_kafka_is_not_injected(
    kafka, name, variant, request_fields, configs
) -> None:
    with forced(kind_named(name, variant)):
        address = start_run(kafka, **configs)
        assert produce(address, "orders", batch_of(b"1"), **request_fields) == {0: 0}
    assert kafka.trouble() == []


@pytest.mark.parametrize(("lag_ms", "count"), [("0", 1), ("604800000", 4)])
def test_compaction_respects_the_minimum_lag(kafka, lag_ms, count) -> None:
    with forced(kind_named("just compacted")):
        address = start_run(kafka, cleanup_policy="compact", min_compaction_lag_ms=lag_ms)
        for number in range(4):
            kafka.append("orders", [NewRecord(b"%d" % number, key=b"apples")])
        batches = batches_of(bytes(fetch(address, "orders").records))
    assert sum(read_header(batch).record_count for _, batch in batches) == count
    assert len(kafka.trouble()) == (lag_ms == "0")


@pytest.mark.parametrize("is_forced", [False, True])
def test_small_fetch_returns_one_batch(kafka: RunningBroker, is_forced: bool) -> None:
    with forced(*[kind_named("small batches")] * is_forced):
        address = start_run(kafka)
        for value in (b"1", b"2"):
            kafka.append("orders", [value])
        batches = list(batches_of(bytes(fetch(address, "orders").records)))
    assert len(batches) == (1 if is_forced else 2)


@pytest.mark.parametrize(("known_bugs", "offset_count"), [(False, 1), (True, 2)])
def test_multi_offset_empty_batch_requires_known_bugs_option(kafka, known_bugs, offset_count):
    with forced(kind_named("empty batches")):
        address = start_run(kafka, Scope(triggers_known_bugs=known_bugs))
        Feeder(kafka.thread, [Input("orders", [NewRecord(b"value", b"key")] * 4)])
        batches = batches_of(bytes(fetch(address, "orders").records))
    (empty,) = [header for _, batch in batches if not (header := read_header(batch)).record_count]
    assert empty.last_offset_delta + 1 == offset_count


def test_request_pipelined_after_cut_request_is_lost(kafka: RunningBroker) -> None:
    def frame(value: bytes) -> bytes:
        topics = [{"name": "orders", "partition_data": [{"records": batch_of(value)}]}]
        request = frame_of("produce", 8, "app", {"acks": -1, "topic_data": topics})
        return len(request).to_bytes(4) + request

    with forced(kind_named("cut connection")):
        address = start_run(kafka)
        host, _, port = address.partition(":")
        with socket.create_connection((host, int(port)), TIMEOUT_S) as connection:
            connection.sendall(frame(b"1") + frame(b"2"))
            assert connection.recv(1) == b""
        produce(address, "orders", batch_of(b"3"))
    assert [record.value for record in kafka.records("orders")] == [b"3"]


def join(address: str) -> dict[str, object]:
    """Join the group as its only member, and return the fields that identify the member."""
    joined = call(address, "join_group", 3, **JOIN)
    member = {"group_id": "billing", "member_id": joined.member_id}
    member["generation_id"] = joined.generation_id
    call(address, "sync_group", 2, **member)
    return member


@pytest.mark.parametrize(
    ("variant", "scope", "is_rejected"),
    [
        ("COORDINATOR_NOT_AVAILABLE", UNLIMITED, True),
        ("COORDINATOR_NOT_AVAILABLE", Scope(exempt_groups=("bill*",)), False),
        ("COORDINATOR_LOAD_IN_PROGRESS", UNLIMITED, False),
    ],
)
def test_heartbeat_error_skips_exempt_group_and_loading_coordinator(
    kafka, variant, scope, is_rejected
) -> None:
    with forced(kind_named("refused group request", variant, At.HEARTBEAT)):
        address = start_run(kafka, scope)
        response = call(address, "heartbeat", 2, **join(address))
    assert bool(response.error_code) == is_rejected


def test_broker_restart_can_also_fail_first_retry(kafka: RunningBroker) -> None:
    with forced(kind_named("restarted broker", "fails retry: True")):
        address = start_run(kafka)
        for _ in range(2):
            with pytest.raises(EOFError):
                produce(address, "orders", batch_of(b"1"))
        assert produce(address, "orders", batch_of(b"1")) == {0: 0}
    assert len(kafka.records("orders")) == 2


def test_old_coordinator_keeps_returning_not_coordinator(kafka: RunningBroker) -> None:
    def coordinator() -> str:
        node = call(kafka.bootstrap_servers, "find_coordinator", 2, key="billing")
        return f"{node.host}:{node.port}"

    with forced(kind_named("moved coordinator", at=At.JOIN)):
        start_run(kafka)
        old = coordinator()
        codes = [call(old, "join_group", 3, **JOIN).error_code for _ in range(2)]
        assert codes == [ErrorCode.not_coordinator] * 2
        topics = [{"name": "orders", "partition_indexes": [0]}]
        offsets = call(old, "offset_fetch", 1, group_id="billing", topics=topics)
        (entry,) = offsets.topics[0].partitions
        assert (entry.error_code, entry.committed_offset) == (ErrorCode.not_coordinator, -1)
        assert call(coordinator(), "join_group", 3, **JOIN).error_code == ErrorCode.none


@pytest.mark.parametrize(
    ("software", "scope", "is_rejected"),
    [
        ("sarama", UNLIMITED, True),
        ("librdkafka", UNLIMITED, False),
        ("librdkafka", Scope(triggers_known_bugs=True), True),
    ],
)
def test_librdkafka_hang_trigger_is_opt_in(kafka, software, scope, is_rejected) -> None:
    with forced(kind_named("moved coordinator", at=At.OFFSET_FETCH)):
        address = start_run(kafka, scope)
        call(address, "api_versions", 3, client_software_name=software, client_software_version="2")
        call(address, "join_group", 3, **JOIN)
        response = call(address, "offset_fetch", 5, group_id="billing", topics=[])
    assert bool(response.error_code) == is_rejected


def test_lost_commit_is_not_applied_and_member_is_removed(kafka: RunningBroker) -> None:
    topics = [{"name": "orders", "partitions": [{"committed_offset": 1}]}]
    with forced(kind_named("lost commit")):
        address = start_run(kafka)
        member = join(address)
        commit = {**member, "generation_id_or_member_epoch": member["generation_id"]}
        with pytest.raises(EOFError):
            call(address, "offset_commit", 6, **commit, topics=topics)
        assert call(address, "heartbeat", 2, **member).error_code == ErrorCode.unknown_member_id
    assert kafka.committed("billing", "orders") == {}


def test_batch_cannot_overtake_batch_rejected_as_corrupt(kafka) -> None:
    with forced(kind_named("refused write", "CORRUPT_MESSAGE")):
        address = start_run(kafka)
        software = {"client_software_name": "apache-kafka-java", "client_software_version": "4"}
        call(address, "api_versions", 3, **software)
        batches = [batch_of(b"%d" % sequence, (7, 0, sequence)) for sequence in (0, 1, 0, 1)]
        codes = [produce(address, "orders", batch)[0] for batch in batches]
    assert codes[:2] == [ErrorCode.corrupt_message, ErrorCode.not_leader_or_follower]
    assert [record.value for record in kafka.records("orders")] == [b"0", b"1"]


def test_evicted_fetch_session_rejects_the_next_incremental_fetch(kafka) -> None:
    topics = [{"topic": "orders", "partitions": [{"partition_max_bytes": 2**20}]}]
    with forced(kind_named("evicted fetch session")):
        address = start_run(kafka)
        kafka.append("orders", [b"1"])
        session_id = call(address, "fetch", 11, session_epoch=0, topics=topics).session_id
        rejected = call(address, "fetch", 11, session_id=session_id, session_epoch=1)
        full = call(address, "fetch", 11, session_id=session_id, session_epoch=0, topics=topics)
    assert rejected.error_code == ErrorCode.fetch_session_id_not_found
    assert (full.error_code, full.session_id) == (ErrorCode.none, 0)
    assert full.responses[0].partitions[0].records


@pytest.mark.parametrize(
    ("handshake_version", "fetch_version", "scope", "is_chosen"),
    [
        pytest.param(0, 11, UNLIMITED, True, id="aiokafka"),
        pytest.param(0, 10, UNLIMITED, False, id="kafka-go"),
        pytest.param(2, 11, UNLIMITED, False, id="KafkaJS"),
        pytest.param(2, 11, Scope(triggers_known_bugs=True), True, id="KafkaJS, known bugs"),
    ],
)
def test_empty_batches_are_chosen_only_for_compatible_clients(
    kafka, handshake_version, fetch_version, scope, is_chosen
) -> None:
    def write_input(plan: Plan) -> list[str]:
        kafka.begin_trouble(plan, scope=scope)
        kafka.reset()
        Feeder(kafka.thread, [Input("orders", [NewRecord(b"value", b"key")])])
        return [event.kind for event in kafka.trouble()]

    write_input(BASELINE)
    call(kafka.bootstrap_servers, "api_versions", handshake_version)
    fetch(kafka.bootstrap_servers, "orders", version=fetch_version)
    seeds = choose_seeds(kafka.opportunities(), 4)
    kinds = {kind for seed in seeds for kind in write_input(Plan(seed))}
    assert "compacted input" in kinds
    assert ("empty batches" in kinds) == is_chosen


@pytest.mark.parametrize(("step", "is_overdue"), [(0, True), (1, False)], ids=["idle", "busy"])
def test_repeating_commit_instead_of_rejoining_marks_member_overdue(kafka, step, is_overdue):
    with forced(), patch.object(injector, "asyncio", AsyncMock()) as clock:
        address = start_run(kafka)
        member = join(address)
        with ThreadPoolExecutor() as pool:
            pool.submit(call, address, "join_group", 3, **JOIN)
            while not call(address, "heartbeat", 2, **member).error_code:
                pass
            member["generation_id_or_member_epoch"] = member.pop("generation_id")
            for number in range(REPEATED_COMMITS_MAX + 2):
                topics = [{"name": "orders", "partitions": [{"committed_offset": number * step}]}]
                call(address, "offset_commit", 6, **member, topics=topics)
            was_overdue = kafka.thread.trouble.is_rejoin_overdue
            call(address, "join_group", 3, **JOIN, member_id=member["member_id"])
    assert clock.sleep.called == is_overdue
    assert (was_overdue, kafka.thread.trouble.is_rejoin_overdue) == (is_overdue, False)


def test_member_id_is_dropped_after_client_rejoins_as_new_member(kafka) -> None:
    with forced(kind_named("cut join")):
        address = start_run(kafka)
        member_id = call(address, "join_group", 5, **JOIN).member_id
        with pytest.raises(EOFError):
            call(address, "join_group", 5, **JOIN, member_id=member_id)
        assert call(address, "join_group", 5, **JOIN).error_code == ErrorCode.member_id_required
        response = call(address, "join_group", 5, **JOIN, member_id=member_id)
    assert response.error_code == ErrorCode.unknown_member_id


@pytest.mark.parametrize(
    "scope",
    [
        Scope(exempt_clients=("a*",)),
        Scope(exempt_topics=("orders",)),
        Scope(excluded_kinds=frozenset({"new leader"})),
    ],
)
def test_scope_exemptions_prevent_trouble(kafka: RunningBroker, scope: Scope) -> None:
    with forced(NEW_LEADER):
        assert produce(start_run(kafka, scope), "orders", batch_of(b"1")) == {0: 0}
    assert kafka.trouble() == []


def test_exempt_client_is_served_by_the_old_leader(kafka: RunningBroker) -> None:
    with forced(NEW_LEADER):
        old = start_run(kafka, Scope(exempt_clients=("test",)))
        with kafka.without_trouble():
            assert produce(old, "orders", batch_of(b"1")) == {0: 0}
        assert produce(old, "orders", batch_of(b"2")) == {0: ErrorCode.not_leader_or_follower}
        assert produce(old, "orders", batch_of(b"3"), client_id="test") == {0: 0}


def test_history_distinguishes_retry_from_reused_sequence_number(kafka: RunningBroker) -> None:
    with forced():
        address = start_run(kafka)
        recorder = kafka.record()
        for value in (b"first", b"first", b"other"):
            assert produce(address, "orders", batch_of(value, (7, 0, 0))) == {0: 0}
    written, retry, reuse = recorder.events
    assert (written.what, retry.what, reuse.what) == (What.PRODUCED, *[What.DEDUPLICATED] * 2)
    assert ("a retry" in retry.words, "reused" in reuse.words) == (True, True)


@pytest.mark.parametrize(
    ("name", "producers", "advice"),
    [
        ("lost acknowledgement", [(-1, -1, -1), (-1, -1, -1)], "enable.idempotence"),
        ("lost acknowledgement", [(7, 0, 0), (7, 0, 0)], ""),
        ("lost acknowledgement", [(7, 0, 0), (7, 0, 1)], "new sequence numbers"),
        ("lost acknowledgement", [(-1, -1, -1)], ""),
        ("cut connection", [(-1, -1, -1)], ""),
        ("cut connection", [(-1, -1, -1), (-1, -1, -1)], ""),
    ],
)
def test_advice_depends_on_producer_retry_behavior(kafka, name, producers, advice) -> None:
    first, *retries = producers
    with forced(kind_named(name)):
        address = start_run(kafka)
        with pytest.raises(EOFError):
            produce(address, "orders", batch_of(b"1", first))
        for producer in retries:
            produce(address, "orders", batch_of(b"1", producer))
    (event,) = kafka.trouble()
    assert advice in event.advice
    assert bool(advice) == bool(event.advice)
