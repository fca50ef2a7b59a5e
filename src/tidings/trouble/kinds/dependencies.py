"""Trouble at requests to a dependency, such as a database, which pass through a `relay`."""

# ruff: noqa: ARG002 -- kinds share one signature, and most need only a part of it

from http import HTTPStatus

from kio.schema.errors import ErrorCode

from tidings.trouble.cluster.model import Cluster, Interruption
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.cluster.outages import REGISTRY_REQUESTS, HttpRequestsOf, RequestsOf
from tidings.trouble.kinds.holds import DELAY_S, HOLD_MAX_S, hold_before_kill, hold_until_judged
from tidings.trouble.kinds.kind import DependencyKind, Kind, KindRole
from tidings.trouble.kinds.restarts import KilledApplication, PausedInstance
from tidings.trouble.relays.relay import RelayedRequest

HANG_S = 11.0
"""How long a connection hangs. It outlasts the common request timeouts of up to 10 s."""

OUTAGE_S = 4.0
"""How long a dependency is unreachable. It outlasts a few retries."""


def _request(moment: Moment) -> str:
    text = f" ({moment.shape.text})" if moment.shape.text else ""
    return f"request {moment.first} to {moment.subject}{text}"


class _BeforeOrAfter(DependencyKind):
    """Trouble that happens either before a dependency executes a request, or just after."""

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
        await (call.link.execute() if self._is_executed else hold_before_kill(call.cluster))
        call.cluster.interrupt_now(Interruption.KILL, call.instance)
        raise ConnectionResetError


class KilledBeforeTransaction(Kind):
    """The process dies between two of its transactions on SQLite."""

    name = KilledApplication.name
    at = At.SQLITE
    role = KindRole.REPEATS
    weight = KilledApplication.weight
    variant = aspect = "before a transaction"

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return cluster.interrupt is not None

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        transaction = f"transaction {moment.first} on {moment.subject}"
        return f"the application was killed before {transaction}, and restarted"


class FailedRequest(DependencyKind):
    """The base class of trouble after which the application has to handle an error."""

    role = KindRole.MAY_LOSE


class CutDependency(_BeforeOrAfter, FailedRequest):
    """The connection closes, as during a failover."""

    name = "cut dependency"
    weight = 2.0  # What follows a failed request differs from one request to the next.

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the connection closed {self._when(moment)}, as in a failover"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        if self._is_executed:
            await call.link.execute()
        raise ConnectionResetError


class SlowDependency(DependencyKind):
    """One request is delayed, as if it waited for a lock. Other connections are not affected."""

    name = "slow dependency"
    role = KindRole.MAY_LOSE

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return (
            f"{_request(moment)} was slow, as if it waited for a lock, "
            f"for {DELAY_S:g} to {HOLD_MAX_S:g} s: until the application had stopped committing"
        )

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        await hold_until_judged(call.cluster)
        if call.link.has_client_left:
            # It has timed out and may have retried, and this kind is not about reordering.
            raise ConnectionResetError


class HungDependency(FailedRequest):
    """A connection delivers nothing, as when a firewall has forgotten it, and is then reset."""

    name = "hung dependency"
    is_tried_once = True

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return self.name not in cluster.outages.kinds

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"the connection hung at {_request(moment)} for up to {HANG_S:g} s, and then closed"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        call.cluster.outages.kinds.add(self.name)
        with call.cluster.busy():
            await call.link.swallow(HANG_S)


class RejectedRequest(FailedRequest):
    """A load balancer or rate limiter answers one HTTP request, which the server never sees."""

    name = "rejected request"
    weight = CutDependency.weight

    def __init__(self, status: HTTPStatus) -> None:
        self._status = status
        self.variant = self.aspect = str(status.value)

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return moment.is_http

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{_request(moment)} got the response {self._status.value} {self._status.phrase}"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        call.link.reject(self._status)


class ServerError(RejectedRequest):
    """The server fails one HTTP request, as when it has lost its own database connection."""

    name = "server error"

    def __init__(self, status: HTTPStatus = HTTPStatus.INTERNAL_SERVER_ERROR) -> None:
        super().__init__(status)


class UnavailableServer(ServerError):
    """All HTTP requests get 503 for a while, as behind a load balancer during a deployment."""

    weight = 1.0

    def __init__(self) -> None:
        super().__init__(HTTPStatus.SERVICE_UNAVAILABLE)

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return moment.is_http and self.name not in cluster.outages.kinds

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{super().describe(cluster, moment)}, as did all others for {OUTAGE_S:g} s"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        target = HttpRequestsOf(call.variable)
        call.cluster.outages.begin(self.name, target, ErrorCode.network_exception, OUTAGE_S)
        await super().apply(call)


class Deadlock(FailedRequest):
    """PostgreSQL or MySQL aborts a transaction in favor of another, and the connection stays open.

    PostgreSQL reports a serialization failure instead, if the isolation level allows one.
    """

    name = "deadlock"
    weight = CutDependency.weight

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return bool(moment.database_error)

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"{_request(moment)} failed with {moment.database_error}"

    async def apply(self, call: RelayedRequest) -> None:
        """See `DependencyKind`."""
        await call.link.fail_transaction()


class RegistryOutage(Kind):
    """The schema registry answers all requests with 503 for a while."""

    name = "registry outage"
    at = At.REGISTRY
    role = KindRole.MAY_LOSE
    weight = CutDependency.weight

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """See `Kind`."""
        return self.name not in cluster.outages.kinds

    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """See `Kind`."""
        return f"an outage of {OUTAGE_S:g} s began with {_request(moment)}"

    def start(self, cluster: Cluster) -> None:
        """Begin the outage."""
        cluster.outages.begin(self.name, REGISTRY_REQUESTS, ErrorCode.network_exception, OUTAGE_S)


class DependencyOutage(FailedRequest):
    """All requests and new connections fail for a while, as during a restart of the dependency."""

    name = "dependency outage"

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
