"""Delays a request until the application has made every commit that does not need the response."""

import asyncio
from contextlib import suppress

from tidings.errors import InvalidRequest
from tidings.trouble.cluster.model import Cluster

DELAY_S = 0.3
"""A slow request is held until the application has been still for this long."""

HOLD_MAX_S = 30.0
"""The longest that a slow request is held, including the reading of the sinks."""

AUTO_COMMIT_S = 5.5
"""Outlasts the default `auto.commit.interval.ms`."""


async def hold_before_kill(cluster: Cluster) -> None:
    """Wait for pending commits, so that the kill loses any record that was committed too early."""
    with cluster.busy(), suppress(TimeoutError):
        async with asyncio.timeout(HOLD_MAX_S):
            await _await_commits(cluster, is_commit_due=cluster.commits.may_be_early)


async def hold_until_judged(cluster: Cluster) -> None:
    """Wait for pending commits, and then read the sinks to record which outputs are missing.

    The sinks are also read at each commit, but those readings are abandoned if they are slow.
    """
    recorder, commit_count = cluster.recorder, cluster.commits.finished_count
    with cluster.busy(), suppress(TimeoutError):
        async with asyncio.timeout(HOLD_MAX_S):
            await _await_commits(cluster)
            while recorder and cluster.commits.finished_count > commit_count:
                commit_count = cluster.commits.finished_count
                with suppress(InvalidRequest):  # The final reading reports an error that lasts.
                    await asyncio.get_running_loop().run_in_executor(None, recorder.read_listings)
                # A commit in between leaves open whether the reading came after it.
                while cluster.commits.is_in_progress:  # noqa: ASYNC110 -- commits have no event
                    await asyncio.sleep(DELAY_S)


async def _await_commits(cluster: Cluster, *, is_commit_due: bool = False) -> None:
    """Wait until commits have stopped arriving, and no automatic commit is expected."""
    commits, relayed_count = cluster.commits, cluster.relayed_count
    is_commit_due |= not cluster.moments.has_committed
    timeout_s = AUTO_COMMIT_S
    while True:
        finished_count = commits.finished_count
        await asyncio.sleep(DELAY_S)
        if commits.is_in_progress or commits.finished_count > finished_count:
            is_commit_due, relayed_count = not cluster.moments.has_committed, cluster.relayed_count
            continue
        # Requests that have overtaken this one may be committed by a timer.
        is_commit_due |= cluster.relayed_count > relayed_count
        timeout_s -= DELAY_S
        if not is_commit_due or not cluster.members.subscribers or timeout_s < 0:
            return
