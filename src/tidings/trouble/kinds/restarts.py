"""Trouble that interrupts a process of the application, which its supervisor then restarts."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

import asyncio

from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster, Interruption
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.kinds.holds import hold_before_kill
from tidings.trouble.kinds.kind import Effect, KindRole, RequestKind

STOP_DELAY_S = 0.05
"""The delay between delivering records to the application and sending it SIGTERM."""

KILL_DELAYS_MS = (1, 2, 3, 5, 8, 13, 20, 35, 60, 100, 200, 500)
"""The delays between a delivery and a kill. They cover handlers of very different speeds."""

PAUSE_DELAYS_MS = (2, 10, 50)


class _Restart(RequestKind):
    role = KindRole.REPEATS

    def __init__(self, at: At) -> None:
        self.at = at

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        return cluster.interrupt is not None


class KilledApplication(_Restart):
    """The process dies right before or after a write or a commit, as when its machine fails."""

    name = "killed application"
    effect = Effect.APPLICATION_KILLED
    weight = 2.0  # A kill reveals a bug only at some of the moments.

    def __init__(self, at: At, *, is_before: bool = False) -> None:
        super().__init__(at)
        self._is_before = is_before
        self.variant = self.aspect = "before" if is_before else ""
        if is_before:
            self.effect = Effect.NONE

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        when = "just before" if self._is_before else "after"
        verb = "written" if self.at is At.PRODUCE else "committed"
        is_unawaited = self._is_before and self.at is At.PRODUCE and not moment.request.body.acks
        words = f"the application was killed {when} {moment.records} {moment.was} {verb}"
        remark = "; with acks=0, it had not waited for that write" if is_unawaited else ""
        return f"{words}, and restarted{remark}"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """See `RequestKind`."""
        if not self._is_before:
            await exchange.proceed()
        elif self.at is At.PRODUCE and exchange.cluster.commits.may_be_early:
            await hold_before_kill(exchange.cluster)
        exchange.cluster.interrupt_now(Interruption.KILL, exchange.instance)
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
        response = await exchange.proceed()
        if self.at is At.FETCH:
            exchange.cluster.interrupt_later(STOP_DELAY_S, Interruption.STOP, exchange.instance)
        else:
            exchange.cluster.interrupt_now(Interruption.STOP, exchange.instance)
            await asyncio.sleep(STOP_DELAY_S)
        return response


class _AfterDelivery(_Restart):
    """Interrupts the process shortly after it has received records.

    This reaches the points between two effects that Tidings cannot observe as requests.
    """

    how: Interruption

    def __init__(self, delay_ms: int) -> None:
        super().__init__(At.DELIVERY)
        self._delay_ms = delay_ms
        self.variant = f"{delay_ms} ms"

    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        response = await exchange.proceed()
        exchange.cluster.interrupt_later(self._delay_ms / 1000, self.how, exchange.instance)
        return response


class KilledAfterDelivery(_AfterDelivery):
    """The process dies at some point of its work. A relay offers more precise moments."""

    name = KilledApplication.name
    how = Interruption.KILL
    weight = KilledApplication.weight

    def __init__(self, delay_ms: int) -> None:
        super().__init__(delay_ms)
        self.aspect = f"delay {KILL_DELAYS_MS.index(delay_ms) // 3}"

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return not cluster.has_relays and super().fits(cluster, moment)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"the application was killed {self.variant} after it received {moment.records}, "
            "and restarted"
        )


class _AmongInstances(_AfterDelivery):
    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        return cluster.instances.count > 1 and super().fits(cluster, moment)


class PausedInstance(_AmongInstances):
    """An instance stands still for longer than its session, and then continues as a zombie."""

    name = "paused instance"
    how = Interruption.PAUSE

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"an instance was paused {self.variant} after it received {moment.records}, and "
            "resumed when another had taken over"
        )


class RollingRestart(_AmongInstances):
    """A deployment stops and starts one instance after the other."""

    name = "rolling restart"
    how = Interruption.ROLL

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"all instances were restarted in turn, after one received {moment.records}"
