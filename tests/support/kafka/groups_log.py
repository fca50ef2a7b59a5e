"""A fake log for consumer groups, whose saves can be slow or fail."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from tests.support.kafka.configured_log import ConfiguredLog
from tidings.core.entry import ANY_VERSION, SaveDocuments
from tidings.core.results import Refused
from tidings.core.shared_documents import SharedDocuments
from tidings.core.transactions import Transactions
from tidings.errors import Conflict, Fenced, TidingsError
from tidings.types import Offset, Slot, TopicPartition


@dataclass
class Committed:
    offset: Offset
    leader_epoch: int
    metadata: str
    committed_ms: int = 0
    retention_ms: int = 0


@dataclass
class StoredGroup:
    committed: dict[TopicPartition, Committed] = field(default_factory=dict)
    version: int = 0
    document: bytes = b""
    pending: dict[int, dict[TopicPartition, None]] = field(default_factory=dict)


@dataclass
class State:
    groups: dict[str, StoredGroup] = field(default_factory=dict)
    transactions: Transactions = field(
        default_factory=lambda: Transactions(new_producer_id=lambda: 0)
    )
    shared: SharedDocuments = field(default_factory=SharedDocuments)


class GroupsLog(ConfiguredLog):
    """A fake log whose state survives coordinator restarts."""

    is_exclusive = False

    def __init__(self) -> None:
        self.state = State()
        # The latency of a save, and the error that it raises, if any.
        self.save_s = 0.0
        self.failure: TidingsError | None = None
        # Saves block while this event is clear.
        self.may_save = asyncio.Event()
        self.may_save.set()
        self.save_count = 0

    def ids_of(self, names: Iterable[TopicPartition]) -> dict[str, bytes]:
        return {name.topic: b"" for name in names}

    async def barrier(self) -> None:
        await asyncio.sleep(0)

    async def wait_until_recovered(self) -> None:
        """Return immediately."""

    async def save_group(
        self, group: str, version: int, document: bytes, *, is_amendment: bool = False, **_: object
    ) -> int:
        await asyncio.sleep(self.save_s)
        await self.may_save.wait()
        if self.failure is not None:
            raise self.failure
        stored = self.state.groups.setdefault(group, StoredGroup())
        if version != stored.version + 1:
            raise Fenced(f"version {version} does not follow {stored.version}")
        stored.version = version
        stored.document = stored.document + document if is_amendment else document
        self.save_count += 1
        return version

    async def commit_offsets(
        self,
        group: str,
        offsets: Mapping[TopicPartition, Offset],
        *,
        may_move_back: bool = False,
        details: Mapping[TopicPartition, tuple[int, str]] | None = None,
        version: int = ANY_VERSION,
        transaction: None = None,
        topic_ids: Mapping[str, bytes] | None = None,
        first_document: bytes | None = None,
        retention_ms: int = 0,
    ) -> None:
        del topic_ids, retention_ms
        assert transaction is None, "transactions are tested on a real log"
        assert may_move_back, "a Kafka client may commit any offset"
        self._check(group, version)
        stored = self.state.groups.setdefault(group, StoredGroup())
        for name, offset in offsets.items():
            stored.committed[name] = Committed(offset, *(details or {}).get(name, (-1, "")))
        if first_document is not None and not stored.version:
            stored.version, stored.document = 1, first_document
        await asyncio.sleep(0)

    async def delete_offsets(
        self,
        group: str,
        partitions: Sequence[TopicPartition],
        *,
        version: int = ANY_VERSION,
        topic_ids: Mapping[str, bytes] | None = None,
    ) -> None:
        del topic_ids
        self._check(group, version)
        for name in partitions:
            self.state.groups[group].committed.pop(name, None)
        await asyncio.sleep(0)

    async def save_documents(
        self, documents: Mapping[str, bytes | None], *, versions: Mapping[str, int] | None = None
    ) -> int:
        await asyncio.sleep(self.save_s)
        await self.may_save.wait()
        if self.failure is not None:
            raise self.failure
        operation = SaveDocuments(dict(documents), dict(versions or {}))
        self.save_count += 1
        saved = self.state.shared.save(operation, Slot(self.save_count))
        if isinstance(saved, Refused):
            raise Conflict(saved.reason.value)
        return saved.version

    async def delete_group(self, group: str, *, version: int = ANY_VERSION) -> bool:
        self._check(group, version)
        await asyncio.sleep(0)
        return self.state.groups.pop(group, None) is not None

    def _check(self, group: str, version: int) -> None:
        stored = self.state.groups.get(group)
        if version not in (ANY_VERSION, stored.version if stored else 0):
            raise Fenced(f"{group} is not at version {version}")
