"""Copies the blobs that a journal's state refers to.

Brokers keep running during a copy: they store blobs, rewrite pages and delete garbage. Blobs are
therefore copied in rounds, each for a newer state. Blobs that the last state does not need are
deleted from the destination.

Stores cannot list their blobs. To make a copy resumable, lists of the copied and verified blobs are
also written to the destination. Other lists name each blob before it is stored, so that no blob
with deleted records stays behind unnoticed if the copy is killed.

A lost page stays in the state after its records are deleted, until upkeep has released it.
Like `tidings verify`, the copy needs a page only if the index leads to it for a live record.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from itertools import batched

import msgspec

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.core.live_blobs import (
    SectionBlobs,
    blobs_of_sections,
    blobs_outside_pages,
    live_pages,
    live_trees,
)
from tidings.core.state import State
from tidings.core.table_documents import FOLDER as TABLE_BLOBS
from tidings.core.table_documents import needed_files
from tidings.engine.read.index_pages import Document, blob_of
from tidings.errors import Conflict, Corrupt
from tidings.maintenance.copy.salvage import (
    decode_page_in,
    read_intact_page,
    salvage,
)
from tidings.maintenance.copy.stores import PackingBlobs, ReadableBlobs, for_each, with_retries
from tidings.ports import BlobStore

LIST_NAMES_MAX = 200
"""The number of copied blobs after which a list of their names is stored."""

PLAN_NAMES_MAX = 10_000
"""The number of names in a list of blobs that are about to be copied."""

GROUP_BYTES_MAX = 32 * 1024 * 1024
GROUP_BLOBS_MAX = 1024
"""A group of blobs, which a data folder stores as one pack, is complete at either limit."""

CONCURRENT_GROUPS_MAX = 3
"""One group each can be read, written and verified."""

UNIQUE_NAMES = (DATA_BLOBS, TABLE_BLOBS)
"""Prefixes of names with a random part. Below format level 9, other blobs are named only by page
or slot, so two histories that diverged after a restore store different bytes under one name."""

Failures = dict[str, str]
"""The read error of each unreadable blob, by blob name."""


def list_blob(number: int) -> str:
    """Return the blob name for a list of copied blobs."""
    return f"copied/{number}"


def plan_blob(number: int) -> str:
    """Return the blob name for a list of blobs that may have been copied."""
    return f"copied/planned-{number}"


class BlobCopier:
    """Copies the blobs of one journal."""

    def __init__(self, destination: BlobStore, check_claim: Callable[[], Awaitable[None]]) -> None:
        """`check_claim` raises an error if this process may no longer write to the destination."""
        self._destination = destination
        self._check_claim = check_claim
        # The blobs in the destination, and whether each is known to equal the source's.
        self._is_verified: dict[str, bool] = {}
        # Verified blobs that are in no list yet.
        self._unlisted: list[str] = []
        # The blobs that may be in the destination, as its lists say.
        self._planned: dict[str, None] = {}
        self._plan_count = 0
        self._salvaged: dict[str, None] = {}
        self._listing = asyncio.Lock()
        self.list_count = 0
        self._sections: dict[Document, list[SectionBlobs]] = {}
        # The pages that were unreadable in the previous round.
        self._unreadable: dict[Document, None] = {}
        # The blobs that the state of the current round needs.
        self._needed: dict[str, None] = {}
        # The blobs that this process has copied.
        self.count = 0
        self.size_bytes = 0
        # The progress of the current round, by the sizes of pages.
        self.done_bytes = 0
        self.total_bytes = 0
        # The share of that progress for each data blob that is still to be copied.
        self._progress_bytes: dict[str, int] = {}

    async def resume(self, unverified_lists: int | None) -> None:
        """Load the lists of blobs that an interrupted copy has already transferred.

        Args:
            unverified_lists: How many leading lists may come from a diverged history; None for
                all. Their numbered blobs are compared with the source again.

        Raises:
            Unavailable: The destination did not respond.
        """
        while data := await with_retries(self._destination.get, list_blob(self.list_count)):
            is_trusted = unverified_lists is not None and self.list_count >= unverified_lists
            for name in msgspec.msgpack.decode(data, type=list[str]):
                self._is_verified[name] = is_trusted or name.startswith(UNIQUE_NAMES)
            self.list_count += 1
        while data := await with_retries(self._destination.get, plan_blob(self._plan_count)):
            self._planned |= dict.fromkeys(msgspec.msgpack.decode(data, type=list[str]))
            self._plan_count += 1

    async def copy(self, source: ReadableBlobs, state: State) -> Failures:
        """Copy the blobs that a state needs; return those that are missing or damaged.

        The state must not change meanwhile, and must hold no index entries of durable pages.

        Raises:
            Unavailable: A store did not respond.
            Conflict: The destination has different bytes under the same name.
        """
        self._needed.clear()
        failures: Failures = {}
        sizes = state.collection.sizes
        self.done_bytes, self.total_bytes = 0, sum(size.stored for size in sizes.values())
        # The blobs to copy after the pages, and whether each has live records.
        is_live = blobs_outside_pages(state)

        async def copy_page(number: int) -> None:
            document = state.collection.document_of(number)
            sections = await self._copy_page(source, document, failures)
            data_blobs = []
            for name, has_live_records in blobs_of_sections(state, sections).items():
                if name.startswith(DATA_BLOBS) and not self._is_verified.get(name):
                    is_live[name] = has_live_records or is_live.get(name, False)
                    data_blobs.append(name)
                else:
                    await self._copy(source, name, failures if has_live_records else {})
            size_bytes = sizes[number].stored if number in sizes else 0
            share_bytes = size_bytes // max(len(data_blobs), 1)
            self._progress_bytes.update(dict.fromkeys(data_blobs, share_bytes))
            self.done_bytes += size_bytes - share_bytes * len(data_blobs)

        pages, collection = list(live_pages(state)), state.collection
        documents = map(blob_of, map(collection.document_of, pages))
        await self._plan([*documents, *map(collection.segment_of, pages)])
        await for_each(pages, copy_page)
        table_files = list(needed_files(state))
        await self._plan([*is_live, *table_files])
        self._excuse_unneeded_pages(state, failures)
        unreadable = await self._copy_all(source, list(is_live))
        failures |= {name: reason for name, reason in unreadable.items() if is_live[name]}
        for name in list(failures):
            if await self._salvage(source, state, name):
                del failures[name]
        # Most reserved names of table files are never used, so a missing one is not a failure.
        await for_each(table_files, lambda name: self._copy(source, name, {}))
        await self._store_list()
        return failures

    async def copy_one(self, source: ReadableBlobs, name: str) -> Failures:
        """Copy a single additional blob that the state refers to.

        Raises:
            Unavailable, Conflict: See `copy`.
        """
        failures: Failures = {}
        await self._copy(source, name, failures)
        return failures

    def keep(self, name: str) -> None:
        """Protect a copied blob from `delete_unneeded`."""
        self._needed[name] = None

    async def _copy_page(
        self, source: ReadableBlobs, document: Document, failures: Failures
    ) -> list[SectionBlobs]:
        """Copy the blob that holds a page; return the page's sections."""
        name = blob_of(document)
        data = await self._copy(source, name, failures)
        if document in self._sections:
            return self._sections[document]
        if data is None and self._is_verified.get(name):
            data = await with_retries(self._destination.get, name)
            if data is None:
                raise Conflict(
                    f"blob {name} was deleted from the destination. Copy to an empty destination"
                )
        try:
            if data is None:
                page = await read_intact_page(source, document)
            else:
                page = decode_page_in(data, document)
        except Corrupt as error:
            failures[name], page = str(error), None
        if page is None:
            return []
        self._sections[document] = [SectionBlobs.of(page.number, part) for part in page.sections]
        return self._sections[document]

    def _excuse_unneeded_pages(self, state: State, failures: Failures) -> None:
        """Remove the failures of lost pages that the index needs for no live record.

        A page is lost if it was unreadable in the previous round too. Otherwise a broker may just
        have deleted it, and a later state will say so.
        """
        documents = {number: state.collection.document_of(number) for number in live_pages(state)}
        unreadable = {
            number: document
            for number, document in documents.items()
            if document not in self._sections
        }
        lost, self._unreadable = self._unreadable, dict.fromkeys(unreadable.values())
        if not unreadable:
            return
        sections = [part for page in documents.values() for part in self._sections.get(page, ())]
        needed = dict.fromkeys(tree.page for tree in live_trees(state, sections))
        for number, document in unreadable.items():
            if document in lost and number not in needed:
                failures.pop(blob_of(document), None)

    async def _copy_all(self, source: ReadableBlobs, names: list[str]) -> Failures:
        """Copy blobs, in groups if the destination packs them."""
        failures: Failures = {}
        if isinstance(self._destination, PackingBlobs):
            data_blobs = [name for name in names if name.startswith(DATA_BLOBS)]
            await self._copy_in_groups(source, self._destination, data_blobs, failures)
            names = [name for name in names if not name.startswith(DATA_BLOBS)]
        await for_each(names, lambda name: self._copy(source, name, failures))
        return failures

    async def _copy_in_groups(
        self, source: ReadableBlobs, destination: PackingBlobs, names: list[str], failures: Failures
    ) -> None:
        """Copy data blobs so that those of each origin arrive in the order of their numbers."""
        remaining = deque(sorted(names, key=_by_origin_and_number))
        # Locks are fair, so groups are written in the order in which they were read.
        reading, writing = asyncio.Lock(), asyncio.Lock()

        async def put(group: dict[str, bytes]) -> None:
            await self._check_claim()
            await destination.put_many(group)

        async def copy_groups(_worker: int) -> None:
            while remaining:
                async with reading:
                    group = await self._read_group(source, remaining, failures)
                if group:
                    async with writing:
                        await with_retries(put, group)
                while group:
                    name, data = group.popitem()
                    _check_equal(name, data, await with_retries(self._destination.get, name))
                    await self._record_copied(name, data)

        await for_each(range(CONCURRENT_GROUPS_MAX), copy_groups)

    async def _read_group(
        self, source: ReadableBlobs, remaining: deque[str], failures: Failures
    ) -> dict[str, bytes]:
        """Take names from the front of `remaining`, and read their blobs until a group is full."""
        group: dict[str, bytes] = {}
        size_bytes = 0

        def names() -> Iterator[str]:
            while remaining and size_bytes < GROUP_BYTES_MAX and len(group) < GROUP_BLOBS_MAX:
                yield remaining.popleft()

        async def read(name: str) -> None:
            nonlocal size_bytes
            if (data := await self._read(source, name, failures)) is not None:
                group[name] = data
                size_bytes += len(data)

        await for_each(names(), read)
        return group

    async def _salvage(self, source: ReadableBlobs, state: State, name: str) -> bool:
        """Copy a damaged blob if its live data is intact; return whether it was copied.

        The blob never counts as verified, so each round checks it against its own state.
        """
        documents = map(state.collection.document_of, live_pages(state))
        pages = [document for document in documents if self._refers_to(document, name)]
        data = await salvage(source, state, name, pages)
        if data is not None:
            await self._store(name, data)
            self._is_verified[name] = False
            self._salvaged[name] = None
        elif name in self._salvaged:
            # Its zeroed blocks must never be read as records.
            await self._delete(name)
        return data is not None

    def _refers_to(self, document: Document, name: str) -> bool:
        """Whether a blob contains a page's document or any of the page's records."""
        sections = self._sections.get(document, ())
        return name == blob_of(document) or any(
            name in section.last_offsets for section in sections
        )

    async def _copy(self, source: ReadableBlobs, name: str, failures: Failures) -> bytes | None:
        """Copy and verify a blob; return its bytes, or None if already copied or unreadable."""
        data = await self._read(source, name, failures)
        if data is not None:
            await self._store(name, data)
            await self._record_copied(name, data)
        return data

    async def _read(self, source: ReadableBlobs, name: str, failures: Failures) -> bytes | None:
        """Mark a blob as needed; return its bytes, or None if already copied or unreadable."""
        self._needed[name] = None
        self.done_bytes += self._progress_bytes.pop(name, 0)
        if self._is_verified.get(name):
            return None
        try:
            data = await with_retries(source.get, name)
        except Corrupt as error:
            failures[name] = str(error)
            return None
        if data is None:
            failures[name] = f"blob {name} is missing"
        return data

    async def _record_copied(self, name: str, data: bytes) -> None:
        self._is_verified[name] = True
        self._unlisted.append(name)
        self.count += 1
        self.size_bytes += len(data)
        if len(self._unlisted) >= LIST_NAMES_MAX:
            await self._store_list()

    async def _store(self, name: str, data: bytes) -> None:
        """Write a blob to the destination unless it exists there, and verify the stored bytes."""
        await self._plan([name])
        stored = None
        if name in self._is_verified:
            stored = await with_retries(self._destination.get, name)
        if stored is None:
            await with_retries(self._put, name, data)
            stored = await with_retries(self._destination.get, name)
        _check_equal(name, data, stored)

    async def _plan(self, names: list[str]) -> None:
        """Record that blobs are about to be stored, unless that is recorded already."""
        async with self._listing:
            new = [name for name in names if name not in self._planned]
            for chunk in batched(new, PLAN_NAMES_MAX, strict=False):
                data, name = msgspec.msgpack.encode(chunk), plan_blob(self._plan_count)
                await with_retries(self._put, name, data)
                self._planned |= dict.fromkeys(chunk)
                self._plan_count += 1

    async def _store_list(self) -> None:
        """Store the names of the blobs that were copied since the last list."""
        # One at a time, because `resume` stops at the first list that is missing.
        async with self._listing:
            names, self._unlisted = self._unlisted, []
            if names:
                data = msgspec.msgpack.encode(names)
                await with_retries(self._put, list_blob(self.list_count), data)
                self.list_count += 1

    async def _put(self, name: str, data: bytes) -> None:
        await self._check_claim()
        await self._destination.put(name, data)

    async def delete_unneeded(self) -> None:
        """Delete the copied blobs that were no longer referenced in the last round.

        Later rounds cannot refer to them either.

        Call this only after a round without failures: a page that could not be read may still refer
        to them.

        Raises:
            Unavailable: The destination did not respond.
        """
        await with_retries(self._check_claim)
        unneeded = [name for name in self._planned | self._is_verified if name not in self._needed]
        await for_each(unneeded, self._delete)
        for name in unneeded:
            self._planned.pop(name, None)
            self._is_verified.pop(name, None)

    async def delete_lists(self) -> None:
        """Delete the list blobs from the destination once the copy is complete.

        Raises:
            Unavailable: The destination did not respond. The remaining lists are harmless.
        """
        lists = map(list_blob, range(self.list_count))
        await for_each([*lists, *map(plan_blob, range(self._plan_count))], self._delete)

    async def _delete(self, name: str) -> None:
        await with_retries(self._destination.delete, name)


def _check_equal(name: str, data: bytes, stored: bytes | None) -> None:
    if stored != data:
        raise Conflict(
            f"blob {name} differs between source and destination, which holds part of another "
            "copy. Copy to an empty destination"
        )


def _by_origin_and_number(name: str) -> tuple[str, int, str]:
    origin, _, digits = name.rpartition("/")
    return origin, len(digits), digits
