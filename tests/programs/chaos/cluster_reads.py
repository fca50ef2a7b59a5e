"""Reads all partitions through one broker.

Real clients fetch from the partition leader, but every broker must be able to return all records.
"""

import asyncio
from collections.abc import Mapping, Sequence

from tests.programs.chaos.clients import TOPICS, WAIT_TIMEOUT_S, key_of, to_message
from tests.programs.chaos.history import Recorder
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.operations import UNKNOWN_OFFSET, read_operations
from tidings.client import admin
from tidings.client.cluster import Cluster, join
from tidings.client.consumer import consume
from tidings.errors import TidingsError
from tidings.types import Json

RecordsByKey = dict[str, list[tuple[int, Json]]]
"""The offsets and messages of all records, by key."""


def read_through_broker(name: str, address: str, recorder: Recorder) -> None:
    """Read everything from one broker as a new process, and report missing records."""
    try:
        returned = read_all_topics(address)
    except (TidingsError, TimeoutError) as error:
        recorder.report_violation(f"the final read from {name} failed: {error!r}")
        return
    process = recorder.new_process()
    keys: Json = list(returned)
    records: Json = {
        key: [list(record) for record in key_records]
        for key, key_records in returned.items()
        if key_records
    }
    for f, value in (("assign", keys), ("poll", [["poll", records]])):
        recorder.record_event("invoke", process, f, value if f == "assign" else [["poll"]])
        recorder.record_event("ok", process, f, value)
    for text in missing(recorder.events(), returned):
        recorder.report_violation(f"{name} {text}")


def read_all_topics(address: str) -> RecordsByKey:
    """Return the records of `TOPICS` from the broker at an address.

    Raises:
        TimeoutError: No record arrived for `WAIT_TIMEOUT_S`. The whole read has no limit, because
            it grows with the run.
    """
    return asyncio.run(_read_all_topics(address))


async def _read_all_topics(address: str) -> RecordsByKey:
    async with asyncio.timeout(WAIT_TIMEOUT_S) as deadline:
        host, _, port = address.rpartition(":")
        async with join((host, int(port))) as cluster:
            returned: RecordsByKey = {}
            for topic in TOPICS:
                returned |= await _read(cluster, topic, (host, int(port)), deadline)
            return returned


async def _read(
    cluster: Cluster, topic: str, address: tuple[str, int], deadline: asyncio.Timeout
) -> RecordsByKey:
    metadata = await cluster.metadata([topic])
    (node_id,) = (item.node_id for item in metadata.brokers if (item.host, item.port) == address)
    (topic_metadata,) = metadata.topics
    leaders = {item.partition_index: node_id for item in topic_metadata.partitions}
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
    returned: RecordsByKey = {key_of(topic, partition): [] for partition in leaders}
    positions = dict.fromkeys(leaders, 0)
    async for record in consume(cluster, topic, leaders, positions, ends):
        deadline.reschedule(asyncio.get_running_loop().time() + WAIT_TIMEOUT_S)
        returned[key_of(topic, record.partition)].append(
            (record.offset, to_message(record.fields.value))
        )
    return returned


def missing(
    history: Sequence[Event], returned: Mapping[str, Sequence[tuple[int, Json]]]
) -> list[str]:
    """Describe the acknowledged records that a broker did not return, by key."""
    lost: dict[str, list[Json]] = {}
    records = {key: set(key_records) for key, key_records in returned.items()}
    messages = {
        key: {message for _, message in key_records} for key, key_records in returned.items()
    }
    for operation in read_operations(history):
        if operation.type == "ok":
            for key, batch in operation.sends.items():
                offset, message = batch.offsets[0], batch.messages[0]
                # A producer may infer an acknowledgement from that of a later batch.
                is_returned = (
                    message in messages.get(key, ())
                    if offset == UNKNOWN_OFFSET
                    else (offset, message) in records.get(key, ())
                )
                if not is_returned:
                    lost.setdefault(key, []).append(message)
    return [
        f"is missing {len(missed)} acknowledged records of {key}, such as message {missed[0]}"
        for key, missed in lost.items()
    ]
