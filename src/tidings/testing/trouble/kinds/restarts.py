"""Trouble that ends the application's process, after which the runner restarts it."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

import asyncio

from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.cluster import Cluster, Shutdown
from tidings.testing.trouble.exchange import Exchange
from tidings.testing.trouble.kinds.kind import Effect, RequestKind
from tidings.testing.trouble.moments import At, Moment

STOP_DELAY_S = 0.05
"""The delay between delivering records to the application and sending it SIGTERM."""


class _Restart(RequestKind):
    def __init__(self, at: At) -> None:
        self.at = at

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        return cluster.shut_down is not None


class KilledApplication(_Restart):
    """The process dies right after a write or a commit, as when its machine fails."""

    name = "killed application"
    effect = Effect.APPLICATION_KILLED

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        verb = "written" if self.at is At.PRODUCE else "committed"
        return (
            f"the application was killed after {moment.records} {moment.was} {verb}, and restarted"
        )

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        shut_down = exchange.cluster.shut_down
        assert shut_down is not None, "see fits"
        await exchange.proceed()
        shut_down(Shutdown.KILL)
        exchange.disconnect()


class StoppedApplication(_Restart):
    """The process gets SIGTERM while it has unprocessed records, as during a deployment."""

    name = "stopped application"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        if self.at is At.FETCH:
            return f"the application was stopped after it received {moment.records}, and restarted"
        return f"the application was stopped while it wrote {moment.records}, and restarted"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        shut_down = exchange.cluster.shut_down
        assert shut_down is not None, "see fits"
        response = await exchange.proceed()
        if self.at is At.FETCH:
            asyncio.get_running_loop().call_later(STOP_DELAY_S, shut_down, Shutdown.STOP)
        else:
            shut_down(Shutdown.STOP)
            await asyncio.sleep(STOP_DELAY_S)
        return response
