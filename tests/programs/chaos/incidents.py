"""The ordinary incidents of a cluster: the rows of the table "Failures" in its reference."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from random import Random

from tests.programs.chaos.cluster_servers import Cluster, Member
from tests.programs.chaos.production_postgres import ROLE, write_password
from tests.support.servers.databases import POSTGRES_PASSWORD
from tests.support.servers.failover_relay import RESET, SILENT, set_state
from tests.support.servers.hosts import Host

STORE_BACK_S = 15.0
"""The goal after a store is back."""

BROKER_CUT_OFF_S = 30.0
"""The goal after one broker is cut off."""

OUTAGE_S = (8.0, 18.0)
"""The range of the durations of an outage."""

RESTART_S = 1.0
POOLER_PAUSE_S = 30.0

FAILOVER_MOMENTS = 20
MOMENTS = 3

SLOW_ROUND_TRIPS_S = (0.75, 1.5)


@dataclass(frozen=True, slots=True)
class Incident:
    """One kind of incident. The clients' wait counts from the start of its block."""

    name: str
    happen: Callable[[Member], AbstractContextManager[object]]
    """Takes the broker to which it happens, if it concerns one."""
    goal_s: float = BROKER_CUT_OFF_S
    moments: int = MOMENTS
    hold_s: float = 12.0
    """For how long clients are watched at least. By then, the brokers have noticed any failure."""


class Incidents:
    """Causes incidents in one cluster."""

    def __init__(self, cluster: Cluster, rng: Random) -> None:
        self._cluster = cluster
        self._rng = rng

    def applicable(self, *, has_pooler: bool) -> Iterator[Incident]:
        """Yield the incidents that can happen to this kind of cluster."""
        cluster, outage = self._cluster, self._outage
        order, brokers = ([each.host for each in some] for some in (cluster.order, cluster.members))
        yield Incident("a broker starts", self._started)
        yield Incident("a broker gets SIGTERM", self._terminated)
        yield Incident("a broker dies", self._killed)
        yield Incident("a broker's host disappears", self._vanished)
        yield Incident("a broker is paused", self._paused)
        yield Incident("a broker alone loses the order store", partial(self._cut, order))
        yield Incident("brokers cannot reach each other", partial(self._cut, brokers))
        yield Incident("a firewall drops connections", self._firewalled)
        yield outage("the order store is down", partial(_down, cluster.order))
        if (postgres := cluster.production) is None:
            yield Incident("an etcd member dies", lambda _: _down([cluster.order_leader()]))
            yield Incident("an etcd member hangs", self._leader_paused)
            yield outage("the blob store is down", partial(_down, [cluster.blobs]))
            yield Incident(
                "a broker alone loses the blob store", partial(self._cut, [cluster.blobs.host])
            )
            return
        yield Incident("PostgreSQL restarts", self._restarted, STORE_BACK_S, hold_s=2.0)
        if has_pooler:
            yield Incident("the pooler is paused", self._pooler_paused, STORE_BACK_S, hold_s=2.0)
        else:
            yield Incident("a broker misses a password rotation", self._locked_out)
        yield outage("the order store is full", postgres.full)
        for kind in (RESET, SILENT):
            yield outage(f"a failover: {kind}", partial(self._relay, kind), FAILOVER_MOMENTS)
        for delay_s in SLOW_ROUND_TRIPS_S:
            name = f"a broker dies, store slow by {delay_s} s"
            yield Incident(name, partial(self._killed_while_slow, delay_s), hold_s=30)

    def _outage(
        self, name: str, down: Callable[[], AbstractContextManager[None]], moments: int = MOMENTS
    ) -> Incident:
        @contextmanager
        def happen(_member: Member) -> Iterator[None]:
            with down():
                time.sleep(self._rng.uniform(*OUTAGE_S))
            yield

        return Incident(name, happen, STORE_BACK_S, moments, hold_s=2.0)

    @contextmanager
    def _restarted(self, _member: Member) -> Iterator[None]:
        """A pooler keeps running, and so do the brokers' connections to it."""
        with _down([self._cluster.production.server]):
            time.sleep(RESTART_S)
        yield

    @contextmanager
    def _pooler_paused(self, _member: Member) -> Iterator[None]:
        postgres = self._cluster.production
        with postgres.slow_logins():
            with postgres.pooler_paused():
                time.sleep(POOLER_PAUSE_S)
            yield

    @contextmanager
    def _started(self, member: Member) -> Iterator[None]:
        with self._terminated(member):
            time.sleep(OUTAGE_S[1])
        yield

    @contextmanager
    def _terminated(self, member: Member) -> Iterator[None]:
        assert member.broker.terminate() == 0
        yield
        member.broker.start()

    @contextmanager
    def _killed(self, member: Member) -> Iterator[None]:
        member.broker.kill()
        yield
        member.broker.start()

    @contextmanager
    def _vanished(self, member: Member) -> Iterator[None]:
        with self._cut(self._cluster.network.hosts, member):
            member.broker.kill()
            yield
        member.broker.start()

    @contextmanager
    def _paused(self, member: Member) -> Iterator[None]:
        member.broker.pause()
        yield
        member.broker.resume()

    @contextmanager
    def _leader_paused(self, _member: Member) -> Iterator[None]:
        (leader := self._cluster.order_leader()).pause()
        yield
        leader.resume()

    @contextmanager
    def _cut(self, others: Sequence[Host], member: Member) -> Iterator[None]:
        network = self._cluster.network
        links = [(member.host, other) for other in others if other != member.host]
        links += [link[::-1] for link in links]
        for link in links:
            network.cut(*link)
        yield
        for link in links:
            network.restore(*link)

    @contextmanager
    def _firewalled(self, member: Member) -> Iterator[None]:
        network = self._cluster.network
        network.silence_connections(member.host, but=network.here)
        yield

    @contextmanager
    def _locked_out(self, member: Member) -> Iterator[None]:
        self._rotate("rotated", [other for other in self._cluster.members if other is not member])
        self._cluster.production.execute(
            f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{ROLE}'"
        )
        yield
        self._rotate(POSTGRES_PASSWORD, self._cluster.members)

    def _rotate(self, password: str, members: Sequence[Member]) -> None:
        self._cluster.production.execute(f"ALTER ROLE {ROLE} PASSWORD '{password}'")
        for member in members:
            write_password(member.password_file, password)

    @contextmanager
    def _relay(self, state: str | float) -> Iterator[None]:
        set_state(self._cluster.production.relay_state, state)
        yield
        set_state(self._cluster.production.relay_state, 0.0)

    @contextmanager
    def _killed_while_slow(self, delay_s: float, member: Member) -> Iterator[None]:
        with self._relay(delay_s):
            time.sleep(OUTAGE_S[1])
            member.broker.kill()
            yield
        member.broker.start()


@contextmanager
def _down(servers: Sequence) -> Iterator[None]:
    for server in servers:
        server.kill()
    yield
    for server in servers:
        server.begin_start()
    for server in servers:
        server.await_ready()
