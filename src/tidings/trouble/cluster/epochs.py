"""Leader epochs that rise with each election (KIP-320).

The broker knows only epoch 0. This module checks and removes the epochs in requests, and writes
the current ones into responses.
"""

import struct
from bisect import bisect_right

from kio.schema.errors import ErrorCode

from tidings.core.state import State
from tidings.kafka.partitions import NO_LEADER_EPOCH
from tidings.protocol.batches.fetched import batches_of
from tidings.protocol.wire.schema import Entity
from tidings.trouble.wire.messages import (
    RESPONSE_LAYOUTS,
    ClientRequest,
    map_partitions,
    replace,
    requested,
)
from tidings.types import TopicPartition

_EPOCH = struct.Struct(">i")
_EPOCH_POSITION = 12
"""The position of the epoch in a record batch. The checksum does not cover it."""


class LeaderEpochs:
    """The leader epochs of all partitions."""

    def __init__(self) -> None:
        # By topic id and partition: the start offset of epoch 1, 2 and so on.
        self._starts: dict[tuple[bytes, int], list[int]] = {}

    def __bool__(self) -> bool:
        """Whether any partition has had an election."""
        return bool(self._starts)

    def elect(self, state: State, partition: TopicPartition) -> None:
        """Start a new epoch at the end of a partition."""
        if state.has_partition(partition):
            key = state.topics[partition.topic].topic_id, partition.partition
            self._starts.setdefault(key, []).append(state.end_offset(partition))

    def _starts_of(self, state: State, partition: TopicPartition) -> list[int]:
        topic = state.topics.get(partition.topic)
        return self._starts.get((topic.topic_id, partition.partition), []) if topic else []

    def check(self, state: State, partition: TopicPartition, entry: Entity) -> ErrorCode | None:
        """Return the error for a wrong `current_leader_epoch` in a request; otherwise None."""
        epoch = getattr(entry, "current_leader_epoch", NO_LEADER_EPOCH)
        current = len(self._starts_of(state, partition))
        if epoch in (NO_LEADER_EPOCH, current) or not state.has_partition(partition):
            return None
        return ErrorCode.fenced_leader_epoch if epoch < current else ErrorCode.unknown_leader_epoch

    def stamp(self, state: State, request: ClientRequest, response: Entity) -> Entity:
        """Return the response with the epochs that a Kafka cluster would report."""
        is_lookup = request.module == "offset_for_leader_epoch"
        lookups = dict(requested(state, request)) if is_lookup else {}

        def edit(partition: TopicPartition, entry: Entity) -> Entity:
            starts = self._starts_of(state, partition)
            if not starts or entry.error_code:
                return entry
            match request.module:
                case "metadata":
                    return replace(entry, leader_epoch=len(starts))
                case "fetch" if entry.records:
                    return replace(entry, records=_stamp_batches(bytes(entry.records), starts))
                case "list_offsets" if entry.offset >= 0:
                    return replace(entry, leader_epoch=bisect_right(starts, entry.offset))
                case "offset_for_leader_epoch" if (
                    0 <= (epoch := lookups[partition].leader_epoch) <= len(starts)
                ):
                    end_offset = [*starts, state.end_offset(partition)][epoch]
                    return replace(entry, leader_epoch=epoch, end_offset=end_offset)
            return entry

        return map_partitions(state, response, RESPONSE_LAYOUTS[request.module], edit)


def _stamp_batches(records: bytes, starts: list[int]) -> bytes:
    """Give each batch the epoch in which it was appended."""
    stamped = bytearray(records)
    position = 0
    for base_offset, batch in batches_of(records):
        _EPOCH.pack_into(stamped, position + _EPOCH_POSITION, bisect_right(starts, base_offset))
        position += len(batch)
    return bytes(stamped)
