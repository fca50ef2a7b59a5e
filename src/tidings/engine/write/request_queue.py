"""The requests that wait for an upload or for a submission, and the order in which they may leave.

Uploads finish in any order, and a request that needs no blob does not wait for them. But:

    B6  a request is submitted only after, or together with, every earlier request that shares an
        order key with it.

The queue is one sequence that respects B6. An upload gathers requests from its tail, and takes the
position of the last of them. It takes along the requests between them that must not overtake it.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from enum import Enum
from itertools import chain, islice
from typing import Any, Final

from tidings.core.entry import Operation
from tidings.engine.settings import Settings
from tidings.engine.write.lane import Lane, StoredBlob
from tidings.engine.write.request import Request
from tidings.types import TopicPartition

BULK_SHARE: Final = 1 / 64
"""A request is not spilled if it is smaller than this share of a submission. It would save the
order store little, and wait for the blob store.
"""


class Fate(Enum):
    """What became of an upload's blob."""

    USED = "an entry may refer to it"
    UNUSED = "no entry will refer to it"
    DOOMED = "the fold refused it, so its bytes must be stored again"


class Upload:
    """Requests whose record batches share a blob, and that are therefore submitted together."""

    def __init__(self, requests: list[Request], lane: Lane, *, spills: bool) -> None:
        self.requests = requests
        self.lane = lane
        """The lane that names the blob. Only its submissions may refer to it."""
        self.spills = spills
        """Whether small batches may go into the blob too."""
        self.size_bytes = sum(request.sizes.total for request in requests)
        self.order_keys = [key for request in requests for key in request.order_keys]
        self.entry_bytes = 0
        """The size of the operations in an entry, once the blob is stored."""
        self.blob: StoredBlob | None = None
        """The blob, from the time it is durable until its fate is known."""
        self.fate: asyncio.Future[Fate]

    def stored(self) -> Iterator[tuple[Request, list[Operation]]]:
        """Yield each request, and its operations with references to the blob."""
        assert self.blob is not None, "B1: the blob is not durable"
        operations = iter(self.blob.operations)
        for request in self.requests:
            yield request, list(islice(operations, len(request.operations)))

    def end(self, fate: Fate) -> None:
        """Hand the blob back to the uploader."""
        self.blob = None
        self.fate.set_result(fate)


Waiting = Request | Upload


class RequestQueue:
    """A node's pending requests."""

    def __init__(self, settings: Settings, submission_bytes_max: int) -> None:
        self._settings = settings
        self._submission_bytes_max = submission_bytes_max
        spills = settings.spill_bytes_max > 0
        self._bulk_bytes_min = BULK_SHARE * submission_bytes_max if spills else float("inf")
        # The queue up to its last upload, and the requests from which the next upload is taken.
        self._head: deque[Waiting] = deque()
        self._tail: deque[Request] = deque()
        # The latest submission, which may be put back.
        self._taken: list[Waiting] = []
        # The size of the requests in the tail that could be spilled.
        self._bulk_bytes = 0
        self.operation_count = 0
        self.small_bytes = 0
        self.large_bytes = 0
        """The totals of the requests outside of uploads. Large requests need a blob."""
        self.upload_keys: set[Hashable] = set()
        """The order keys of requests that need a blob, and of those behind them."""
        self.may_spill = True
        """Whether small batches may go into a blob, if the settings allow that."""
        self.is_accumulating = False
        """Whether small batches wait for the next upload, because they filled the previous one."""

    @property
    def is_spilling(self) -> bool:
        """Whether small batches have piled up, and go into a blob."""
        return self._bulk_bytes > self._submission_bytes_max and self.may_spill

    @property
    def upload_bytes(self) -> int:
        """The size of the requests that wait for an upload to begin."""
        bulk_bytes = self._bulk_bytes
        return self.large_bytes + (bulk_bytes if bulk_bytes and self.is_spilling else 0)

    @property
    def is_upload_ready(self) -> bool:
        """Whether the first upload is stored, and waits only for its turn to be submitted."""
        first = next((item for item in self._head if type(item) is Upload), None)
        return first is not None and first.blob is not None

    def delays_small_requests(self) -> bool:
        """Whether a request that needs no blob must wait for one."""
        blocked: set[Hashable] = set()
        for item in chain(self._head, self._tail):
            if isinstance(item, Upload):
                if not all(request.needs_blob for request in item.requests):
                    return True
            elif not item.needs_blob:
                if blocked.isdisjoint(item.order_keys):
                    continue
                return True
            blocked.update(item.order_keys)
        return False

    def add(self, request: Request) -> None:
        """Append a request."""
        self._tail.append(request)
        self._count(request, 1, is_in_tail=True)
        if request.needs_blob or self.upload_keys:
            self._note_keys(request)

    def _note_keys(self, request: Request) -> None:
        if request.needs_blob or not self.upload_keys.isdisjoint(request.order_keys):
            self.upload_keys.update(request.order_keys)

    def _renew_keys(self) -> None:
        self.upload_keys.clear()
        for item in chain(self._head, self._tail):
            for request in item.requests if isinstance(item, Upload) else (item,):
                self._note_keys(request)

    def serialize(self, partitions_of: Callable[[Request], list[TopicPartition]]) -> None:
        """Call `Request.serialize` for the pending requests, from the first to the last.

        Do nothing if none of them can be overtaken, because none may wait for an upload.
        """
        is_uploading = self._head or any(type(item) is Upload for item in self._taken)
        may_spill_later = self._bulk_bytes > 0
        if not (is_uploading or self.large_bytes or may_spill_later):
            return
        for item in chain(self._taken, self._head, self._tail):
            if isinstance(item, Upload):
                for request in item.requests:
                    item.order_keys += request.serialize(partitions_of(request))
            else:
                item.serialize(partitions_of(item))

    def put_back(self, items: list[Waiting]) -> None:
        """Undo `take_submission`."""
        self._taken = []
        self._head.extendleft(reversed(items))
        for item in items:
            if type(item) is Request:
                item.has_waited = True
                self._count(item, 1, is_in_tail=False)
        self._renew_keys()

    def take_submission(self) -> list[Waiting]:
        """Remove what the next submission may contain: requests, and at most one stored upload."""
        taken: list[Waiting] = []
        self._taken = taken
        if not (self._head or self._tail):
            self.upload_keys.clear()
            return taken
        # The keys of everything that stays, which nothing may overtake.
        blocked: set[Hashable] = set()
        operations_max = self._settings.submission_operations_max
        operation_count = entry_bytes = 0
        has_upload = is_full = False
        withholds_bulk = self._bulk_bytes and (self.is_spilling or self.is_accumulating)
        parts: tuple[deque[Any], ...] = self._head, self._tail
        for part in parts:
            if not part:
                continue
            staying: list[Waiting] = []
            is_tail = part is self._tail
            while part and not is_full:
                item = part[0]
                if type(item) is Upload:
                    is_ready = item.blob is not None and not has_upload
                    size_bytes, count = item.entry_bytes, len(item.requests)
                else:
                    is_withheld = withholds_bulk and is_tail and self._is_bulk(item)
                    is_ready = not (item.needs_blob or is_withheld)
                    size_bytes, count = item.sizes.inline, len(item.operations)
                if not is_ready or (blocked and not blocked.isdisjoint(item.order_keys)):
                    blocked.update(item.order_keys)
                    if type(item) is Request:
                        item.has_waited = True
                    staying.append(part.popleft())
                    continue
                entry_bytes += size_bytes
                if taken and entry_bytes > self._submission_bytes_max:
                    is_full = True
                    break
                taken.append(part.popleft())
                if type(item) is Upload:
                    has_upload = True
                else:
                    self._count(item, -1, is_in_tail=is_tail)
                operation_count += count
                is_full = operation_count >= operations_max
            if staying:
                part.extendleft(reversed(staying))
        if self.upload_keys:
            self._renew_keys()
        return taken

    def take_upload(
        self,
        lane: Lane,
        room_bytes: int,
        dismiss: Callable[[Request, bool], bool],
        *,
        may_exceed: bool,
    ) -> Upload | None:
        """Form the next upload, which stays in the queue.

        It has at most `room_bytes`, unless it is a single request and `may_exceed` is set.
        `dismiss` may complete a request instead, and returns whether it did. Its second argument
        says whether the outcome of everything that the request must follow is known.
        """
        spills = self.is_spilling
        settings = self._settings
        bytes_max = min(room_bytes, settings.submission_blob_bytes_max)
        pending = {key for item in self._head for key in item.order_keys}
        members: list[Request] = []
        member_keys: set[Hashable] = set()
        total = inline = bare = count = 0
        while self._tail and count < settings.submission_operations_max:
            request = self._tail[0]
            keys, sizes = request.order_keys, request.sizes
            is_uploaded = request.needs_blob or (spills and self._is_bulk(request))
            if is_uploaded and dismiss(request, pending.isdisjoint(keys)):
                self._count(self._tail.popleft(), -1, is_in_tail=True)
                continue
            if is_uploaded or not member_keys.isdisjoint(keys):
                total, inline, bare = total + sizes.total, inline + sizes.inline, bare + sizes.bare
                is_over = total > bytes_max or not self._fits(inline, bare, spills=spills)
                if is_over and (members or (total > room_bytes and not may_exceed)):
                    break
                request.has_waited = True
                members.append(request)
                member_keys.update(keys)
                count += len(request.operations)
            else:
                self._head.append(request)
                self._count(request, 1, is_in_tail=False)
            self._count(self._tail.popleft(), -1, is_in_tail=True)
            pending.update(keys)
        if not members:
            return None
        upload = Upload(members, lane, spills=spills)
        self._head.append(upload)
        return upload

    def dissolve(self, upload: Upload, staying: list[Request]) -> None:
        """Replace an upload by those of its requests that can do without a blob."""
        position = self._head.index(upload)
        del self._head[position]
        for request in reversed(staying):
            self._head.insert(position, request)
            self._count(request, 1, is_in_tail=False)

    def take_large_requests(self) -> list[Request]:
        """Remove the requests that need a blob and are in no upload."""
        large = [request for request in self._tail if request.needs_blob]
        self._tail = deque(request for request in self._tail if not request.needs_blob)
        for request in large:
            self._count(request, -1, is_in_tail=True)
        return large

    def _fits(self, inline_bytes: int, bare_bytes: int, *, spills: bool) -> bool:
        """Whether an upload with these sizes fits in one submission."""
        if not spills:
            return inline_bytes <= self._submission_bytes_max
        return (
            inline_bytes <= self._settings.spill_bytes_max
            and bare_bytes <= self._submission_bytes_max
        )

    def _is_bulk(self, request: Request) -> bool:
        """Whether a request needs no blob, but is worth spilling into one."""
        sizes = request.sizes
        return (
            sizes.total >= self._bulk_bytes_min
            and sizes.bare < sizes.inline
            and not request.needs_blob
        )

    def _count(self, request: Request, sign: int, *, is_in_tail: bool) -> None:
        total = request.sizes.total
        size_bytes = sign * total
        self.operation_count += sign * len(request.operations)
        if request.needs_blob:
            self.large_bytes += size_bytes
        else:
            self.small_bytes += size_bytes
            if is_in_tail and total >= self._bulk_bytes_min and self._is_bulk(request):
                self._bulk_bytes += size_bytes
