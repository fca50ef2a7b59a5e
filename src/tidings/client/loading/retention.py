"""Finds the records of a load that the topic's retention would delete at its next check."""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from tidings.client.loading.outgoing import Outgoing
from tidings.client.producer import record_bytes
from tidings.protocol.batches.record_batch import Compression
from tidings.topics.expiry import age_limit_ms, describe_expiry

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

    def describe_expiry(self, timestamp_ms: int) -> str:
        """Explain in full sentences why a timestamp has expired."""
        cause = f"retention.ms of {self.topic} is {self.age_ms_max}"
        if self.is_assumed:
            cause = (
                "Kafka's default is 7 days, and this user may not describe the configs of "
                f"{self.topic}"
            )
        return describe_expiry(timestamp_ms, cause)

    def describe_overflow(self, fill: Fill) -> str | None:
        """Return a sentence if the records alone exceed the size limit of a partition."""
        size = max(fill.sizes.values(), default=0)
        if self.size_bytes_max is None or size <= self.size_bytes_max:
            return None
        return (
            f"A partition would get over {size:,} bytes, so retention would delete the first "
            f"records at once: retention.bytes of {self.topic} is {self.size_bytes_max}."
        )


class Fill:
    """Adds up the bytes that a load puts into each partition."""

    def __init__(
        self, partition_of: Callable[[Outgoing], int | None], partition_count: int
    ) -> None:
        self.sizes: dict[int, int] = {}
        self._partition_of = partition_of
        self._partition_count = partition_count
        self._turn = 0

    def add(self, chunk: Sequence[Outgoing]) -> None:
        """Count the next chunk, whose records without a partition go to the next one in turn."""
        sizes = self.sizes
        for record in chunk:
            partition = self._partition_of(record)
            number = self._turn % self._partition_count if partition is None else partition
            # Retention deletes a record only if those after it fill the partition.
            size = record_bytes(record) - _EXCESS_BYTES
            sizes[number] = sizes[number] + size if number in sizes else 0
        self._turn += 1


def retention_of(
    topic: str, configs: Mapping[str, str] | None, compression: Compression
) -> Retention:
    """Return a topic's limits for a load with this compression. `configs` may be unknown."""
    if configs is None:
        return Retention(topic, ASSUMED_RETENTION_MS, is_assumed=True)
    policy = [word.strip() for word in configs.get("cleanup.policy", "delete").split(",")]
    age_ms, size = (int(configs.get(name, -1)) for name in ("retention.ms", "retention.bytes"))
    codec = configs.get("compression.type", "producer")
    is_plain = codec == "uncompressed" or (codec == "producer" and compression == Compression.NONE)
    return Retention(
        topic,
        age_limit_ms(policy, age_ms, configs.get("message.timestamp.type", "CreateTime")),
        size if "delete" in policy and size >= 0 and is_plain else None,
    )
