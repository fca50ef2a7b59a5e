"""The shared documents in which share groups store their progress, one for each partition."""

from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from tidings.core.membership.document import ShareGroupDocument, decode_group, encode_group
from tidings.core.shared_documents import ABSENT, SHARED_BYTES_MAX
from tidings.core.sharing import SharePartitionDocument, encode_share_partition
from tidings.core.state import State
from tidings.core.topics import Topic
from tidings.engine.log import Log
from tidings.errors import Conflict, Fenced, InvalidRequest
from tidings.pacing import slices
from tidings.types import TopicPartition

DOCUMENTS = "share/"
"""The document name prefix. Each document holds one group's state of one partition."""

STORED_BYTES_MAX = SHARED_BYTES_MAX // 2
"""The storage limit for share group state. It leaves room for users and ACLs.

Once it is reached, share groups cannot start reading new partitions.
"""

STORAGE_FULL = "the storage for share groups is full: delete unused share groups"

SAVED_AT_ONCE = 500
"""The maximum number of documents saved per operation, so that it fits in one journal entry."""


_AT_ZERO = encode_share_partition(SharePartitionDocument(0))


class ShareKey(NamedTuple):
    """Identifies a share partition by group, topic id and partition."""

    group_id: str
    topic_id: bytes
    partition: int

    @property
    def document(self) -> str:
        """The name of the share partition's document."""
        group_id = self.group_id
        return f"{DOCUMENTS}{len(group_id)}/{group_id}/{self.topic_id.hex()}/{self.partition}"


def key_of(document: str) -> ShareKey:
    """Parse a document name into its key."""
    group, topic_id, partition = document.rsplit("/", 2)
    _, _, group_id = group.removeprefix(DOCUMENTS).partition("/")
    return ShareKey(group_id, bytes.fromhex(topic_id), int(partition))


async def stored_keys(log: Log) -> AsyncIterator[ShareKey]:
    """Yield the keys of all stored share partitions, across all groups."""
    async for chunk in slices(list(log.state.shared.by_name)):
        for name in chunk:
            if name.startswith(DOCUMENTS):
                yield key_of(name)


async def start_added_partitions(log: Log, topic: Topic, partition_count: int) -> None:
    """Make the share groups that read a topic start its future partitions at offset 0.

    Call this before the partitions are added. Otherwise `share.auto.offset.reset` would apply to
    them, and a group would skip the records that arrive before its first fetch (KAFKA-20742).

    Raises:
        InvalidRequest: The storage for share groups has no room for the partitions.
        Unavailable, Indeterminate: Some start offsets may be missing, so do not add the partitions.
    """
    groups = {
        key.group_id: None async for key in stored_keys(log) if key.topic_id == topic.topic_id
    }
    numbers = range(topic.partition_count, partition_count)
    needed_bytes = len(numbers) * sum(
        len(ShareKey(group, topic.topic_id, partition_count).document) + len(_AT_ZERO)
        for group in groups
    )
    if needed_bytes and log.state.shared.size_of(DOCUMENTS) + needed_bytes > STORED_BYTES_MAX:
        raise InvalidRequest(f"cannot add partitions, because {STORAGE_FULL}")
    await start_at_first_record(
        log, (ShareKey(group, topic.topic_id, number) for group in groups for number in numbers)
    )


async def start_at_first_record(log: Log, keys: Iterable[ShareKey]) -> None:
    """Store the log start offset for those of these share partitions that have no start offset."""
    remaining = iter(keys)
    while chunk := list(islice(remaining, SAVED_AT_ONCE)):
        # A conflict means that a concurrent request has stored one of these, so the loop ends.
        while chunk := [key for key in chunk if key.document not in log.state.shared.by_name]:
            documents = {key.document: _at_first_record(log.state, key) for key in chunk}
            with suppress(Conflict):
                await log.save_documents(documents, versions=dict.fromkeys(documents, ABSENT))


def _at_first_record(state: State, key: ShareKey) -> bytes:
    name = TopicPartition(state.topic_ids.get(key.topic_id, ""), key.partition)
    return encode_share_partition(SharePartitionDocument(state.log_start_offset(name)))


def check_share_group(state: State, group_id: str) -> None:
    """Raise InvalidRequest if a group exists, and is not a share group."""
    group = state.groups.get(group_id)
    if group and not (group.document and type(decode_group(group.document)) is ShareGroupDocument):
        raise InvalidRequest(f"group {group_id} exists, and is not a share group")


async def begin_share_group(log: Log, group_id: str, topic: Topic) -> None:
    """Create a share group that reads a topic from its first record. Any broker may do this.

    An existing group keeps its members and its start offsets.

    Raises:
        InvalidRequest: The group has another type, or the storage for share groups is full.
        Unavailable, Indeterminate: The group or some start offsets may be missing.
    """
    await log.barrier()
    keys = [ShareKey(group_id, topic.topic_id, number) for number in range(topic.partition_count)]
    is_missing = any(key.document not in log.state.shared.by_name for key in keys)
    if is_missing and log.state.shared.size_of(DOCUMENTS) >= STORED_BYTES_MAX:
        raise InvalidRequest(STORAGE_FULL)
    if group_id not in log.state.groups:
        with suppress(Fenced):
            await log.save_group(group_id, 1, encode_group(ShareGroupDocument(0, 0, {}, [])))
    check_share_group(log.state, group_id)
    await start_at_first_record(log, keys)
