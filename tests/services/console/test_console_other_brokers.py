"""The console against Apache Kafka and kfake."""

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

import pytest
from confluent_kafka import Consumer, Producer

from tests.support.servers import brokers
from tests.support.servers.consoles import running_console
from tests.support.servers.skipping import skip_if_missing
from tidings.clock import SystemClock

pytestmark = pytest.mark.real


ATTEMPTS_MAX = 10_000
"""Each attempt sends a request, so the polling loop needs no sleep."""


def wait_until(condition: Callable[[], bool]) -> None:
    """Poll until the condition holds; Kafka applies some changes after it has responded."""
    assert any(condition() for _ in range(ATTEMPTS_MAX))


@pytest.mark.extended
@pytest.mark.parametrize(
    "start",
    [
        pytest.param(partial(brokers.kafka, is_measured=False), marks=pytest.mark.sweep),
        brokers.kfake,
    ],
    ids=["Apache Kafka", "kfake"],
)
def test_console_works_with_other_kafka_brokers(start) -> None:
    with ExitStack() as stack:
        with skip_if_missing():
            broker = stack.enter_context(start())
        console = stack.enter_context(running_console("--broker", broker.address))
        console.send("POST", "topics", {"name": "news", "partitions": 2, "replicas": 1})
        producer = Producer({"bootstrap.servers": broker.address})
        for number in range(100):
            timestamp_ms = SystemClock().now_ms() - 100 + number
            producer.produce(
                "news", b"record %d" % number, partition=number % 2, timestamp=timestamp_ms
            )
        producer.flush()
        records, end = console.lines("news", find='"RECORD 7"', count=20)
        assert [record["value"]["text"] for record in records] == [
            *(f"record {number}" for number in reversed(range(70, 80))),
            "record 7",
        ]
        assert end["rest"] == ""
        (topic,) = console.get("topics")["topics"]
        assert (topic["name"], topic["records"]) == ("news", 100)
        console.send("PATCH", "topics/news", {"configs": {"retention.ms": "7000000"}})
        configs = console.get("topics/news")["configs"]
        assert [config["value"] for config in configs if config["is_set"]] == ["7000000"]
        console.send("POST", "group", {"to": "end", "topic": "news"}, id="g")
        console.send("POST", "group", {"to": "by", "value": -3}, id="g")
        assert console.get("group", id="g")["lag"] == 6
        consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "g"})
        consumer.subscribe(["news"])
        assert consumer.poll(60) is not None
        (member,) = console.get("group", id="g")["members"]
        assert sorted(member["partitions"]) == [["news", 0], ["news", 1]]
        consumer.close()
        assert console.get("brokers")["brokers"][0]["address"] == broker.address
        assert console.get("transactions")["transactions"] == []
        for clients in {"user": "ann"}, {"user": None}:
            quota = {"clients": clients, "limits": {"producer_byte_rate": "1MiB"}}
            console.send("PATCH", "quotas", quota)
            expected = {"clients": clients, "limits": {"producer_byte_rate": 2**20}}
            wait_until(lambda expected=expected: expected in console.get("quotas"))
        console.send("PATCH", "brokers/configs", {"configs": {"log.retention.ms": "1h"}})
        wait_until(
            lambda: (
                ("log.retention.ms", "3600000")
                in [
                    (config["name"], config["value"])
                    for config in console.get("brokers/configs")["configs"]
                ]
            )
        )
        console.send("POST", "users", {"name": "ann", "password": "secret"})
        wait_until(lambda: console.get("users")["count"] == 1)
        console.send("DELETE", "users", {"name": "ann", "with_acls": True})
        assert console.get("acls")["acls"] == []
        console.send("DELETE", "topics/news/records")
        assert console.get("topics/news")["records"] == 0
        console.send("DELETE", "topics/news")
