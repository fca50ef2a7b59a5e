"""The request queue loses nothing, keeps related requests in order (B6), and counts its size."""

from itertools import combinations
from random import Random

import pytest

from tests.support.core.builders import A, B, batch
from tidings.core.entry import (
    AddToTransaction,
    Append,
    CommitOffsets,
    EndTransaction,
    Inline,
    InTransaction,
    Operation,
    RegisterProducer,
)
from tidings.engine.settings import Settings
from tidings.engine.write.lane import StoredBlob
from tidings.engine.write.request import Request
from tidings.engine.write.request_queue import RequestQueue, Upload, Waiting
from tidings.engine.write.sizes import sizes_of

INLINE_BYTES_MAX = 1000
SUBMISSION_BYTES_MAX = 2000
SETTINGS = Settings(submission_operations_max=6, spill_bytes_max=10_000)
CLAIM = InTransaction("t", 0, 0)


def request_of(*operations: Operation, sender: str = "") -> Request:
    sizes = sizes_of(list(operations), INLINE_BYTES_MAX)
    senders = [sender] * len(operations)
    return Request(list(operations), None, sizes, sizes.has_large_batch, 0, senders, 0.0)


def requests_in(item: Waiting) -> list[Request]:
    return item.requests if isinstance(item, Upload) else [item]


def total_bytes(requests: list[Request]) -> int:
    return sum(request.sizes.total for request in requests)


def operation_count(requests: list[Request]) -> int:
    return sum(len(request.operations) for request in requests)


class QueueModel:
    """Uses a queue as the submitter and the uploader do, and tracks where each request is."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.queue = RequestQueue(SETTINGS, SUBMISSION_BYTES_MAX)
        self.added: list[Request] = []
        self.submitted: list[Request] = []
        self.refused: list[Request] = []
        self.uploads: list[Upload] = []

    def add(self) -> None:
        data = bytes(self.rng.choice([1, 1, 900, 900, 3000]))
        operations = [batch(data=data)] * self.rng.randint(1, 2)
        self.added.append(request_of(*operations, sender=self.rng.choice("abcd")))
        self.queue.add(self.added[-1])

    def dismiss(self, request: Request, _is_next: bool) -> bool:
        is_dismissed = self.rng.random() < 0.1
        if is_dismissed:
            self.refused.append(request)
        return is_dismissed

    def start_upload(self) -> None:
        room_bytes = self.rng.choice([4000, 50_000])
        if upload := self.queue.take_upload(None, room_bytes, self.dismiss, may_exceed=False):
            assert upload.size_bytes <= room_bytes
            assert operation_count(upload.requests[:-1]) < SETTINGS.submission_operations_max
            self.uploads.append(upload)

    def finish_upload(self) -> None:
        if not (unfinished := [upload for upload in self.uploads if upload.blob is None]):
            return
        upload = self.rng.choice(unfinished)
        if self.rng.random() < 0.8:
            upload.blob = StoredBlob("data/1", 1, [])
            return
        self.uploads.remove(upload)
        self.queue.dissolve(upload, [one for one in upload.requests if not one.needs_blob])
        self.refused += [one for one in upload.requests if one.needs_blob]
        self.refused += self.queue.take_large_requests()

    def submit(self) -> None:
        items = self.queue.take_submission()
        inline = [item for item in items if isinstance(item, Request)]
        assert len(items) - len(inline) <= 1, "a submission has at most one blob"
        assert not any(request.needs_blob for request in inline)
        assert len(inline) == 1 or total_bytes(inline) <= SUBMISSION_BYTES_MAX
        assert operation_count(inline[:-1]) < SETTINGS.submission_operations_max
        if self.rng.random() < 0.2:
            self.queue.put_back(items)
            return
        self.submitted += [request for item in items for request in requests_in(item)]
        self.uploads = [upload for upload in self.uploads if upload not in items]

    def check_totals(self) -> None:
        uploading = [request for upload in self.uploads for request in upload.requests]
        elsewhere = {*self.submitted, *self.refused, *uploading}
        queued = [request for request in self.added if request not in elsewhere]
        large_bytes = total_bytes([request for request in queued if request.needs_blob])
        assert self.queue.operation_count == operation_count(queued)
        assert self.queue.large_bytes == large_bytes
        assert self.queue.small_bytes == total_bytes(queued) - large_bytes
        assert large_bytes <= self.queue.upload_bytes <= total_bytes(queued)


@pytest.mark.parametrize("seed", range(5))
def test_b6_every_request_leaves_once_and_in_the_order_of_its_sender(seed: int) -> None:
    model = QueueModel(rng := Random(seed))
    draining = [model.start_upload, model.finish_upload, model.submit]
    for step in rng.choices([*draining, model.add, model.add, model.add], k=200) + draining * 60:
        step()
        model.check_totals()

    assert sorted(model.submitted + model.refused, key=model.added.index) == model.added
    for sender in "abcd":
        own = [request for request in model.submitted if request.senders[0] == sender]
        assert len(own) > 5
        assert own == sorted(own, key=model.added.index)


def test_small_batches_spill_once_they_exceed_a_submission() -> None:
    queue = RequestQueue(SETTINGS, SUBMISSION_BYTES_MAX)
    requests = [request_of(batch(data=bytes(800))) for _ in range(3)]
    for request in requests:
        assert queue.upload_bytes == 0
        queue.add(request)
    assert queue.upload_bytes == total_bytes(requests)
    assert queue.take_submission() == []


@pytest.mark.parametrize(("sender", "is_delayed"), [("a", True), ("b", False)])
def test_large_request_delays_only_small_ones_of_its_sender(sender: str, is_delayed: bool) -> None:
    queue = RequestQueue(SETTINGS, SUBMISSION_BYTES_MAX)
    queue.add(request_of(batch(data=bytes(3000)), sender="a"))
    queue.add(request_of(batch(), sender="c"))
    queue.add(request_of(batch(), sender=sender))
    assert queue.delays_small_requests() == is_delayed


def test_b6_operations_of_a_transaction_are_ordered_across_connections() -> None:
    operations = [
        RegisterProducer("t", 1000),
        AddToTransaction(CLAIM, [A]),
        Append(A, 1, Inline(b"x"), transaction=CLAIM),
        CommitOffsets("g", [], transaction=CLAIM),
        EndTransaction("t", 0, 0, is_commit=True, marker=Inline(b"")),
    ]
    for first, second in combinations(operations, 2):
        keys = request_of(first, sender="a").order_keys
        assert set(keys) & set(request_of(second, sender="b").order_keys), (first, second)


def test_b6_offset_commit_does_not_overtake_an_earlier_one_of_its_group() -> None:
    queue = RequestQueue(SETTINGS, SUBMISSION_BYTES_MAX)
    queue.add(request_of(batch(B, data=bytes(3000)), CommitOffsets("g", [])))
    queue.add(request_of(CommitOffsets("g", [])))
    queue.add(unrelated := request_of(CommitOffsets("other", [])))
    assert queue.take_submission() == [unrelated]
