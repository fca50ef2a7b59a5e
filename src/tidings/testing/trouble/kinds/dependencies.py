"""Trouble at requests to a dependency, such as a database, which pass through a `relay`."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

import asyncio

from kio.schema.errors import ErrorCode

from tidings.testing.trouble.cluster.model import Cluster, Interruption
from tidings.testing.trouble.injection.moments import Moment
from tidings.testing.trouble.injection.outages import RequestsOf
from tidings.testing.trouble.kinds.kind import DependencyKind, KindRole
from tidings.testing.trouble.kinds.restarts import KilledApplication, PausedInstance
from tidings.testing.trouble.relays.relay import RelayedRequest

DELAY_S = 0.3
"""The delay of a slow request, during which other threads of the application move ahead."""

AUTO_COMMIT_S = 5.5
"""Outlasts the default `auto.commit.interval.ms`."""

OUTAGE_S = 4.0
"""How long a dependency is unreachable. It outlasts a few retries."""


def _request(moment: Moment) -> str:
    text = f" ({moment.shape.text})" if moment.shape.text else ""
    return f"request {moment.first} to {moment.subject}{text}"


class _BeforeOrAfter(DependencyKind):
    """Happens before the dependency gets a request, or before the application gets the response."""

    def __init__(self, *, is_executed: bool) -> None:
        self._is_executed = is_executed
        self.variant = self.aspect = f"executed: {is_executed}"

    def _when(self, moment: Moment) -> str:
        if self._is_executed:
            return f"after {_request(moment)} was executed, before its response arrived"
        return f"before {_request(moment)} arrived"


class KilledAtRequest(_BeforeOrAfter):
    """The process dies between two effects, or while it waits for a slow request."""

    name = KilledApplication.name
    role = KindRole.REPEATS
    weight = KilledApplication.weight

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return cluster.interrupt is not None

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the application was killed {self._when(moment)}, and restarted"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        await (call.execute() if self._is_executed else _delay(call))
        call.cluster.interrupt_now(Interruption.KILL, call.instance)
        raise ConnectionResetError


class CutDependency(_BeforeOrAfter):
    """The connection closes, as during a failover."""

    name = "cut dependency"
    weight = 2.0  # What follows a failed request differs from one request to the next.
    role = KindRole.MAY_LOSE

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the connection closed {self._when(moment)}"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        if self._is_executed:
            await call.execute()
        raise ConnectionResetError


class SlowDependency(DependencyKind):
    """One request waits, as for a lock, while those on other connections pass."""

    name = "slow dependency"
    role = KindRole.MAY_LOSE

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{_request(moment)} was slow"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        await _delay(call)


async def _delay(call: RelayedRequest) -> None:
    """Wait long enough for the application to commit, if it does so in the background."""
    with call.cluster.busy():
        await asyncio.sleep(DELAY_S)
        for _ in range(round(AUTO_COMMIT_S / DELAY_S)):
            if not call.cluster.members.subscribers or call.cluster.moments.has_committed:
                break
            await asyncio.sleep(DELAY_S)


class DependencyOutage(DependencyKind):
    """All requests and new connections fail for a while, as during a restart of the dependency."""

    name = "dependency outage"
    role = KindRole.MAY_LOSE

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return self.name not in cluster.outages.kinds

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"an outage of {OUTAGE_S:g} s began with {_request(moment)}"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        call.cluster.outages.begin(self.name, call.variable, ErrorCode.network_exception, OUTAGE_S)
        raise ConnectionResetError


class FailingRequests(DependencyOutage):
    """Requests fail while logins work, as behind a proxy whose server is down.

    A connection pool hides a full outage, because it waits for a connection. Here each attempt
    fails at once, which uses up the application's retries.
    """

    variant = aspect = "logins work"

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{super().describe(cluster, moment)}, in which only new connections succeeded"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        target = RequestsOf(call.variable)
        call.cluster.outages.begin(self.name, target, ErrorCode.network_exception, OUTAGE_S)
        raise ConnectionResetError


class PausedAtRequest(DependencyKind):
    """An instance stands still after a request, and later acts on the outdated response."""

    name = PausedInstance.name
    role = KindRole.REPEATS
    weight = KilledApplication.weight

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return cluster.instances.count > 1 and cluster.interrupt is not None

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"an instance was paused after {_request(moment)}, and resumed when another had "
            "taken over"
        )

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        call.cluster.interrupt_now(Interruption.PAUSE, call.instance)
