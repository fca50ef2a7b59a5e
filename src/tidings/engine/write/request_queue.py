"""The requests that wait for an upload or for a submission, and the order in which they may leave.

    B6  a batch takes its place on arrival. It is submitted only after, or together with, every
        earlier batch of its partition and producer. All non-idempotent producers count as one;
    B7  a batch is dropped if its caller has stopped waiting, or if it has had to wait and its
        sender has left. Only a batch that is already being published may still be stored.

The queue is one sequence in two sections. The *head* reaches up to the last upload, and the *tail*
has the requests from which the next upload is formed:

    head                          tail
    [request, Upload, Upload]     [request, Places, Lingering(request, request), request]

A submission takes whatever is ready from both sections, unless that would overtake an item with the
same order key. A request is split if only some of its batches must wait. A new upload gathers
requests from the tail, and goes to the end of the head. It also takes the small batches between
those requests that must not overtake it.

Uploads finish in any order. A blob is submitted as a whole, so one delayed batch would delay all
other batches in its blob. Batches that follow an overdue upload therefore wait in the tail.

These invariants hold between calls. The simulator runs `check_invariants` after each step.

    B10  `totals` is the sum of the requests in the head and the tail that are not in an upload;
    B11  a request in the head is in an upload, or needs no blob. Each upload in the head has
         requests, and a spare upload has none;
    B12  a request in the tail is in a `Lingering` group if and only if it lingers;
    B13  `lingering_due_s` is the due time of a lingering request in the tail, or infinite. A
         request is due earlier only if it waits behind places, and `_has_deferred` is then set.
"""

import math
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from itertools import chain, islice
from typing import Any, Final

from tidings.engine.settings import Settings
from tidings.engine.write.lane import Lane
from tidings.engine.write.linger import Lingering
from tidings.engine.write.places import Places
from tidings.engine.write.queue_totals import QueueTotals
from tidings.engine.write.request import Request
from tidings.engine.write.upload import Upload

BULK_SHARE: Final = 1 / 64
"""A request is not spilled if it is smaller than this share of a submission. It would save the
order store little, and wait for the blob store.
"""


Waiting = Request | Upload

_InTail = Request | Places | Lingering


class RequestQueue:
    """A node's pending requests."""

    def __init__(self, settings: Settings, submission_bytes_max: int) -> None:
        self._settings = settings
        self._submission_bytes_max = submission_bytes_max
        self._head: deque[Waiting] = deque()
        self._tail: deque[_InTail] = deque()
        can_spill = settings.spill_bytes_max > 0
        bulk_bytes_min = BULK_SHARE * submission_bytes_max if can_spill else math.inf
        self.totals = QueueTotals(bulk_bytes_min, settings.spill_batch_bytes_min)
        """Updated whenever a request enters or leaves the head or the tail (B10)."""
        self.spare_uploads: list[Upload] = []
        """The uploads that all requests have left, oldest first. They are in neither section."""
        self.lingering_due_s = math.inf
        """The loop time at which the next upload of lingering requests should begin (B13)."""
        # Whether `lingering_due_s` ignores a request, and so may change when places are released.
        self._has_deferred = False
        self.may_spill = True
        """Whether small batches may go into a blob. The uploader clears it while puts fail."""
        self.is_accumulating = False
        """Whether bulk requests wait for the next upload. The uploader sets it after a spill."""

    def check_invariants(self) -> None:
        """Raise AssertionError if one of B10 to B13 does not hold. This takes linear time."""
        totals = QueueTotals(self.totals.bulk_bytes_min, self.totals.bulk_batch_bytes_min)
        for item in self._head:
            if isinstance(item, Upload):
                assert item.requests, "B11: an empty upload is in the head"
            else:
                assert not item.needs_blob, "B11: a request in the head lacks its upload"
                totals.add(item, is_in_tail=False)
        for upload in self.spare_uploads:
            assert not upload.requests, "B11: a spare upload has requests"
        for member in self._tail:
            if isinstance(member, Request):
                assert not member.lingers, "B12: a lingering request is in no group"
                totals.add(member, is_in_tail=True)
            elif isinstance(member, Lingering):
                for request in member.requests:
                    assert request.lingers, "B12: a group has a request that does not linger"
                    totals.add(request, is_in_tail=True)
        assert totals == self.totals, f"B10: counted {self.totals}, but the queue has {totals}"
        if totals.lingering_count or self.lingering_due_s < math.inf:
            self._check_due_time()

    def _check_due_time(self) -> None:
        is_a_due_time = self.lingering_due_s == math.inf
        for due_s, is_behind_places in self._due_times():
            is_a_due_time |= due_s == self.lingering_due_s
            if due_s < self.lingering_due_s:
                assert is_behind_places, "B13: a request would linger beyond its due time"
                assert self._has_deferred, "B13: releasing the places would not update the time"
        assert is_a_due_time, f"B13: no request is due at {self.lingering_due_s}"

    @property
    def is_spilling(self) -> bool:
        """Whether small batches have piled up, and go into a blob."""
        return self.totals.bulk_bytes > self._submission_bytes_max and self.may_spill

    @property
    def upload_bytes(self) -> int:
        """The size of the requests that wait for an upload to begin."""
        totals = self.totals
        if totals.bulk_bytes and self.is_spilling:
            return totals.large_bytes + totals.bulk_bytes
        return totals.large_bytes

    @property
    def is_lingering_full(self) -> bool:
        """Whether the lingering requests fill a blob, or half of the queue."""
        settings, totals = self._settings, self.totals
        bytes_max = min(settings.submission_blob_bytes_max, settings.queued_bytes_max // 2)
        count_max = min(settings.submission_operations_max, settings.queued_operations_max // 2)
        return totals.lingering_bytes > bytes_max or totals.lingering_count > count_max

    @property
    def is_upload_ready(self) -> bool:
        """Whether the first upload is stored, and waits only for its turn to be submitted."""
        first = next((item for item in self._head if type(item) is Upload), None)
        return first is not None and first.blob is not None

    def delays_small_requests(self) -> bool:
        """Whether a request that needs no blob must wait for one."""
        blocked: set[Hashable] = set()
        for item in chain(self._head, self._tail):
            if isinstance(item, Places):
                continue
            if isinstance(item, Upload):
                if not all(request.needs_blob for request in item.requests):
                    return True
            elif isinstance(item, Request) and not item.needs_blob:
                if blocked.isdisjoint(item.order_keys):
                    continue
                return True
            blocked.update(item.order_keys)
        return False

    # Arrivals -----------------------------------------------------------------------------------

    def add(self, request: Request, places: Places | None = None) -> None:
        """Append a request, or put it into the places that were held for it."""
        if request.due_s is None and places is None:
            self._tail.append(request)
        else:
            self._insert(request, self._position_of(places))
            if request.due_s is not None:
                self.lingering_due_s = min(self.lingering_due_s, request.due_s)
        self.totals.add(request, is_in_tail=True)

    def _position_of(self, places: Places | None) -> int:
        return len(self._tail) if places is None else self._tail.index(places)

    def _insert(self, request: Request, position: int) -> None:
        """Put a request into the tail. A lingering one joins earlier ones, if B6 allows that."""
        tail = self._tail
        if not request.lingers:
            tail.insert(position, request)
            return
        keys = set(request.order_keys)
        for item in islice(reversed(tail), len(tail) - position, None):
            if isinstance(item, Lingering):
                item.add(request)
                return
            if not keys.isdisjoint(item.order_keys):
                break
        tail.insert(position, Lingering(request))

    @contextmanager
    def _ungrouped(self) -> Iterator[None]:
        """Give each lingering request its own position in the tail, suspending B12 for a block."""
        if self.totals.lingering_count:
            items, self._tail = self._tail, deque()
            for item in items:
                if isinstance(item, Lingering):
                    self._tail.extend(item.requests)
                else:
                    self._tail.append(item)
        yield
        if self.totals.lingering_count:
            items, self._tail = self._tail, deque()
            for item in items:
                if isinstance(item, Request):
                    self._insert(item, len(self._tail))
                else:
                    self._tail.append(item)
        self._update_due()

    def _update_due(self) -> None:
        """Requests behind places are not due, or they would cut short the linger of all others."""
        self.lingering_due_s, self._has_deferred = math.inf, False
        if not self.totals.lingering_count:
            return
        for due_s, is_behind_places in self._due_times():
            if is_behind_places:
                self._has_deferred = True
            else:
                self.lingering_due_s = min(self.lingering_due_s, due_s)

    def _due_times(self) -> Iterator[tuple[float, bool]]:
        """Yield each lingering request's due time, and whether places hold back all its batches."""
        held: set[Hashable] = set()
        for item in self._tail:
            if isinstance(item, Places):
                held.update(item.order_keys)
            elif isinstance(item, Lingering):
                for request in item.requests:
                    assert request.due_s is not None, "B12"
                    yield request.due_s, held.issuperset(request.order_keys)

    def add_places(self, places: Places, before: Places | None = None) -> None:
        """Append or insert places, which later requests with their keys do not pass."""
        self._tail.insert(self._position_of(before), places)

    def release_places(self, places: Places, keys: Iterable[Hashable]) -> None:
        """Let the requests with these keys pass."""
        places.release(keys)
        if self._has_deferred:
            self._update_due()

    def remove_places(self, places: Places) -> None:
        """Undo `add_places`."""
        self._tail.remove(places)
        if self._has_deferred:
            self._update_due()

    # Submissions --------------------------------------------------------------------------------

    def take_submission(self) -> list[Waiting]:
        """Remove what the next submission may contain: requests, and at most one stored upload."""
        taken: list[Waiting] = []
        if not (self._head or self._tail):
            return taken
        # The keys of everything that stays, which nothing may overtake.
        blocked: set[Hashable] = set()
        operations_max = self._settings.submission_operations_max
        operation_count = entry_bytes = 0
        has_upload = is_full = False
        totals = self.totals
        withholds_bulk = totals.bulk_bytes and (self.is_spilling or self.is_accumulating)
        sections: tuple[deque[Any], ...] = self._head, self._tail
        for section in sections:
            if not section:
                continue
            staying: list[Upload | _InTail] = []
            is_tail = section is self._tail
            while section and not is_full:
                item = section[0]
                if type(item) is Request:
                    is_withheld = withholds_bulk and is_tail and totals.is_bulk(item)
                    is_ready = not (item.needs_blob or is_withheld)
                    if is_ready and blocked:
                        item = self._split_first(section, blocked)
                    size_bytes, count = item.sizes.inline, len(item.operations)
                elif type(item) is Upload:
                    is_ready = item.blob is not None and not has_upload
                    size_bytes, count = item.entry_bytes, len(item.requests)
                else:  # Places and lingering requests are never ready.
                    is_ready, size_bytes, count = False, 0, 0
                if not is_ready or (blocked and not blocked.isdisjoint(item.order_keys)):
                    blocked.update(item.order_keys)
                    if type(item) is Request:
                        item.has_waited = True
                    staying.append(section.popleft())
                    continue
                entry_bytes += size_bytes
                if taken and entry_bytes > self._submission_bytes_max:
                    is_full = True
                    break
                taken.append(section.popleft())
                if type(item) is Upload:
                    has_upload = True
                else:
                    totals.remove(item, is_in_tail=is_tail)
                operation_count += count
                is_full = operation_count >= operations_max
            if staying:
                section.extendleft(reversed(staying))
        return taken

    def put_back(self, items: list[Waiting]) -> None:
        """Undo `take_submission`."""
        self._head.extendleft(reversed(items))
        for item in items:
            if type(item) is Request:
                item.has_waited = True
                self.totals.add(item, is_in_tail=False)

    # Uploads ------------------------------------------------------------------------------------

    def take_upload(
        self,
        lane: Lane,
        room_bytes: int,
        dismiss: Callable[[Request, bool], bool],
        *,
        may_exceed: bool,
        lingers: bool = False,
    ) -> Upload | None:
        """Form the next upload of lingering requests or of others, which stays in the queue.

        It has at most `room_bytes`, unless it is a single request and `may_exceed` is set.
        `dismiss` may complete a request instead, and returns whether it did. Its second argument
        says whether the outcome of everything that the request must follow is known.
        """
        with self._ungrouped() if lingers else nullcontext():
            spills = self.is_spilling and not lingers
            members = self._take_members(
                room_bytes, dismiss, may_exceed=may_exceed, spills=spills, lingers=lingers
            )
        if not members:
            return None
        upload = Upload(members, lane, spills=spills)
        self._head.append(upload)
        return upload

    def _take_members(
        self,
        room_bytes: int,
        dismiss: Callable[[Request, bool], bool],
        *,
        may_exceed: bool,
        spills: bool,
        lingers: bool,
    ) -> list[Request]:
        settings, tail = self._settings, self._tail
        bytes_max = min(room_bytes, settings.submission_blob_bytes_max)
        # The keys of everything before the current request, whose outcome is still unknown.
        pending = _keys_of(self._head)
        # The keys of everything that this upload can neither include nor overtake.
        stalled = _keys_of(self._overdue_uploads())
        staying: list[_InTail] = []
        members: list[Request] = []
        member_keys: set[Hashable] = set()
        total = inline = bare = count = 0
        while tail and count < settings.submission_operations_max:
            request = tail[0]
            if stalled and isinstance(request, Request):
                request = self._split_first(tail, stalled)
            if (
                not isinstance(request, Request)
                or request.lingers != lingers
                or not stalled.isdisjoint(request.order_keys)
            ):
                stalled.update(request.order_keys)
                staying.append(tail.popleft())
                continue
            is_uploaded = request.needs_blob or (spills and self.totals.is_bulk(request))
            if not is_uploaded:
                request = self._split_first(tail, member_keys)
            keys, sizes = request.order_keys, request.sizes
            if is_uploaded and dismiss(request, pending.isdisjoint(keys)):
                tail.popleft()
                self.totals.remove(request, is_in_tail=True)
                continue
            if is_uploaded or not member_keys.isdisjoint(keys):
                total, inline, bare = total + sizes.total, inline + sizes.inline, bare + sizes.bare
                if lingers:
                    fits_entry = bare <= request.limits.entry_bytes_max
                else:
                    fits_entry = self._fits(inline, bare, spills=spills)
                is_over = total > bytes_max or not fits_entry
                # A first request that is too large goes alone, or it would never leave.
                may_go_alone = not members and (total <= room_bytes or may_exceed)
                if is_over and not may_go_alone:
                    break
                request.has_waited = True
                members.append(request)
                member_keys.update(keys)
                count += len(request.operations)
            else:
                self._head.append(request)
                self.totals.add(request, is_in_tail=False)
            tail.popleft()
            self.totals.remove(request, is_in_tail=True)
            pending.update(keys)
        tail.extendleft(reversed(staying))
        return members

    def take_over_uploads(self, *, lingers: bool = False) -> list[Request]:
        """Move resends into the uploads of their first attempts. Return those that moved."""
        uploads = [
            upload
            for upload in chain(self._uploads(), self.spare_uploads)
            if upload.vacancies and upload.lingers == lingers
        ]
        if not uploads:
            return []
        spills = self.is_spilling
        moved: list[Request] = []
        earlier: set[Hashable] = set()

        def remaining_part(request: Request) -> Request | None:
            is_uploaded = request.needs_blob or (spills and self.totals.is_bulk(request))
            if not is_uploaded or request.lingers != lingers:
                return request
            rest: Request | None = request
            for upload in uploads:
                if rest is None or earlier.issuperset(rest.order_keys):
                    break
                if upload.has_vacancy_for(rest.operations[0]):
                    count = len(upload.requests)
                    rest = self._take_over(upload, rest, earlier)
                    moved.extend(upload.requests[count:])
            return rest

        with self._ungrouped() if lingers else nullcontext():
            tail, self._tail = self._tail, deque()
            for item in tail:
                rest = self._reduce(item, remaining_part) if isinstance(item, Request) else item
                if rest is not None:
                    self._tail.append(rest)
                    earlier.update(rest.order_keys)
        return moved

    def _take_over(
        self, upload: Upload, request: Request, earlier: set[Hashable]
    ) -> Request | None:
        """Call `Upload.take_over`. `earlier` has the keys of the tail before the request."""
        is_spare = not upload.requests
        # The request would overtake what follows the upload. A spare upload goes to the end.
        passed = [] if is_spare else list(islice(self._head, self._head.index(upload) + 1, None))
        overdue = [other for other in self._overdue_uploads() if other is not upload]
        rest = upload.take_over(request, earlier | _keys_of([*passed, *overdue]))
        if is_spare and upload.requests:
            self.spare_uploads.remove(upload)
            self._head.append(upload)
        return rest

    def isolate_overdue_uploads(self) -> None:
        """Move the batches that follow an overdue upload out of the blobs that others share."""
        stalled: set[Hashable] = set()
        # Everything that follows a moved batch must move too, to stay behind it.
        moved_keys: set[Hashable] = set()
        moved: list[Request] = []

        def free_part(request: Request) -> Request | None:
            following, free = request.split_by(stalled)
            if following is not None:
                moved.append(following)
                moved_keys.update(following.order_keys)
                stalled.update(following.order_keys)
            return free

        head, self._head = self._head, deque()
        for item in head:
            keys = item.order_keys
            if moved_keys.isdisjoint(keys) and stalled.issuperset(keys):
                self._head.append(item)
            else:
                self._keep_in_head(item, free_part)
            if isinstance(item, Upload) and item.is_overdue:
                stalled.update(item.order_keys)
        with self._ungrouped():
            self._tail.extendleft(reversed(moved))
            for request in moved:
                self.totals.add(request, is_in_tail=True)

    def dissolve(self, upload: Upload, staying: list[Request]) -> None:
        """Replace an upload by those of its requests that can do without a blob."""
        if upload in self.spare_uploads:
            self.spare_uploads.remove(upload)
            return
        position = self._head.index(upload)
        del self._head[position]
        for request in reversed(staying):
            self._head.insert(position, request)
            self.totals.add(request, is_in_tail=False)

    def _uploads(self) -> list[Upload]:
        return [item for item in self._head if type(item) is Upload]

    def _overdue_uploads(self) -> list[Upload]:
        return [upload for upload in self._uploads() if upload.is_overdue]

    # Departures ---------------------------------------------------------------------------------

    def retain(self, part_of: Callable[[Request], Request | None]) -> None:
        """Replace each request by the part that stays, if any."""
        head, self._head = self._head, deque()
        for item in head:
            self._keep_in_head(item, part_of)
        self.retain_in_tail(part_of)

    def retain_in_tail(self, part_of: Callable[[Request], Request | None]) -> None:
        """Like `retain`, for the requests that have not been considered for an upload."""
        with self._ungrouped():
            parts = [
                self._reduce(item, part_of) if isinstance(item, Request) else item
                for item in self._tail
            ]
            self._tail = deque(part for part in parts if part is not None)

    def _keep_in_head(self, item: Waiting, part_of: Callable[[Request], Request | None]) -> None:
        if isinstance(item, Upload):
            item.retain(part_of)
            if item.requests:
                self._head.append(item)
            else:
                self.spare_uploads.append(item)
        elif (part := self._reduce(item, part_of, is_in_tail=False)) is not None:
            self._head.append(part)

    # Sizes --------------------------------------------------------------------------------------

    def _reduce(
        self,
        request: Request,
        part_of: Callable[[Request], Request | None],
        *,
        is_in_tail: bool = True,
    ) -> Request | None:
        """Return the part of a queued request that stays, and count it instead."""
        part = part_of(request)
        if part is not request:
            self.totals.remove(request, is_in_tail=is_in_tail)
            if part is not None:
                self.totals.add(part, is_in_tail=is_in_tail)
        return part

    def _split_first(self, section: deque[Any], keys: set[Hashable]) -> Request:
        """Split a section's first request if only a part has these keys. Return the new first."""
        request: Request = section[0]
        following, free = request.split_by(keys)
        if following is None or free is None:
            return request
        is_in_tail = section is self._tail
        self.totals.remove(section.popleft(), is_in_tail=is_in_tail)
        for part in free, following:
            section.appendleft(part)
            self.totals.add(part, is_in_tail=is_in_tail)
        return following

    def _fits(self, inline_bytes: int, bare_bytes: int, *, spills: bool) -> bool:
        """Whether an upload with these sizes fits in one submission."""
        if not spills:
            return inline_bytes <= self._submission_bytes_max
        return (
            inline_bytes <= self._settings.spill_bytes_max
            and bare_bytes <= self._submission_bytes_max
        )


def _keys_of(items: Iterable[Waiting]) -> set[Hashable]:
    keys: set[Hashable] = set()
    for item in items:
        keys.update(item.order_keys)
    return keys
