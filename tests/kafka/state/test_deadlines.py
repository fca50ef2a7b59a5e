"""Request deadlines that share timers."""

import asyncio

from tests.support.virtual_time import on_virtual_time
from tidings.kafka.state.deadlines import STEP_S, TIMEOUT_S_MAX, Deadlines


class FakeRequest:
    """Records when it expired and how often it was recalled."""

    def __init__(self) -> None:
        self.expired_s: float | None = None
        self.recalls = 0

    def recall(self) -> None:
        self.recalls += 1

    def cancel(self) -> None:
        self.expired_s = asyncio.get_running_loop().time()


@on_virtual_time
async def test_request_expires_within_one_timer_step_of_its_timeout() -> None:
    deadlines = Deadlines()
    requests = {timeout_s: FakeRequest() for timeout_s in (0.1, 0.2, 1.0, 1.01, 30.0)}
    start_s = asyncio.get_running_loop().time()
    for timeout_s, request in requests.items():
        deadlines.join(request, timeout_s)
    await asyncio.sleep(60)
    for timeout_s, request in requests.items():
        assert request.expired_s is not None
        assert timeout_s <= request.expired_s - start_s <= timeout_s + STEP_S


@on_virtual_time
async def test_timeouts_are_capped_at_the_maximum() -> None:
    deadlines = Deadlines()
    request = FakeRequest()
    bucket = deadlines.join(request, 2**31 / 1000)
    assert deadlines.join(FakeRequest(), 2**30 / 1000) is bucket
    await asyncio.sleep(TIMEOUT_S_MAX + STEP_S)
    assert request.expired_s is not None


@on_virtual_time
async def test_finished_request_does_not_expire() -> None:
    deadlines = Deadlines()
    late, done = FakeRequest(), FakeRequest()
    bucket = deadlines.join(late, 1)
    assert deadlines.join(done, 1) is bucket
    del bucket[done]
    assert list(bucket) == [late]
    await asyncio.sleep(2)
    assert late.expired_s is not None
    assert done.expired_s is None


@on_virtual_time
async def test_recall_reaches_only_requests_in_progress() -> None:
    deadlines = Deadlines()
    early, late, done = FakeRequest(), FakeRequest(), FakeRequest()
    deadlines.join(early, 1)
    bucket = deadlines.join(late, 30)
    assert deadlines.join(done, 30) is bucket
    del bucket[done]
    deadlines.recall()
    await asyncio.sleep(2)
    deadlines.recall()
    assert (early.recalls, late.recalls, done.recalls) == (1, 2, 0)
