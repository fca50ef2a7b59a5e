"""Finds the records of a load that the topic's retention would delete at its next check."""

from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from functools import partial
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster, with_retries
from tidings.client.loading.outgoing import Outgoing
from tidings.client.producer import record_bytes
from tidings.client.topics import all_configs
from tidings.inputs.times import EPOCH, epoch_seconds_hint
from tidings.protocol.batches.record_batch import Compression

ASSUMED_RETENTION_MS = 7 * 24 * 3600 * 1000
"""Kafka's default, for a user who may not describe the topic's configs."""

_EXCESS_BYTES = 9
"""By how much `record_bytes` can exceed the stored size of a record."""


class Retention(NamedTuple):
    """The limits that apply to the records of a load. None stands for no limit."""

    topic: str
    age_ms_max: int | None = None
    """The limit for the timestamps that the records bring along."""
    size_bytes_max: int | None = None
    """The limit for each partition, if the records are stored uncompressed."""
    is_assumed: bool = False

    def has_expired(self, timestamp_ms: int | None, now_ms: int) -> bool:
        """Return whether a record's own timestamp is beyond the limit."""
        limit_ms = self.age_ms_max
        return (
            timestamp_ms is not None and limit_ms is not None and now_ms - timestamp_ms > limit_ms
        )

    def describe_expiry(self, timestamp_ms: int) -> str:
        """Explain in full sentences why a timestamp has expired."""
        date = f"The record is dated {EPOCH + timedelta(milliseconds=timestamp_ms):%Y-%m-%d %H:%M}"
        if self.is_assumed:
            text = (
                f"{date} UTC, so Kafka's default retention of 7 days would delete it at once. This "
                f"user may not describe the configs of {self.topic} to check its retention."
            )
        else:
            text = (
                f"{date} UTC, so retention would delete it at once: retention.ms of {self.topic} "
                f"is {self.age_ms_max}."
            )
        return f"{text} {epoch_seconds_hint(timestamp_ms)}".rstrip()

    def describe_overflow(
        self,
        chunks: Iterable[Sequence[Outgoing]],
        partition_of: Callable[[Outgoing], int | None],
        partition_count: int,
    ) -> str | None:
        """Return a sentence if the records alone exceed the size limit of a partition."""
        if self.size_bytes_max is None:
            return None
        sizes: dict[int, int] = {}
        for turn, chunk in enumerate(chunks):
            for record in chunk:
                # Each chunk sends its records without a partition to the next one in turn.
                partition = partition_of(record)
                number = turn % partition_count if partition is None else partition
                # Retention deletes a record only if those after it fill the partition.
                size = record_bytes(record) - _EXCESS_BYTES
                sizes[number] = sizes[number] + size if number in sizes else 0
        size = max(sizes.values(), default=0)
        if size <= self.size_bytes_max:
            return None
        return (
            f"A partition would get over {size:,} bytes, so retention would delete the first "
            f"records at once: retention.bytes of {self.topic} is {self.size_bytes_max}."
        )


async def retention_of(
    cluster: Cluster, topic: str, compression: Compression = Compression.NONE
) -> Retention:
    """Return the limits of an existing topic for a load with this compression."""
    # In Kafka, the broker that is asked may not know a new topic yet.
    is_new = [ErrorCode.unknown_topic_or_partition]
    described = await with_retries(partial(all_configs, cluster, topic), is_new)
    if described is None:
        return Retention(topic, ASSUMED_RETENTION_MS, is_assumed=True)
    configs = {config.name: config.value for config in described if config.value is not None}
    if "delete" not in configs.get("cleanup.policy", "delete"):
        return Retention(topic)
    age_ms, size = (int(configs.get(name, -1)) for name in ("retention.ms", "retention.bytes"))
    keeps_timestamps = configs.get("message.timestamp.type") != "LogAppendTime"
    codec = configs.get("compression.type", "producer")
    is_plain = codec == "uncompressed" or (codec == "producer" and compression == Compression.NONE)
    return Retention(
        topic,
        age_ms if age_ms >= 0 and keeps_timestamps else None,
        size if size >= 0 and is_plain else None,
    )
