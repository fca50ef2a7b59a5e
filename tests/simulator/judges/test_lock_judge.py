"""The judge of locks accepts what a broker may do, and nothing else."""

import asyncio

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.core.sharing import Acquired
from tidings.simulator.judges.lock_judge import LockJudge

LOCK_S = 30


def hand(judge: LockJudge, member: str, offset: int = 0, count: int = 1, life: int = 1) -> None:
    now_s = asyncio.get_running_loop().time()
    judge.handed(member, [Acquired(offset, offset, count)], life, now_s)


def judge_with_holder() -> LockJudge:
    judge = LockJudge(LOCK_S, 1)
    judge.beats("a", asyncio.get_running_loop().time() + 2 * LOCK_S)
    hand(judge, "a")
    return judge


@on_virtual_time
async def test_y11_lock_that_ends_early_is_detected() -> None:
    judge = judge_with_holder()
    with pytest.raises(AssertionError, match="Y11: b got 0, which a holds"):
        hand(judge, "b", count=2)
    await asyncio.sleep(LOCK_S)
    hand(judge, "b", count=2)


@on_virtual_time
async def test_y12_only_a_restart_repeats_an_attempt_and_only_the_first() -> None:
    judge = judge_with_holder()
    judge.lets_go("a", [0])
    with pytest.raises(AssertionError, match="Y12"):
        hand(judge, "b")
    hand(judge, "b", life=2)
    hand(judge, "b", count=2, life=2)
    with pytest.raises(AssertionError, match="Y12"):
        hand(judge, "b", count=2, life=3)


@on_virtual_time
async def test_y13_second_job_is_detected() -> None:
    with pytest.raises(AssertionError, match=r"Y13: a holds \[0, 1\]"):
        hand(judge_with_holder(), "a", offset=1)


@on_virtual_time
async def test_y14_delivery_from_a_full_store_is_detected() -> None:
    judge = LockJudge(LOCK_S, 0)
    judge.finds_store_full(1)
    await asyncio.sleep(1)
    with pytest.raises(AssertionError, match="Y14"):
        hand(judge, "a")
    judge.store_has_room()
    hand(judge, "a")
