"""Chooses the partitions and headers of the records of `tidings produce`, and warns about them."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field
from functools import cached_property

import msgspec
from kio.schema.errors import ErrorCode

from tidings.cli.output import counted, warn
from tidings.cli.records.produce_input import Unserialized
from tidings.client.admin import wait_until_served
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.loading.dead_letters import failure_of, resent
from tidings.client.loading.key_placement import placement_of
from tidings.client.loading.outgoing import Outgoing, Survey
from tidings.client.schemas import RegisteredSchemas
from tidings.errors import InvalidRequest, TidingsError, Unavailable
from tidings.inputs.times import epoch_seconds_hint
from tidings.protocol.batches.partitioning import JAVA
from tidings.protocol.batches.records import Headers

KEEP, REMOVE = "keep", "remove"
"""The values of `--failure-headers`."""

NAMED_HEADERS_MAX = 20
"""The number of header names in a warning."""


@dataclass
class Destination:
    """Chooses the partition of each record, and its final headers."""

    topic: str
    headers: Headers
    partition: int | None
    partitioner: str | None
    _: KW_ONLY
    any_partition: bool
    resends: bool
    failure_headers: str | None
    _leaders: Mapping[int, int] = field(init=False, default_factory=dict)
    _checked: set[str] = field(init=False, default_factory=set)

    @cached_property
    def _schemas(self) -> RegisteredSchemas:
        return RegisteredSchemas()

    async def open(self, cluster: Cluster, survey: Survey | None) -> Mapping[int, int]:
        """Return the topic's leaders, or raise InvalidRequest if it lacks a partition."""
        is_missing = self.resends and await _is_missing(cluster, self.topic)
        self._leaders = await cluster.leaders(self.topic, creates=True)
        if is_missing:
            warn(f"the topic {self.topic} did not exist, and has been created. Check its name.")
        await wait_until_served(cluster, self.topic)
        if self.partition is not None and self.partition not in self._leaders:
            raise InvalidRequest(f"{self.topic} has no partition {self.partition}.")
        if (
            survey is not None
            and self.partition is None
            and not (self.any_partition or self.resends)
        ):
            highest, line = survey.last_partition
            if highest >= len(self._leaders):
                raise InvalidRequest(
                    f"{self.topic} has no partition {highest}, which line {line} names. Add "
                    "partitions to the topic, or use --any-partition."
                )
        return self._leaders

    def address(self, record: Outgoing) -> Outgoing:
        """Return a record with its final partition and headers."""
        count = len(self._leaders)
        if self.resends:
            self._warn_of_failure_headers(record)
            removes = self.failure_headers == REMOVE
            record = resent(record, self.topic, count, removes_headers=removes)
            return msgspec.structs.replace(record, headers=[*record.headers, *self.headers])
        if record.timestamp_ms is not None and (hint := epoch_seconds_hint(record.timestamp_ms)):
            self.warn_once("time", f"line {record.number} is dated 1970: {hint}")
        is_kept = self.partition is None and not self.any_partition
        partition = record.partition if is_kept else self.partition
        if partition is not None and self.partitioner:
            self.warn_once(
                "kept partition",
                f"line {record.number} keeps its partition. Add --any-partition to apply "
                "--partitioner to such records too.",
            )
        if partition is not None and partition >= count:
            # A pipe cannot be checked in advance, and stopping would leave half a copy. The
            # modulo keeps the records of each source partition together and in order.
            self.warn_once(
                "partition",
                f"{self.topic} has only {counted(count, 'partition')}, so records of partition P "
                f"go to P modulo {count}. Use --any-partition to partition by key instead.",
            )
            partition %= count
        if partition == record.partition and not self.headers:
            return record
        return msgspec.structs.replace(
            record, headers=[*record.headers, *self.headers], partition=partition
        )

    async def warn_if_keys_differ(self, cluster: Cluster, records: Sequence[Outgoing]) -> None:
        """Warn if the default partitioner places a key, and the topic's keys contradict it."""
        if self.partitioner or "keys" in self._checked:
            return
        if not any(record.partition is None and record.key for record in records):
            return
        self._checked.add("keys")
        placement = await placement_of(cluster, self.topic, self._leaders)
        if objection := placement.objection(JAVA):
            is_better = placement.best != JAVA
            warn(objection + (f" Use --partitioner {placement.best}." if is_better else ""))
        if not cluster.is_open:
            with suppress(Unavailable):  # The producer retries.
                await cluster.reconnect()

    async def warn_if_schema(self, cluster: Cluster, part: str, line: Unserialized) -> None:
        """Warn once if a key or value is not serialized, although its source or the topic's are."""
        if f"{part} schema" in self._checked:
            return
        self._checked.add(f"{part} schema")
        subject = f"{self.topic}-{part}"
        with suppress(TidingsError, BrokerRefused):  # A producer need not be able to read schemas.
            await self._schemas.refresh(cluster)
        is_registered = self._schemas.version(subject) is not None
        if is_registered or line.is_decoded:
            reason = "the topic has a registered schema" if is_registered else "it was decoded"
            option = "--key-schema" if part == "key" else "--schema"
            warn(
                f"the {part} on line {line.number} is stored as plain JSON, although {reason}. To "
                f"serialize it, add {option} {subject if is_registered else 'SUBJECT'}."
            )

    def warn_once(self, subject: str, message: str) -> None:
        """Print the first warning about a subject."""
        if subject not in self._checked:
            self._checked.add(subject)
            warn(message)

    def _warn_of_failure_headers(self, record: Outgoing) -> None:
        if self.failure_headers is not None or "headers" in self._checked:
            return
        if indexes := failure_of(record.headers).indexes:
            names = list(dict.fromkeys(record.headers[index][0] for index in indexes))
            self.warn_once(
                "headers",
                f"line {record.number} keeps the headers of its failure: "
                f"{', '.join(names[:NAMED_HEADERS_MAX])}. Such headers travel downstream, and a "
                "count of attempts leaves the record without a retry. Add --failure-headers "
                f"{REMOVE}, or --failure-headers {KEEP} to confirm.",
            )


async def _is_missing(cluster: Cluster, topic: str) -> bool:
    (described,) = (await cluster.metadata([topic])).topics
    return bool(described.error_code == ErrorCode.unknown_topic_or_partition)
