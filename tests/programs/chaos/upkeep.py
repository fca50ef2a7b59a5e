"""Keeps merging, compaction and retention busy on shared blobs, and checks what they leave.

The other clients would take minutes to fill an index page, and only full pages are merged.
"""

import itertools
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import KafkaError, Message, Producer, TopicPartition

from tests.programs.chaos.clients import (
    WAIT_TIMEOUT_S,
    ClientContext,
    client_config,
    create_topics,
    open_consumer,
    to_value,
)
from tests.support.servers.distant_s3 import requests_of
from tidings.core.rewriting import MERGED

KEPT, COMPACTED, EXPIRING = "kept", "compacted", "expiring"

RETENTION_MS = 60_000

CONFIGS = {
    KEPT: {},
    COMPACTED: {"cleanup.policy": "compact", "segment.ms": "20000"},
    EXPIRING: {"retention.ms": str(RETENTION_MS), "segment.ms": "1000"},
}

PARTITIONS = 16
KEYS = 50
VALUE_BYTES = 500

INTERVAL_S = 0.25
"""Each partition gets a batch this often, which fills an index page in about half a minute."""

QUEUED_MAX = 2000

_MERGED_KEY = f"{MERGED.removeprefix('.')}/"
"""Marks the key of a merged blob, in which the dot is escaped."""


class Position(NamedTuple):
    """The position of a record."""

    topic: str
    partition: int
    offset: int


class Record(NamedTuple):
    """The contents of a record."""

    key: bytes | None
    value: bytes | None
    timestamp_ms: int


Records = dict[Position, Record]


class UpkeepClient:
    """Creates the topics of `CONFIGS`, and writes to all their partitions."""

    def __init__(self, context: ClientContext, s3_conditions: Path) -> None:
        self._context = context
        self._s3_conditions = s3_conditions
        self.acknowledged: Records = {}
        for topic, configs in CONFIGS.items():
            create_topics(context.address, [topic], PARTITIONS, configs)

    def run(self) -> None:
        """Produce until the run stops."""

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error is None:
                _add(self.acknowledged, message)

        producer = Producer({**client_config(self._context), "on_delivery": on_delivery})
        rounds, messages = itertools.count(), itertools.count()
        while not self._context.stop.wait(INTERVAL_S):
            producer.poll(0)
            if len(producer) < QUEUED_MAX:
                key = b"%d" % (next(rounds) % KEYS)
                for topic, partition in itertools.product(CONFIGS, range(PARTITIONS)):
                    producer.produce(topic, to_value(next(messages), VALUE_BYTES), key, partition)
        producer.flush(WAIT_TIMEOUT_S)

    def check(self, zone: str) -> Mapping[str, int]:
        """Replay the topics through a zone, and report losses. Return counts of the upkeep."""
        removed = check_replay(self._context, zone, dict(self.acknowledged))
        requests = requests_of(self._s3_conditions)
        merged = {path for _, method, path in requests if method == "PUT" and _MERGED_KEY in path}
        return {
            "merged blobs": len(merged),
            "compacted records": removed[COMPACTED],
            "expired records": removed[EXPIRING],
        }

    def wait_for_upkeep(self, zone: str) -> None:
        """Wait until each kind of upkeep has happened, or the run would say nothing about it."""
        end_s = time.perf_counter() + WAIT_TIMEOUT_S
        while absent := [kind for kind, count in self.check(zone).items() if not count]:
            if time.perf_counter() > end_s:
                self._context.recorder.report_violation(f"there are no {' or '.join(absent)}")
                return
            time.sleep(10)


def check_replay(context: ClientContext, zone: str, acknowledged: Records) -> Counter[str]:
    """Read the topics through a zone, and report losses. Count the absent records by topic."""
    returned = _replay(context, zone, acknowledged)
    if lost := list(losses(acknowledged, returned, _now_ms())):
        context.recorder.report_violation(
            f"{zone} lacks or has changed {len(lost)} acknowledged records, such as {lost[0]}"
        )
    return Counter(position.topic for position in acknowledged if position not in returned)


def losses(acknowledged: Records, returned: Records, now_ms: int) -> Iterator[Position]:
    """Yield the records that differ, or are absent although their topic must keep them."""
    newest = {
        (topic, partition, record.key): offset
        for (topic, partition, offset), record in sorted(returned.items())
    }
    for position, record in acknowledged.items():
        topic, partition, offset = position
        if position in returned:
            is_right = returned[position] == record
        elif topic == COMPACTED:
            is_right = newest.get((topic, partition, record.key), -1) > offset
        else:
            is_right = topic == EXPIRING and record.timestamp_ms <= now_ms - RETENTION_MS
        if not is_right:
            yield position


def _replay(context: ClientContext, zone: str, acknowledged: Records) -> Records:
    """Read past the acknowledged records, and on to those that replaced them meanwhile."""
    config = {"client.id": f"replay,tidings_az={zone}", "enable.partition.eof": True}
    unread = {(topic, partition): offset for topic, partition, offset in sorted(acknowledged)}
    returned: Records = {}
    end_s = time.perf_counter() + WAIT_TIMEOUT_S
    with closing(open_consumer(context.address, "replay", config)) as consumer:
        consumer.assign([TopicPartition(*name, 0) for name in unread])
        while time.perf_counter() < end_s and (
            unread or any(losses(acknowledged, returned, _now_ms()))
        ):
            for message in consumer.consume(10_000, 0.5):
                if (error := message.error()) is None:
                    _add(returned, message)
                elif error.code() != KafkaError._PARTITION_EOF:
                    context.recorder.report_violation(f"the replay through {zone} got {error}")
                    continue
                name = message.topic(), message.partition()
                if name in unread and message.offset() >= unread[name]:
                    del unread[name]
    if unread:
        context.recorder.report_violation(f"the replay through {zone} did not reach {unread}")
    return returned


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _add(records: Records, message: Message) -> None:
    position = Position(message.topic(), message.partition(), message.offset())
    records[position] = Record(message.key(), message.value(), message.timestamp()[1])
