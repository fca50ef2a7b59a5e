"""Writes a backlog of a given shape, and reads it as each kind of client does.

Every function takes a `Connection`, so tests and benchmarks send the same requests. The readers
check that each offset arrives exactly once.
"""

import asyncio
from collections import OrderedDict
from dataclasses import dataclass
from itertools import islice
from random import Random

from tests.support.batch_builders import SampleRecord, batch_of
from tests.support.kafka.broker_in_memory import PEER, response_bytes
from tidings.client.connection import Connection
from tidings.engine.settings import MIB
from tidings.kafka.server.request_handler import Peer
from tidings.protocol.batches.fetched import end_of

TOPIC = "backlog0"
CLIENT_ID = "backlogs"
"""Not that of our own client, for which a broker reads nothing in the background."""
FIRST_MS = 1_700_000_000_000
REQUEST_BATCHES_MAX = 250
REQUEST_BYTES = 4 * MIB
TOPIC_PARTITIONS_MAX = 10_000
"""Further partitions are in further topics, but are numbered as if they were in one."""
ACCEPT = 1
WAITS_COUNTED = 10


def topic_of(number):
    return f"backlog{number // TOPIC_PARTITIONS_MAX}"


def _by_topic(numbers, describe):
    """Return what `describe` makes of each partition's index in its topic, and of its number."""
    topics = {}
    for number in numbers:
        topics.setdefault(topic_of(number), []).append(
            describe(number % TOPIC_PARTITIONS_MAX, number)
        )
    return topics.items()


def _number(topic, result):
    return int(topic.removeprefix("backlog")) * TOPIC_PARTITIONS_MAX + result.partition_index


class _InMemory:
    is_encrypted, is_open = False, True

    def __init__(self, broker):
        self._broker, self._peer = broker, Peer(PEER.client, PEER.listener)

    def send(self, frame):
        return lambda: self.exchange(frame)

    async def exchange(self, frame):
        return (await response_bytes(self._broker, frame, self._peer))[4:]

    def close(self):
        pass


async def connection_to(broker):
    """Return a new connection to a broker in this process."""
    connection = Connection("memory", _InMemory(broker), CLIENT_ID)
    await connection.learn_versions()
    return connection


@dataclass(frozen=True)
class Shape:
    """Batches of one record each. The nth request has the timestamp `FIRST_MS` + n."""

    partition_count: int
    batch_count: int
    value_bytes: int
    keys: str = "turns"
    """How batches choose partitions: in `turns`, at `random`, or `skewed` by Zipf's law."""

    def requests(self):
        """Yield the partitions of each Produce request."""
        count, rng = self.partition_count, Random(1)
        numbers = {
            "turns": (number % count for number in range(self.batch_count)),
            "random": (rng.randrange(count) for _ in range(self.batch_count)),
            "skewed": (int((count + 1) ** rng.random()) - 1 for _ in range(self.batch_count)),
        }[self.keys]
        size = max(1, min(REQUEST_BATCHES_MAX, REQUEST_BYTES // self.value_bytes))
        while chunk := list(islice(numbers, size)):
            yield chunk


@dataclass
class Backlog:
    """What was written."""

    ends: dict[int, int]
    """The end offset of each partition that has records."""
    size_bytes: int
    middle_ms: int
    middles: dict[int, int]
    """The first offset at or after `middle_ms`, for each partition that has one."""


async def write(connection, shape):
    """Create the topic, and fill it."""
    configs = {"max.message.bytes": str(shape.value_bytes + MIB), "retention.ms": "-1"}
    for first in range(0, shape.partition_count, TOPIC_PARTITIONS_MAX):
        count = min(TOPIC_PARTITIONS_MAX, shape.partition_count - first)
        topic = {"name": topic_of(first), "num_partitions": count, "replication_factor": 1}
        topic |= {
            "assignments": [],
            "configs": [{"name": n, "value": v} for n, v in configs.items()],
        }
        created = await connection.ask("create_topics", topics=[topic], timeout=60_000)
        assert not created.topics[0].error_code, created
    requests, value = list(shape.requests()), Random(2).randbytes(shape.value_bytes)
    backlog = Backlog({}, 0, FIRST_MS + len(requests) // 2, {})
    for time_ms, numbers in enumerate(requests, FIRST_MS):
        batch = batch_of([SampleRecord(value=value, timestamp_ms=time_ms)])
        for number in numbers:
            if time_ms >= backlog.middle_ms:
                backlog.middles.setdefault(number, backlog.ends.get(number, 0))
            backlog.ends[number] = backlog.ends.get(number, 0) + 1
        backlog.size_bytes += len(batch) * len(numbers)
        parts = _by_topic(numbers, lambda index, _, batch=batch: {"index": index, "records": batch})
        topics = [{"name": topic, "partition_data": partitions} for topic, partitions in parts]
        response = await connection.ask("produce", acks=-1, timeout=60_000, topic_data=topics)
        assert not any(one.error_code for t in response.responses for one in t.partition_responses)
    return backlog


async def consume(
    connection, backlog, *, has_session=True, max_bytes=50 * MIB, partition_bytes=MIB, start=None
):
    """Read everything like Java's consumer; return the partitions that each response served."""
    order = Random(3).sample(sorted(backlog.ends), len(backlog.ends))
    offsets = OrderedDict((number, (start or {}).get(number, 0)) for number in order)
    left = {number for number, offset in offsets.items() if offset < backlog.ends[number]}
    session, responses = {"session_id": 0, "session_epoch": 0 if has_session else -1}, []
    limit = {"partition_max_bytes": partition_bytes}
    while left:
        wanted = _by_topic(
            responses[-1] if session["session_id"] else offsets,
            lambda index, n: {"partition": index, "fetch_offset": offsets[n], **limit},
        )
        response = await connection.ask(
            "fetch",
            topics=[{"topic": topic, "partitions": partitions} for topic, partitions in wanted],
            **{"max_wait": 500, "min_bytes": 1, "max_bytes": max_bytes, **session},
            forgotten_topics_data=[],
        )
        assert not response.error_code, response.error_code
        if response.session_id:
            session = {"session_id": response.session_id, "session_epoch": len(responses) + 1}
        responses.append([])
        for topic, result in ((t.topic, one) for t in response.responses for one in t.partitions):
            assert not result.error_code, result
            if result.records:
                number = _number(topic, result)
                assert int.from_bytes(result.records[:8]) == offsets[number]
                offsets[number] = end_of(result.records)
                offsets.move_to_end(number)
                responses[-1].append(number)
                if offsets[number] == backlog.ends[number]:
                    left.remove(number)
        await asyncio.sleep(0.001)
    return responses


async def share(connection, backlog, group, *, max_records=500):
    """Read and accept everything as the only member of a share group; see `consume`."""
    config = {"name": "share.auto.offset.reset", "config_operation": 0, "value": "earliest"}
    resource = {"resource_type": 32, "resource_name": group, "configs": [config]}
    await connection.ask("incremental_alter_configs", resources=[resource], validate_only=False)
    names = [{"name": name} for name in sorted(set(map(topic_of, backlog.ends)))]
    ids = {t.name: t.topic_id for t in (await connection.ask("metadata", topics=names)).topics}
    names_by_id = {topic_id: name for name, topic_id in ids.items()}
    offsets, left, responses = dict.fromkeys(backlog.ends, 0), sum(backlog.ends.values()), []
    accepted = {number: [] for number in backlog.ends}
    while left:
        wanted = _by_topic(
            accepted,
            lambda index, n, spans=accepted: {
                "partition_index": index,
                "acknowledgement_batches": spans[n],
            },
        )
        response = await connection.ask(
            "share_fetch",
            group_id=group,
            member_id="member",
            share_session_epoch=len(responses),
            max_wait=500,
            min_bytes=1,
            max_bytes=50 * MIB,
            max_records=max_records,
            batch_size=max_records,
            topics=[
                {"topic_id": ids[topic], "partitions": partitions} for topic, partitions in wanted
            ],
            forgotten_topics_data=[],
        )
        assert not response.error_code, response.error_code
        accepted = {}
        for topic, result in (
            (t.topic_id, one) for t in response.responses for one in t.partitions
        ):
            assert result.error_code == result.acknowledge_error_code == 0, result
            for run in result.acquired_records:
                number = _number(names_by_id[topic], result)
                assert run.first_offset == offsets[number]
                offsets[number] = run.last_offset + 1
                left -= run.last_offset + 1 - run.first_offset
                span = {"first_offset": run.first_offset, "last_offset": run.last_offset}
                accepted.setdefault(number, []).append(span | {"acknowledge_types": [ACCEPT]})
        responses.append([*accepted])
    return responses


async def look_up(connection, backlog):
    """Find the offset of each partition at the middle of the backlog."""
    wanted = _by_topic(
        backlog.ends, lambda index, _: {"partition_index": index, "timestamp": backlog.middle_ms}
    )
    topics = [{"name": topic, "partitions": partitions} for topic, partitions in wanted]
    response = await connection.ask("list_offsets", replica_id=-1, topics=topics)
    assert not any(one.error_code for topic in response.topics for one in topic.partitions)
    found = {_number(t.name, one): one.offset for t in response.topics for one in t.partitions}
    assert {number: offset for number, offset in found.items() if offset >= 0} == backlog.middles


def longest_wait(responses):
    """Return how often a partition was served, at most, while another one waited for its turn.

    The count ends at `WAITS_COUNTED`.
    """
    longest, turns_of = 0, {}
    # Item k is the latest response from which on some partition was served more than k times.
    starts = [-1] * WAITS_COUNTED
    for turn, served in enumerate(responses):
        for number in served:
            since = turns_of.get(number, [-1])[0]
            longest = max(longest, sum(start > since for start in starts))
        for number in served:
            turns = turns_of[number] = [turn, *turns_of.get(number, ())][:WAITS_COUNTED]
            starts[: len(turns)] = map(max, starts, turns)
    return longest
