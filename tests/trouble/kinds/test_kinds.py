"""Inject each kind of trouble into real clients, and check that correct applications survive."""

import asyncio
from collections.abc import Iterator
from itertools import accumulate, combinations, takewhile

import aiokafka
import pytest
from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition

from tests.support.trouble.copy_application import ORDERS, TIMEOUT_S, run
from tests.support.trouble.forced_trouble import forced, kind_named
from tidings.embedded import NewRecord
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker
from tidings.trouble.cluster import second_member
from tidings.trouble.cluster.libraries import AIOKAFKA_IGNORES_ERROR
from tidings.trouble.cluster.moments import At
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.history import What
from tidings.trouble.injection.input_writer import Input
from tidings.trouble.kinds import INPUT_KINDS, KIND_NAMES, KINDS, produce
from tidings.trouble.kinds.inputs import BAD_RECORD_KINDS
from tidings.trouble.planning.plan import BASELINE, Plan, read_plan
from tidings.trouble.planning.seeds import choose_seeds
from tidings.trouble.supervision.feeder import Feeder

pytestmark = pytest.mark.real

DUPLICATING = {
    "lost acknowledgement",
    "restarted broker",
    "unconfirmed write",
    "rebalance",
}
"""Kinds that cause duplicate writes in an application without idempotence or transactions."""

TESTED_SEPARATELY = {
    *(kind.name for kind in INPUT_KINDS),
    "just compacted",
    "evicted fetch session",
    "lost commit",
    "rebalance amid records",
    "second member",
    "empty rebalance",
    "unnoticed loss",
    "transaction timeout",
    "killed application",
    "stopped application",
    "paused instance",
    "rolling restart",
    "outage",
    "failed delivery",
    *(kind.name for kind in KINDS if kind.at in (At.DEPENDENCY, At.REGISTRY, At.ACKNOWLEDGE)),
}

LAYOUTS = [
    kind
    for kind in INPUT_KINDS
    if kind.at is At.INPUT and kind.name not in ("duplicate input", *BAD_RECORD_KINDS)
]


@pytest.fixture(scope="module")
def kafka() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


def keyed(pairs: list[tuple[bytes, bytes]]) -> list[NewRecord]:
    return [NewRecord(value, key) for key, value in pairs]


def start_run(kafka: RunningBroker) -> None:
    kafka.begin_trouble(Plan(1), scope=Scope(triggers_known_bugs=True))
    kafka.reset()


def create_consumer(kafka: RunningBroker, **settings: object) -> Consumer:
    return Consumer(
        {
            "bootstrap.servers": kafka.bootstrap_servers,
            "group.id": "billing",
            "auto.offset.reset": "earliest",
            **{name.replace("_", "."): value for name, value in settings.items()},
        }
    )


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in KIND_NAMES if name not in TESTED_SEPARATELY])
def test_correct_application_survives_each_kind(kafka: RunningBroker, name: str) -> None:
    producer = {"transactional_id": "billing"} if "transaction" in name else {"acks": "all"}
    with forced(kind_named(name)):
        events = run(kafka, Plan(1), **producer)
    assert {event.kind for event in events} == {name}
    assert (len(kafka.records("invoices")) > len(ORDERS)) == (name in DUPLICATING)
    assert ("again" in events[0].words) == (name in DUPLICATING)
    if name == "aborted transaction":
        assert len(kafka.records("invoices", committed=False)) > len(ORDERS)


@pytest.mark.parametrize(
    ("settings", "revoked_count"),
    [
        ({"partition_assignment_strategy": "range", "heartbeat_interval_ms": 50}, 2),
        ({"partition_assignment_strategy": "cooperative-sticky", "heartbeat_interval_ms": 50}, 1),
        ({"group_protocol": "consumer"}, 1),
    ],
    ids=["eager", "cooperative", "broker-side"],
)
def test_second_member_takes_a_partition_and_returns_it(kafka, settings, revoked_count) -> None:
    with forced(kind_named("second member", at=At.COMMIT)):
        start_run(kafka)
        kafka.create_topic("orders", partitions=2)
        kafka.append("orders", ORDERS, partition=0)
        recorder = kafka.record()
        consumer = create_consumer(kafka, **settings)
        changes, losses = [], []
        consumer.subscribe(
            ["orders"],
            on_assign=lambda _, partitions: changes.append(len(partitions)),
            on_revoke=lambda _, partitions: changes.append(-len(partitions)),
            on_lost=lambda _, partitions: losses.append(partitions),
        )
        consumer.commit(consumer.poll(TIMEOUT_S), asynchronous=False)
        while 1 not in accumulate(changes) or sum(changes) != 2:
            consumer.poll(0.02)
            assert recorder.now() < TIMEOUT_S, changes
        assert (min(changes), losses) == (-revoked_count, [])
        consumer.close()
    member_events = [event.what for event in recorder.events if event.client == "second member"]
    assert member_events == [What.JOINED, What.LEFT]


def test_produce_is_held_until_heartbeat_reports_rebalance(kafka, monkeypatch) -> None:
    monkeypatch.setattr(second_member, "HEARTBEAT_MAX_S", TIMEOUT_S)
    with forced(kind_named("second member", at=At.PRODUCE)):
        start_run(kafka)
        kafka.create_topic("orders")
        kafka.append("orders", ORDERS)
        recorder = kafka.record()
        consumer = create_consumer(kafka, heartbeat_interval_ms=500)
        consumer.subscribe(["orders"])
        assert consumer.poll(TIMEOUT_S) is not None
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        producer.list_topics("orders", TIMEOUT_S)
        producer.produce("orders", b"held")
        assert producer.flush(TIMEOUT_S) == 0
        events = recorder.events
        consumer.close()
    before_write = takewhile(lambda event: not (event.client and event.records), events)
    assert "Heartbeat: REBALANCE_IN_PROGRESS" in [event.words for event in before_write]


@pytest.fixture
def late_second_member(monkeypatch) -> None:
    """Delay the second member's join until the application has sent another heartbeat."""
    run_member = second_member.SecondMember.run

    async def join_after_a_heartbeat(*arguments, **options):
        await asyncio.sleep(0.7)
        await run_member(*arguments, **options)

    monkeypatch.setattr(second_member.SecondMember, "run", join_after_a_heartbeat)
    monkeypatch.setattr(second_member, "HEARTBEAT_MAX_S", 2 * TIMEOUT_S)


@pytest.mark.usefixtures("late_second_member")
def test_records_arrive_just_before_the_rebalance_is_noticed(kafka, monkeypatch) -> None:
    monkeypatch.setattr(second_member, "_HEAD_START_S", 1.0)
    with forced(kind_named("second member", "amid records")):
        start_run(kafka)
        kafka.create_topic("orders")
        kafka.append("orders", ORDERS)
        recorder = kafka.record()
        consumer = create_consumer(kafka, heartbeat_interval_ms=500)
        steps = []
        consumer.subscribe(["orders"], on_revoke=lambda *_: steps.append("revoked"))
        while "revoked" not in steps and recorder.now() < TIMEOUT_S:
            steps += ["record"] * len(consumer.consume(len(ORDERS), 0.02))
        consumer.close()
    assert steps[: len(ORDERS) + 1] == [*["record"] * len(ORDERS), "revoked"]
    seen = [event.words or event.what.value for event in recorder.events if event.client]
    assert seen.index("Heartbeat: REBALANCE_IN_PROGRESS") < seen.index("fetched"), "it was held"


@pytest.mark.usefixtures("late_second_member")
def test_fetch_is_held_until_consumer_protocol_reveals_rebalance(kafka) -> None:
    with forced(kind_named("second member", "amid records")):
        start_run(kafka)
        kafka.create_topic("orders")
        kafka.append("orders", ORDERS)
        recorder = kafka.record()
        consumer = create_consumer(kafka, group_protocol="consumer")
        consumer.subscribe(["orders"])
        record = consumer.poll(TIMEOUT_S)
        consumer.close()
    assert record is not None, "the fetch was never released"
    seen = [(event.client, event.what) for event in recorder.events]
    assert seen.index(("second member", What.JOINED)) < seen.index(("rdkafka", What.FETCHED))


def test_consumer_protocol_member_loses_partitions_mid_stream(kafka) -> None:
    with forced(kind_named("rebalance amid records")):
        start_run(kafka)
        kafka.create_topic("orders")
        kafka.append("orders", ORDERS)
        consumer = create_consumer(kafka, group_protocol="consumer")
        lost: list[TopicPartition] = []
        consumer.subscribe(["orders"], on_lost=lambda _, partitions: lost.extend(partitions))
        offsets: list[int] = []
        while offsets.count(0) < 2 and (record := consumer.poll(TIMEOUT_S)) is not None:
            offsets.append(record.offset())
        consumer.close()
    assert offsets.count(0) == 2, "the first record was not delivered again"
    assert [partition.topic for partition in lost] == ["orders"]
    assert [event.kind for event in kafka.trouble()] == ["rebalance amid records"]


def test_timed_out_transaction_cannot_commit(kafka: RunningBroker) -> None:
    with forced(kind_named("transaction timeout", at=At.END)):
        start_run(kafka)
        settings = {"transactional.id": "billing", "log_level": 0}
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, **settings})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        producer.produce("invoices", b"1")
        with pytest.raises(Exception, match=r"(?i)fenced|epoch"):
            producer.commit_transaction(TIMEOUT_S)
    assert kafka.records("invoices") == []
    assert kafka.transactions() == {"billing": "CompleteAbort"}


@pytest.mark.parametrize(
    "layout",
    [layout for count in (1, 4) for layout in combinations(LAYOUTS, count)],
    ids=lambda layout: " + ".join(kind.name for kind in layout),
)
def test_every_input_layout_has_the_same_committed_records(kafka, layout) -> None:
    records = [(b"%d" % (number % 3), b"%d" % number) for number in range(10)]
    with forced(*layout, kind_named("small batches")):
        start_run(kafka)
        Feeder(kafka.thread, [Input("orders", keyed(records))])
        consumer = create_consumer(kafka)
        consumer.assign([TopicPartition("orders", 0, 0)])
        received = consumer.consume(len(records), TIMEOUT_S)
        consumer.close()
    assert [(record.key(), record.value()) for record in received] == records
    assert received[-1].offset() >= len(records), "the layout must leave offset gaps"
    names = [kind.name for kind in layout]
    assert [event.kind for event in kafka.trouble()] == [*names, "small batches"]
    has_aborted = len(kafka.records("orders", committed=False)) > len(records)
    assert has_aborted == ("aborted input" in names)


def test_librdkafka_reads_a_long_input_with_empty_batches_in_small_fetches(kafka) -> None:
    records = [(b"key", b"%d" % number) for number in range(40)]
    with forced(*map(kind_named, ("empty batches", "single records", "small batches"))):
        start_run(kafka)
        Feeder(kafka.thread, [Input("orders", keyed(records))])
        consumer = create_consumer(kafka)
        consumer.assign([TopicPartition("orders", 0, 0)])
        received = consumer.consume(len(records), TIMEOUT_S)
        consumer.close()
    assert [record.error() for record in received] == [None] * len(records)


def test_share_group_starts_at_the_first_input(kafka) -> None:
    with forced():
        start_run(kafka)
        Feeder(kafka.thread, [Input("orders", keyed([(b"key", b"first")]))])
        kafka.thread.trouble.position_groups(["orders"], in_sources=False)
        settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "workers"}
        with ShareConsumer(settings | {"log_level": 0}) as worker:
            worker.subscribe(["orders"])
            jobs = next(filter(None, (worker.poll(1) for _ in range(30))), [])
            assert [job.value() for job in jobs] == [b"first"]


def test_input_without_keys_is_never_compacted(kafka: RunningBroker) -> None:
    with forced(kind_named("compacted input")):
        start_run(kafka)
        Feeder(kafka.thread, [Input("orders", list(map(NewRecord, ORDERS)), 2)])
    assert [record.offset for record in kafka.records("orders")] == [0, 1, 2] * 2


def test_producer_with_acks_0_does_not_notice_a_loss(kafka: RunningBroker) -> None:
    with forced(kind_named("unnoticed loss"), position=2):
        start_run(kafka)
        recorder = kafka.record()
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "acks": 0})
        for order in ORDERS:
            producer.produce("orders", order)
            producer.flush()
        while not kafka.records("end"):  # The client may not have noticed the disconnect yet.
            producer.produce("end", b"")
            producer.flush()
            recorder.wait(recorder.steps, timeout_s=0.1)
    assert len(kafka.records("orders")) < len(ORDERS)
    assert "acks=all" in kafka.trouble()[0].advice
    written = [event for event in recorder.events if event.what is What.PRODUCED]
    assert written
    assert all("acks=0" in event.words for event in written)


def test_explicit_fault_is_counted_along_with_trouble(kafka: RunningBroker) -> None:
    with forced(kind_named("lost acknowledgement")):
        start_run(kafka)
        fault = kafka.cut_before_reply("Produce", times=4)
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        for _ in range(4):
            producer.produce("orders", b"apples")
            producer.flush()
    assert fault.hits == 4
    assert kafka.trouble()


def test_producer_accepts_lower_leader_epoch_after_reset(kafka: RunningBroker) -> None:
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "log_level": 0})
    with forced(kind_named("new leader")):
        for plan in (Plan(1), BASELINE):
            kafka.begin_trouble(plan)
            kafka.reset(keep_clients=True)
            kafka.create_topic("orders")
            producer.produce("orders", b"apples")
            assert producer.flush(TIMEOUT_S) == 0
            assert len(kafka.records("orders")) == 1


def produce_three(kafka: RunningBroker, plan: Plan) -> list:
    """Produce three records under the plan, and return the trouble events."""
    kafka.begin_trouble(plan)
    kafka.reset()
    backoffs = {"reconnect.backoff.ms": 1, "retry.backoff.ms": 1, "log_level": 0}
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, **backoffs})
    producer.list_topics("orders", TIMEOUT_S)
    for order in ORDERS[:3]:
        producer.produce("orders", order)
        producer.flush()
    return kafka.trouble()


def test_chosen_seeds_all_cause_trouble_and_cover_all_kinds(kafka) -> None:
    assert produce_three(kafka, BASELINE) == []
    possible = {kind.name for entry in kafka.opportunities() for kind in entry.kinds}
    runs = [produce_three(kafka, Plan(seed)) for seed in choose_seeds(kafka.opportunities(), 8)]
    assert len(runs) == 8
    assert all(runs)
    assert {event.kind for events in runs for event in events} == possible


def test_seed_replays_its_events_and_plan_selects_a_subset(kafka: RunningBroker) -> None:
    seed, events = next(
        (seed, events)
        for seed in range(1, 9)
        if len(events := produce_three(kafka, Plan(seed))) > 1
    )
    assert [event[:2] for event in produce_three(kafka, Plan(seed))] == [
        event[:2] for event in events
    ]
    (selected,) = produce_three(kafka, read_plan(f"{seed}:{events[-1].name}"))
    assert selected[:2] == events[-1][:2]


def test_first_fetch_of_a_late_backlog_gets_all_partitions_in_full(kafka) -> None:
    records = [NewRecord(b"%d" % number) for number in range(30)]
    with forced(*map(kind_named, ("more partitions", "late backlog"))):
        start_run(kafka)
        feeder = Feeder(kafka.thread, [Input("orders", records, may_add_partitions=True)])
    state, sizes = kafka.thread.trouble.cluster.broker.log.state, []
    assert len(kafka.records("orders")) == 3
    kafka.thread.record().note_appended = lambda _: sizes.append(
        sum(map(state.end_offset, state.partitions))
    )
    feeder.finish()
    assert set(sizes) == {30}


def test_staged_input_keeps_key_order_with_added_partitions(kafka) -> None:
    records = [(b"%d" % (number % 5), b"%02d" % number) for number in range(20)]
    with forced(*map(kind_named, ("more partitions", "paced input", "late input"))):
        start_run(kafka)
        feeder = Feeder(kafka.thread, [Input("orders", keyed(records), may_add_partitions=True)])
    counts = [len(kafka.records("orders"))]
    for write in (lambda: feeder.pace(0, lambda: True, is_cautious=False), feeder.finish):
        write()
        counts.append(len(kafka.records("orders")))
    assert counts == [10, 11, 20]
    stored = kafka.records("orders")
    assert len({record.partition for record in stored}) > 1
    by_key = sorted(((record.key, record.value) for record in stored), key=lambda pair: pair[0])
    assert by_key == sorted(records)


def test_explicit_partition_count_is_kept(kafka: RunningBroker) -> None:
    with forced(kind_named("more partitions")):
        start_run(kafka)
        Feeder(kafka.thread, [Input("orders", list(map(NewRecord, ORDERS)), 2)])
    assert {record.partition for record in kafka.records("orders")} == {0, 1}


@pytest.mark.parametrize(
    ("outage_s", "timeout_ms", "is_written"), [(60, 200, False), (0.3, 60_000, True)]
)
def test_outage_fails_write_only_past_delivery_timeout(
    kafka, outage_s, timeout_ms, is_written
) -> None:
    with forced(kind_named("outage")):
        kafka.begin_trouble(Plan(1), scope=Scope(outage_s=outage_s))
        kafka.reset()
        settings = {"message.timeout.ms": timeout_ms, "linger.ms": 0, "log_level": 0}
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, **settings})
        recorder = kafka.record()
        while not kafka.trouble():  # On a busy machine, a record can expire before it is sent.
            producer.produce("orders", b"apples")
            producer.flush()
    assert bool(kafka.records("orders")) == is_written
    assert "Produce: NOT_ENOUGH_REPLICAS" in [event.words for event in recorder.events]


@pytest.mark.parametrize(("known_bugs", "position"), [(False, 0), (True, len(ORDERS))])
def test_positioned_group_starts_at_zero_unless_known_bugs_enabled(
    kafka, known_bugs, position
) -> None:
    async def first_position() -> int:
        servers = kafka.bootstrap_servers
        async with aiokafka.AIOKafkaConsumer(
            "orders",
            bootstrap_servers=servers,
            client_id="billing",
            group_id="billing",
            enable_auto_commit=False,
        ) as consumer:
            return await consumer.position(aiokafka.TopicPartition("orders", 0))

    with forced(kind_named("refused group request", at=At.OFFSET_FETCH)):
        kafka.begin_trouble(Plan(1), scope=Scope(triggers_known_bugs=known_bugs))
        kafka.reset()
        kafka.create_topic("orders", partitions=2)
        kafka.append("orders", ORDERS, partition=0)
        kafka.thread.trouble.position_groups(["orders"])
        assert asyncio.run(first_position()) == position
    assert kafka.committed("billing", "orders") == {0: 0, 1: 0}
    named = kafka.thread.trouble.cluster.libraries.known_bugs(())
    assert named == [AIOKAFKA_IGNORES_ERROR] * known_bugs


@pytest.mark.parametrize("is_idempotent", [False, True])
def test_producer_can_retry_a_failed_delivery(kafka, monkeypatch, is_idempotent) -> None:
    monkeypatch.setattr(produce, "DENIAL_S", 0.2)
    with forced(kind_named("failed delivery")):
        start_run(kafka)
        kafka.thread.trouble.cluster.interrupt = print
        settings = {"enable.idempotence": is_idempotent, "log_level": 0}
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, **settings})
        errors = []
        while not errors or errors[-1] is not None:
            producer.produce("orders", b"apples", on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(TIMEOUT_S) == 0
    assert errors[0] is not None
    assert len(kafka.records("orders")) == 1
