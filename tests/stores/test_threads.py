import asyncio
import threading

import pytest

from tests.support.stores.real_loop import run_real
from tidings.errors import Indeterminate, Unavailable
from tidings.stores import threads
from tidings.stores.threads import Threads


def test_timed_out_call_is_indeterminate_and_pool_stays_usable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        release = threading.Event()
        pool = Threads("tests")
        monkeypatch.setattr(threads, "TIMEOUT_S", 0.0)
        with pytest.raises(Indeterminate):
            await pool.call(release.wait)
        monkeypatch.undo()
        release.set()
        assert await pool.call(lambda: 7) == 7
        await pool.close()

    run_real(main())


def test_call_completes_after_caller_is_cancelled() -> None:
    async def main() -> None:
        started, release, done = threading.Event(), threading.Event(), []
        pool, helper_pool = Threads("tests"), Threads("watching")

        def function() -> None:
            started.set()
            release.wait()
            done.append(True)

        async with asyncio.TaskGroup() as tasks:
            caller = tasks.create_task(pool.call(function))
            await helper_pool.call(started.wait)
            caller.cancel()
        release.set()
        await pool.close()
        await helper_pool.close()
        assert caller.cancelled()
        assert done == [True]
        with pytest.raises(Unavailable):
            await pool.call(function)

    run_real(main())


def test_exception_propagates_to_caller() -> None:
    async def main() -> None:
        pool = Threads("tests")
        with pytest.raises(ZeroDivisionError):
            await pool.call(lambda: 1 // 0)
        await pool.close()

    run_real(main())


def test_worker_survives_error_in_afterwards_hook(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        pool = Threads("tests", afterwards=lambda: 1 // 0)
        for number in range(3):
            assert await pool.call(lambda: number) == number  # noqa: B023 -- awaited within the iteration
        assert await pool.close()

    run_real(main())
    assert "ZeroDivisionError" in caplog.text


def test_close_times_out_on_a_hung_disk(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        release = threading.Event()
        pool = Threads("tests")
        monkeypatch.setattr(threads, "TIMEOUT_S", 0.0)
        monkeypatch.setattr(threads, "CLOSE_TIMEOUT_S", 0.0)
        with pytest.raises(Indeterminate):
            await pool.call(release.wait)
        assert not await pool.close()
        monkeypatch.undo()
        release.set()
        assert await pool.close()

    run_real(main())
