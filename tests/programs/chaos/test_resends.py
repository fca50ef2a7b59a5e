"""librdkafka resends despite `retries=0`, and the history of a chaos run shows when it does."""

import threading
from contextlib import suppress

import pytest
from confluent_kafka import KafkaException

from tests.programs.chaos import clients
from tests.programs.chaos.history import RESEND, Recorder
from tests.programs.chaos.judge import ONCE
from tests.support.cluster.real_cluster import (
    WAIT_TIMEOUT_S,
    cluster_on,
    create_topic,
    leaders_of,
    wait_until,
)
from tests.support.servers.skipping import start_or_skip


@pytest.mark.extended
@pytest.mark.real
def test_resend_to_the_successor_of_a_dropped_broker_is_recorded(monkeypatch):
    monkeypatch.setitem(clients._PRODUCER_CONFIGS[ONCE], "message.timeout.ms", 600_000)
    recorder, errors = Recorder(), []
    with start_or_skip(lambda: cluster_on("postgres")) as cluster:
        create_topic(cluster, ONCE)
        context = clients.ClientContext(cluster.bootstrap, recorder, threading.Event())
        producer = clients.open_producer(context, ONCE, 0)
        producer.produce(ONCE, b"connects", partition=0)
        assert producer.flush(WAIT_TIMEOUT_S) == 0
        leaders = leaders_of(cluster, ONCE)
        other = next(number for number in range(len(leaders)) if leaders[number] != leaders[0])

        def refresh_metadata():
            # librdkafka asks the broker that it has used last.
            producer.produce(ONCE, b"elsewhere", partition=other)
            producer.poll(1)
            with suppress(KafkaException):
                producer.list_topics(ONCE, timeout=1)
            return errors

        leader = cluster.broker_at(leaders[0])
        leader.pause()
        try:
            producer.produce(
                ONCE, b"resent", partition=0, on_delivery=lambda e, _: errors.append(e)
            )
            wait_until(refresh_metadata)
        finally:
            leader.resume()
        producer.flush(WAIT_TIMEOUT_S)
    assert errors == [None]
    assert f"{ONCE}/0" in [event.value for event in recorder.events() if event.f == RESEND]
