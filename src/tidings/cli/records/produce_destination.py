"""Chooses the partitions and headers of the records of `tidings produce`, and warns about them."""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field

import msgspec
from kio.schema.errors import ErrorCode

from tidings.cli.output import warn
from tidings.client.admin import wait_until_served
from tidings.client.cluster import Cluster
from tidings.client.loading.dead_letters import Failure, failure_of, resent
from tidings.client.loading.outgoing import Outgoing
from tidings.errors import InvalidRequest
from tidings.protocol.batches.headers import Headers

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
    any_origin: bool
    failure_headers: str | None
    unit: str = "line"
    """What a message puts before a record's number."""
    _leaders: Mapping[int, int] = field(init=False, default_factory=dict)
    _checked: set[str] = field(init=False, default_factory=set)

    async def open(self, cluster: Cluster) -> Mapping[int, int]:
        """Return the topic's leaders, or raise InvalidRequest if it lacks the chosen partition."""
        is_missing = self.resends and await _is_missing(cluster, self.topic)
        self._leaders = await cluster.leaders(self.topic, creates=True)
        if is_missing:
            warn(f"the topic {self.topic} did not exist, and has been created. Check its name.")
        await wait_until_served(cluster, self.topic)
        if self.partition is not None and self.partition not in self._leaders:
            raise InvalidRequest(f"{self.topic} has no partition {self.partition}.")
        return self._leaders

    def address(self, record: Outgoing) -> Outgoing:
        """Return a record with its final partition and headers."""
        count = len(self._leaders)
        if self.resends:
            failure = failure_of(record.headers)
            self._check_letter(record, failure)
            self._warn_of_failure_headers(record, failure)
            removes = self.failure_headers == REMOVE
            record = resent(record, self.topic, count, removes_headers=removes, failure=failure)
            if not self.headers:
                return record
            return msgspec.structs.replace(record, headers=[*record.headers, *self.headers])
        is_kept = self.partition is None and not self.any_partition
        partition = record.partition if is_kept else self.partition
        if partition is not None and self.partitioner:
            self.warn_once(
                "kept partition",
                f"{self.unit} {record.number} keeps its partition. Use --any-partition to apply "
                "--partitioner to such records too.",
            )
        # The modulo keeps the records of a source partition together, but not where a key belongs.
        if partition is not None and partition >= count and (count == 1 or record.key is None):
            if count > 1:
                self.warn_once(
                    "partition",
                    f"{self.topic} has only {count} partitions, so records without a key go from "
                    f"partition P to P modulo {count}.",
                )
            partition %= count
        if partition == record.partition and not self.headers:
            return record
        return msgspec.structs.replace(
            record, headers=[*record.headers, *self.headers], partition=partition
        )

    def warn_once(self, subject: str, message: str) -> None:
        """Print the first warning about a subject."""
        if subject not in self._checked:
            self._checked.add(subject)
            warn(message)

    def _check_letter(self, record: Outgoing, failure: Failure) -> None:
        is_foreign = all(origin["topic"] != self.topic for origin in failure.origins)
        if failure.origins and is_foreign and not self.any_origin:
            raise InvalidRequest(
                f"{self.unit} {record.number} is a dead letter of {failure.topics[0]}. Use "
                "`tidings resend` to send each letter to its origin, or add --any-origin to send "
                f"it to {self.topic}."
            )

    def _warn_of_failure_headers(self, record: Outgoing, failure: Failure) -> None:
        if self.failure_headers is not None or "headers" in self._checked:
            return
        if indexes := failure.indexes:
            names = list(dict.fromkeys(record.headers[index][0] for index in indexes))
            self.warn_once(
                "headers",
                f"{self.unit} {record.number} keeps the headers of its failure: "
                f"{', '.join(names[:NAMED_HEADERS_MAX])}. Such headers travel downstream, and a "
                "count of attempts leaves the record without a retry. Add --failure-headers "
                f"{REMOVE}, or --failure-headers {KEEP} to confirm.",
            )


async def _is_missing(cluster: Cluster, topic: str) -> bool:
    (described,) = (await cluster.metadata([topic])).topics
    return bool(described.error_code == ErrorCode.unknown_topic_or_partition)
