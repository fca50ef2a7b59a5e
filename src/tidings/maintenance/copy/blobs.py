"""Copies the blobs that a state needs.

While a copy runs, brokers go on: they store blobs, rewrite pages, and delete what is not needed any
more. So blobs are copied in rounds, each for a newer state. What a later state does not need is
deleted from the destination in the end.

Stores cannot list blobs. So the destination also gets lists of those that were copied and checked,
for a copier that goes on after another was killed.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import NamedTuple, TypeVar

import msgspec

from tidings.core.entry import InBlob
from tidings.core.pages import PageSection, decode_page
from tidings.core.rewriting import call_own_blob_in_page
from tidings.core.state import State
from tidings.core.table_documents import reserved_files
from tidings.engine.read.index_pages import page_blob
from tidings.errors import Conflict, Corrupt
from tidings.maintenance.copy.stores import ReadableBlobs, patiently
from tidings.ports import BlobStore
from tidings.types import Offset, TopicPartition

T = TypeVar("T")

AT_ONCE = 4
"""Blobs that are copied at the same time. Each is in memory, and may have some hundred MiB."""

LISTED_AT_ONCE = 200
"""Copied blobs that one list names."""

PageKey = tuple[int, InBlob | None]
"""A page's number, and where its document is if it was rewritten."""


def list_blob(number: int) -> str:
    """The name of a list of copied blobs."""
    return f"copied/{number}"


class _Part(NamedTuple):
    """A section of a page."""

    page: int
    name: TopicPartition
    blobs: dict[str, Offset]
    """The blobs with its records, and the last offset in each."""

    @classmethod
    def of(cls, page: int, part: PageSection) -> "_Part":
        """Return what a copy needs to know of a section."""
        blobs: dict[str, Offset] = {}
        for entry in part.section.entries:
            if isinstance(entry.where, InBlob):
                blobs[entry.where.name] = entry.last_offset
        return cls(page, part.partition, blobs)


class BlobCopier:
    """Copies the blobs of one journal."""

    def __init__(self, destination: BlobStore, check: Callable[[], Awaitable[None]]) -> None:
        """`check` raises an error if this copier may not change the destination any more."""
        self._destination = destination
        self._check = check
        # All that were copied and checked, and those of them that no list names yet.
        self._copied: dict[str, None] = {}
        self._unlisted: list[str] = []
        self._lists = 0
        # The sections of each page that was looked at.
        self._pages: dict[PageKey, list[_Part]] = {}
        self._needed: dict[str, None] = {}
        self.count = 0
        self.size_bytes = 0
        # How much of the pages was copied in this round, and how much there is.
        self.done_bytes = 0
        self.total_bytes = 0

    async def resume(self) -> None:
        """Learn what an earlier copier has copied.

        Raises:
            Unavailable: The destination did not answer.
        """
        while (found := await patiently(self._next_list)) is not None:
            self._copied.update(dict.fromkeys(msgspec.msgpack.decode(found, type=list[str])))
            self._lists += 1

    async def _next_list(self) -> bytes | None:
        return await self._destination.get(list_blob(self._lists))

    async def copy(self, source: ReadableBlobs, state: State) -> dict[str, str]:
        """Copy what a state needs; return why blobs could not be read, by their names.

        The state must not change meanwhile.

        Raises:
            Unavailable: A store did not answer.
            Conflict: The destination holds other bytes under a name.
        """
        self._needed.clear()
        lost: dict[str, str] = {}
        sizes = state.collection.sizes
        self.done_bytes, self.total_bytes = 0, sum(size.stored for size in sizes.values())

        async def copy(job: PageKey | str) -> None:
            if isinstance(job, str):
                await self._copy(source, job, lost)
                return
            for part in await self._page(source, job, lost):
                await self._copy_part(source, state, part, lost)
            number, _ = job
            self.done_bytes += sizes[number].stored if number in sizes else 0

        jobs: list[PageKey | str] = [*_pages(state), *_loose_blobs(state)]
        await _do_all(jobs, copy)
        # Names of files are reserved, and many are never used.
        unused: dict[str, str] = {}
        await _do_all(
            list(reserved_files(state)), lambda name: self._copy_file(source, name, unused)
        )
        await self._list()
        return lost

    async def _copy_file(self, source: ReadableBlobs, name: str, unused: dict[str, str]) -> None:
        await self._copy(source, name, unused)

    async def copy_one(self, source: ReadableBlobs, name: str) -> dict[str, str]:
        """Copy one more blob that the state needs; return what `copy` returns.

        Raises:
            Unavailable, Conflict: See `copy`.
        """
        lost: dict[str, str] = {}
        await self._copy(source, name, lost)
        return lost

    async def _copy_part(
        self, source: ReadableBlobs, state: State, part: "_Part", lost: dict[str, str]
    ) -> None:
        """Copy the blobs of one section, unless all of it is dead."""
        topic = state.topics.get(part.name.topic)
        partition = state.partitions.get(part.name)
        if topic is None or partition is None or part.page < topic.created_page:
            return
        if max(part.blobs.values()) < partition.dead_offset:
            return
        for name, last_offset in part.blobs.items():
            is_read = last_offset >= partition.dead_offset
            await self._copy(source, name, lost if is_read else {})

    def need(self, name: str) -> None:
        """Keep a blob in the destination that was copied."""
        self._needed[name] = None

    async def _page(
        self, source: ReadableBlobs, key: PageKey, lost: dict[str, str]
    ) -> list["_Part"]:
        """Copy the blob with a page; return what is in its sections."""
        number, document = key
        name = document.name if document else page_blob(number)
        if key in self._pages:
            self._needed[name] = None
            return self._pages[key]
        data = await self._copy(source, name, lost)
        if data is None and name in self._copied:
            data = await patiently(self._destination.get, name)
        if data is None:
            return []
        if document is not None:
            data = data[document.position : document.position + document.size_bytes]
        page = call_own_blob_in_page(decode_page(data), name)
        self._pages[key] = [_Part.of(page.number, each) for each in page.sections]
        return self._pages[key]

    async def _copy(self, source: ReadableBlobs, name: str, lost: dict[str, str]) -> bytes | None:
        """Copy and check a blob, unless that was done; return its bytes if it was copied now."""
        self._needed[name] = None
        if name in self._copied:
            return None
        try:
            data = await patiently(source.get, name)
        except Corrupt as error:
            lost[name] = str(error)
            return None
        if data is None:
            lost[name] = f"blob {name} is missing"
            return None
        await patiently(self._put, name, data)
        if await patiently(self._destination.get, name) != data:
            raise Conflict(f"blob {name} of the destination holds something else than the source's")
        self._copied[name] = None
        self._unlisted.append(name)
        self.count += 1
        self.size_bytes += len(data)
        if len(self._unlisted) >= LISTED_AT_ONCE:
            await self._list()
        return data

    async def _list(self) -> None:
        """Store a list of what was copied since the last one."""
        if not self._unlisted:
            return
        names, self._unlisted = self._unlisted, []
        number, self._lists = self._lists, self._lists + 1
        await patiently(self._put, list_blob(number), msgspec.msgpack.encode(names))

    async def _put(self, name: str, data: bytes) -> None:
        await self._check()
        await self._destination.put(name, data)

    async def tidy(self) -> None:
        """Delete what the last state did not need, if nothing was lost then: no later one needs it.

        Otherwise a page may be missing here that still names some of it.

        Raises:
            Unavailable: The destination did not answer.
        """
        await patiently(self._check)
        unneeded = [name for name in self._copied if name not in self._needed]
        await _do_all(unneeded, self._delete)
        for name in unneeded:
            del self._copied[name]

    async def forget(self) -> None:
        """Delete the lists, once no command will go on with this copy.

        Raises:
            Unavailable: The destination did not answer. They are harmless.
        """
        await _do_all([list_blob(number) for number in range(self._lists)], self._delete)

    async def _delete(self, name: str) -> None:
        await patiently(self._destination.delete, name)


async def _do_all(jobs: Sequence[T], do: Callable[[T], Awaitable[None]]) -> None:
    """Do all jobs, a few at the same time; raise the first error by itself."""
    left = iter(jobs)

    async def do_some() -> None:
        for job in left:
            await do(job)

    try:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(AT_ONCE):
                tasks.create_task(do_some())
    except ExceptionGroup as group:
        raise group.exceptions[0] from None


def _pages(state: State) -> Iterator[PageKey]:
    """Yield the durable pages with sections that are not released."""
    for number in state.collection.live_sections:
        if number < state.durable_pages:
            yield number, state.collection.rewritten.get(number)


def _loose_blobs(state: State) -> Iterator[str]:
    """Yield the blobs with records that no durable page names; some of them twice."""
    for partition in state.partitions.values():
        start = partition.log_start_offset
        yield from (each.document.name for each in partition.extents if each.last_offset >= start)
        for entry in partition.entries:
            if isinstance(entry.where, InBlob) and entry.last_offset >= start:
                yield entry.where.name
