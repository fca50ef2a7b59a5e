"""The shared documents in which share groups store their progress, one for each partition.

A partition with many unfinished records has further documents; see `core.share_parts`.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import suppress
from hashlib import blake2b
from itertools import batched
from typing import NamedTuple

from tidings.core.membership.document import ShareGroupDocument, decode_group, encode_group
from tidings.core.shared_documents import ABSENT, SHARED_BYTES_MAX, SharedDocuments
from tidings.core.sharing import (
    SharePartitionDocument,
    decode_share_partition,
    encode_share_partition,
)
from tidings.core.state import State
from tidings.core.topics import Topic
from tidings.engine.log import Log
from tidings.errors import Conflict, Corrupt, Fenced, InvalidRequest, Unavailable
from tidings.pacing import slices
from tidings.types import TopicPartition

DOCUMENTS = "share/"
"""The document name prefix. Each document holds one group's state of one partition."""

PARTS = "share-parts/"
"""The name prefix of the further documents."""

STORED_BYTES_MAX = SHARED_BYTES_MAX // 2
"""The storage limit for share group state. It leaves room for users and ACLs.

Once it is reached, share groups cannot start reading new partitions.
"""

STORAGE_FULL = "the storage for share groups is full: delete unused share groups"

SAVED_AT_ONCE = 500
"""The maximum number of documents saved per operation, so that it fits in one journal entry."""

CONFLICTS_MAX = 20
"""How often a replacement may lose to the saves of a partition's leader."""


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

    def part(self, first_offset: int) -> str:
        """Return the name of a part. It has a hash, because a name's length is limited."""
        digest = blake2b(self.document.encode(), digest_size=16).hexdigest()
        return f"{PARTS}{digest}/{first_offset}"


def key_of(document: str) -> ShareKey:
    """Parse a document name into its key."""
    group, topic_id, partition = document.rsplit("/", 2)
    _, _, group_id = group.removeprefix(DOCUMENTS).partition("/")
    return ShareKey(group_id, bytes.fromhex(topic_id), int(partition))


def is_storage_full(shared: SharedDocuments, needed_bytes: int = 0) -> bool:
    """Whether share groups have reached their storage limit, or would with this many more bytes."""
    return shared.size_of(DOCUMENTS) + shared.size_of(PARTS) + needed_bytes >= STORED_BYTES_MAX


def stored_parts(
    shared: SharedDocuments, key: ShareKey, head: SharePartitionDocument
) -> list[bytes]:
    """Return the parts that a partition's current head names, in order.

    Raises:
        Corrupt: One is missing.
    """
    names = [key.part(cut) for cut in head.parts.cuts[:-1]] if head.parts else []
    if missing := [name for name in names if name not in shared.by_name]:
        raise Corrupt(f"the document {missing[0]} of share group {key.group_id} is missing")
    return [shared.by_name[name].content for name in names]


async def forget_partitions(log: Log, is_obsolete: Callable[[ShareKey], bool]) -> None:
    """Remove the stored state of share partitions. See `set_start_offsets` for the errors."""
    await set_start_offsets(log, {key: None async for key in stored_keys(log) if is_obsolete(key)})


async def set_start_offsets(log: Log, offsets: Mapping[ShareKey, int | None]) -> None:
    """Replace the state of share partitions by a start offset; None removes the state.

    Raises:
        Unavailable, Indeterminate: Some partitions may be unchanged.
    """
    keys, conflict_count = deque(offsets), 0
    while keys:
        documents: dict[str, bytes | None] = {}
        versions: dict[str, int] = {}
        for key in keys:
            if len(documents) >= SAVED_AT_ONCE:
                break
            name, offset = key.document, offsets[key]
            stored = log.state.shared.by_name.get(name)
            # A leader that saves meanwhile may add a part, which nothing would name afterwards.
            versions[name] = stored.version if stored else ABSENT
            documents[name] = None if offset is None else _starting_at(offset)
            if stored:
                documents |= dict.fromkeys(_part_names(key, stored.content))
        await asyncio.sleep(0)
        try:
            await log.save_documents(documents, versions=versions)
        except Conflict:
            if (conflict_count := conflict_count + 1) == CONFLICTS_MAX:
                raise Unavailable("the share group is still delivering records") from None
        else:
            for _ in versions:
                keys.popleft()


def _part_names(key: ShareKey, head: bytes) -> list[str]:
    try:
        parts = decode_share_partition(head).parts
    except Corrupt:
        return []
    return [key.part(cut) for cut in parts.cuts[:-1]] if parts else []


def _starting_at(offset: int) -> bytes:
    return encode_share_partition(SharePartitionDocument(offset))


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
        len(ShareKey(group, topic.topic_id, partition_count).document) + len(_starting_at(0))
        for group in groups
    )
    if needed_bytes and is_storage_full(log.state.shared, needed_bytes):
        raise InvalidRequest(f"cannot add partitions, because {STORAGE_FULL}")
    await start_at_first_record(
        log, (ShareKey(group, topic.topic_id, number) for group in groups for number in numbers)
    )


async def start_at_first_record(log: Log, keys: Iterable[ShareKey]) -> None:
    """Store the log start offset for those of these share partitions that have no start offset."""
    for chunk in batched(keys, SAVED_AT_ONCE, strict=False):
        # A conflict means that a concurrent request has stored one of these, so the loop ends.
        while missing := [key for key in chunk if key.document not in log.state.shared.by_name]:
            documents = {key.document: _at_first_record(log.state, key) for key in missing}
            with suppress(Conflict):
                await log.save_documents(documents, versions=dict.fromkeys(documents, ABSENT))


def _at_first_record(state: State, key: ShareKey) -> bytes:
    name = TopicPartition(state.topic_ids.get(key.topic_id, ""), key.partition)
    return _starting_at(state.log_start_offset(name))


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
    if is_missing and is_storage_full(log.state.shared):
        raise InvalidRequest(STORAGE_FULL)
    if group_id not in log.state.groups:
        with suppress(Fenced):
            await log.save_group(group_id, 1, encode_group(ShareGroupDocument(0, 0, {}, [])))
    check_share_group(log.state, group_id)
    await start_at_first_record(log, keys)
