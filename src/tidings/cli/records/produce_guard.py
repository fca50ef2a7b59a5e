"""Stops `tidings produce` before a record that the topic would accept, although that does harm.

Retention would delete such a record at once, or it would miss the partition of its key.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from tidings.cli.output import say
from tidings.cli.records.produce_destination import Destination
from tidings.client.cluster import Cluster
from tidings.client.loading.key_placement import placement_of
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import Outgoing, Survey, samples
from tidings.client.loading.retention import Retention
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.times import epoch_seconds_hint
from tidings.protocol.batches.partitioning import JAVA, PARTITIONERS


class LoadGuard:
    """Checks the addressed records of one load, and chooses their partitioner."""

    def __init__(
        self,
        cluster: Cluster,
        leaders: Mapping[int, int],
        destination: Destination,
        loader: Loader,
        retention: Retention,
    ) -> None:
        self._cluster = cluster
        self._leaders = leaders
        self._destination = destination
        self._topic = destination.topic
        self._loader = loader
        self._retention = retention
        self._now_ms = SystemClock().now_ms()
        self._survey: Survey | None = None
        self._has_partitioner = destination.partitioner is not None
        self._key_objection: str | None = None
        self._tombstone_objection: str | None = None

    async def check_file(
        self, survey: Survey, read: Callable[[], Iterable[Sequence[Outgoing]]]
    ) -> None:
        """Raise InvalidRequest if the load of a file would stop, or would exceed retention.bytes.

        The file is read again only if its survey leaves a doubt.
        """
        self._survey = survey
        loader, retention, count = self._loader, self._retention, len(self._leaders)

        def unsent() -> Iterable[Sequence[Outgoing]]:
            return loader.unsent([*map(self._destination.address, chunk)] for chunk in read())

        may_overflow = survey.may_exceed(retention.size_bytes_max)
        if (
            may_overflow
            or retention.has_expired(survey.oldest_ms, self._now_ms)
            or (count > 1 and (survey.has_tombstones or survey.last_partition >= count))
        ):
            for chunk in unsent():
                await self.prepare(chunk)
                loader.check_all(chunk, self._objection)
        if may_overflow and (
            overflow := retention.describe_overflow(unsent(), loader.partition_of, count)
        ):
            raise InvalidRequest(f"{overflow} {self._retention_remedies('retention.bytes')}")

    async def prepare(self, records: Sequence[Outgoing]) -> None:
        """Get ready to check a chunk. The first key that needs a partitioner samples the topic."""
        if not self._has_partitioner and any(each.is_placed_by_key for each in samples(records)):
            await self._choose_partitioner()
        # For a file, time stands still, so that no record expires between the check and its turn.
        if self._survey is None:
            self._now_ms = SystemClock().now_ms()

    def admit(self, record: Outgoing) -> str | None:
        """Return why a prepared record must not be sent. Otherwise, warn if it is doubtful."""
        if objection := self._objection(record):
            return objection
        warn_once = self._destination.warn_once
        if record.timestamp_ms is not None and (hint := epoch_seconds_hint(record.timestamp_ms)):
            warn_once("time", f"line {record.number} is dated 1970: {hint}")
        if self._key_objection and record.is_placed_by_key:
            warn_once("keys", self._key_objection)
        return None

    def _objection(self, record: Outgoing) -> str | None:
        time_ms, topic = record.timestamp_ms, self._topic
        if time_ms is not None and self._retention.has_expired(time_ms, self._now_ms):
            return (
                f"{self._retention.describe_expiry(time_ms)} "
                f"{self._retention_remedies('retention.ms')} To give them the current time, use "
                "--resend, which also chooses their partitions."
            )
        if record.partition is not None and record.partition >= len(self._leaders):
            count = 1 + (self._survey.last_partition if self._survey else record.partition)
            return (
                f"{topic} has no partition {record.partition}, and the record has a key. Give the "
                "topic as many partitions as the source has, at least with `tidings topics alter "
                f"{topic} --partitions {count}`. Or add --any-partition, which places the unsent "
                "records by their keys."
            )
        if self._tombstone_objection and record.value is None and record.is_placed_by_key:
            return (
                f"The tombstone could miss its key. {self._tombstone_objection} Name the "
                "partitioner of the topic's producers with --partitioner "
                f"({', '.join(PARTITIONERS)}), or the key's partition with --partition."
            )
        return None

    def _retention_remedies(self, config: str) -> str:
        return (
            f"To keep the records, run `tidings topics alter {self._topic} --config {config}=-1`. "
            "To send them anyway, add --ignore-retention."
        )

    async def _choose_partitioner(self) -> None:
        self._has_partitioner = True
        await self._reconnect()  # The broker may have closed the connections of a quiet pipe.
        placement = await placement_of(self._cluster, self._topic, self._leaders)
        self._loader.prefer_partitioner(placement.best)
        name = self._loader.partitioner
        if name != JAVA:
            say(f"Using --partitioner {name}, which has placed keys of {self._topic}.", err=True)
        self._key_objection = self._tombstone_objection = placement.objection(name)
        if placement.has_timed_out and not placement.recommended:
            self._tombstone_objection = f"Reading the keys of {self._topic} took too long."
        await self._reconnect()

    async def _reconnect(self) -> None:
        if not self._cluster.is_open:
            with suppress(Unavailable):  # The producer retries.
                await self._cluster.reconnect()
