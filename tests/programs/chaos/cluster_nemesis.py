"""Applies a fault plan to a cluster, and records the start and end of each fault."""

import contextlib
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from tests.programs.chaos import cluster_plan as kinds
from tests.programs.chaos.broker import START_TIMEOUT_S
from tests.programs.chaos.cluster_figures import START, STOP
from tests.programs.chaos.cluster_plan import Fault
from tests.programs.chaos.cluster_servers import Cluster, Member
from tests.programs.chaos.history import NEMESIS, Recorder
from tests.support.servers.databases import Server
from tests.support.servers.distant_s3 import set_conditions
from tests.support.servers.hosts import Host

S3_LATENCY_S = 0.1
HANGING_SHARE = 0.3

SLOW_S3_LATENCY_S = 1.5
"""Longer than the request timeout of `aborter`."""

CHECK_INTERVAL_S = 0.2
"""The interval between checks for brokers that have exited."""


class Nemesis:
    """Injects faults into a cluster."""

    def __init__(
        self, cluster: Cluster, recorder: Recorder, print_line: Callable[[str], None]
    ) -> None:
        """`print_line` is called at the start and end of each fault."""
        self._cluster = cluster
        self._recorder = recorder
        self._print_line = print_line
        # The brokers that are down on purpose, by name.
        self._down: dict[str, None] = {}
        self._fault_count = 0
        self._injectors: dict[str, Callable[[Fault], AbstractContextManager[str]]] = {
            kinds.KILL_BROKERS: self._kill_brokers,
            kinds.KILL_ZONE: self._kill_zone,
            kinds.PAUSE_BROKERS: self._pause_brokers,
            kinds.STOP_BROKERS: self._stop_brokers,
            kinds.CUT_BROKERS: self._cut_brokers,
            kinds.CUT_CLIENTS: self._cut_clients,
            kinds.CUT_ORDER: self._cut_order,
            kinds.CUT_BLOBS: self._cut_blobs,
            kinds.SHIFT_CLOCKS: self._shift_clocks,
            kinds.KILL_ORDER: self._kill_order,
            kinds.PAUSE_ORDER: self._pause_order,
            kinds.ISOLATE_ORDER: self._isolate_order,
            kinds.KILL_BLOBS: self._kill_blobs,
            kinds.PAUSE_BLOBS: self._pause_blobs,
            kinds.HANG_PUTS: self._hang_puts,
            kinds.SLOW_BLOBS: self._slow_blobs,
        }

    def run(self, plan: Sequence[Fault]) -> None:
        """Execute a plan. All faults are healed when this returns or raises."""
        numbered = list(enumerate(plan, self._fault_count))
        self._fault_count += len(plan)
        starts = [(fault.begin_s, number, fault) for number, fault in numbered]
        ends = [(fault.end_s, number, fault) for number, fault in numbered]
        begin_s = time.perf_counter()
        with contextlib.ExitStack() as cleanup:
            active: dict[int, contextlib.ExitStack] = {}
            for at_s, number, fault in sorted(starts + ends, key=lambda step: step[:2]):
                self._supervise_until(begin_s + at_s)
                if number in active:
                    active.pop(number).close()
                else:
                    active[number] = cleanup.enter_context(contextlib.ExitStack())
                    active[number].enter_context(self._inject(number, fault))

    @contextmanager
    def _inject(self, number: int, fault: Fault) -> Iterator[None]:
        with self._injectors[fault.kind](fault) as target:
            value = {"number": number, "kind": fault.kind, "on": target}
            self._recorder.record_event("info", NEMESIS, START, value)
            self._print_line(f"start   {fault.kind}: {target}")
            yield
        self._recorder.record_event("info", NEMESIS, STOP, value)
        self._print_line(f"stop    {fault.kind}: {target}")

    def _supervise_until(self, end_s: float) -> None:
        while (remaining_s := end_s - time.perf_counter()) > 0:
            self.restart_exited_brokers()
            time.sleep(min(remaining_s, CHECK_INTERVAL_S))

    def restart_exited_brokers(self) -> None:
        """Restart brokers that have exited, and report those that had been ready."""
        for member in self._cluster.members:
            status = member.broker.exit_status()
            if member.name not in self._down and status is not None:
                if member.broker.is_ready_within(0.0):
                    self._recorder.report_violation(
                        f"{member.name} exited unexpectedly with status {status}; see its log"
                    )
                member.broker.start()

    def await_all(self) -> None:
        """Wait until all servers and brokers are ready, or report a violation."""
        for server in self._cluster.order:
            server.await_ready()
        self._cluster.blobs.await_ready()
        end_s = time.perf_counter() + START_TIMEOUT_S
        for member in self._cluster.members:
            while not member.broker.is_ready_within(CHECK_INTERVAL_S):
                self.restart_exited_brokers()
                if time.perf_counter() > end_s:
                    self._recorder.report_violation(
                        f"{member.name} was not ready in {START_TIMEOUT_S} s"
                    )
                    break

    def change_version(self, member: Member, old_package: Path | None) -> None:
        """Restart a broker with the code of an earlier version, or with None, of this checkout."""
        self.await_all()
        if status := member.broker.terminate():
            self._recorder.report_violation(f"{member.name} exited with {status} after SIGTERM")
        member.broker.environment.pop("PYTHONPATH", None)
        if old_package:
            member.broker.environment["PYTHONPATH"] = str(old_package)
        member.broker.start()
        self.await_all()
        self._print_line(f"{'downgraded' if old_package else 'upgraded'} {member.name}")

    def _brokers(self, fault: Fault) -> list[Member]:
        return [self._cluster.members[number] for number in fault.brokers]

    # Processes

    @contextmanager
    def _kill_brokers(self, fault: Fault) -> Iterator[str]:
        brokers = self._brokers(fault)
        self._down |= dict.fromkeys(_names(brokers))
        for member in brokers:
            member.broker.kill()
        yield " ".join(_names(brokers))
        self._start(brokers)

    @contextmanager
    def _kill_zone(self, fault: Fault) -> Iterator[str]:
        (number,) = fault.brokers
        with self._kill_brokers(fault) as broker, _killed(self._cluster.order[number]) as member:
            yield f"{broker} and {member}"

    @contextmanager
    def _stop_brokers(self, fault: Fault) -> Iterator[str]:
        brokers = self._brokers(fault)
        self._down |= dict.fromkeys(_names(brokers))
        for member in brokers:
            # SIGTERM kills a broker that has not installed its signal handler yet.
            is_starting = not member.broker.is_ready_within(0)
            status = member.broker.terminate()
            if status != 0 and not (is_starting and status == -signal.SIGTERM):
                self._recorder.report_violation(f"{member.name} exited with {status} after SIGTERM")
        yield " ".join(_names(brokers))
        self._start(brokers)

    def _start(self, brokers: Sequence[Member]) -> None:
        for member in brokers:
            member.broker.start()
            del self._down[member.name]

    @contextmanager
    def _pause_brokers(self, fault: Fault) -> Iterator[str]:
        brokers = self._brokers(fault)
        for member in brokers:
            member.broker.pause()
        yield " ".join(_names(brokers))
        for member in brokers:
            member.broker.resume()

    @contextmanager
    def _shift_clocks(self, fault: Fault) -> Iterator[str]:
        brokers = self._brokers(fault)
        for member in brokers:
            member.clock.write_text(f"{fault.shift_s:+d}")
        yield f"{' '.join(_names(brokers))} by {fault.shift_s:+d} s"
        for member in brokers:
            member.clock.write_text("+0")

    # Network

    @contextmanager
    def _cut(self, links: Sequence[tuple[Host, Host]], target: str) -> Iterator[str]:
        for sender, receiver in links:
            self._cluster.network.cut(sender, receiver)
        yield target
        for sender, receiver in links:
            self._cluster.network.restore(sender, receiver)

    def _cut_from(self, fault: Fault, others: Sequence[Host]) -> AbstractContextManager[str]:
        """Disconnect brokers from the given other hosts."""
        brokers = self._brokers(fault)
        links = [(member.host, other) for member in brokers for other in others]
        links = [(sender, receiver) for sender, receiver in links if sender != receiver]
        if not fault.one_way:
            links += [(receiver, sender) for sender, receiver in links]
        return self._cut(links, " ".join(_names(brokers)) + (" one way" if fault.one_way else ""))

    def _cut_brokers(self, fault: Fault) -> AbstractContextManager[str]:
        return self._cut_from(fault, [member.host for member in self._cluster.members])

    def _cut_clients(self, fault: Fault) -> AbstractContextManager[str]:
        return self._cut_from(fault, [self._cluster.network.here])

    def _cut_order(self, fault: Fault) -> AbstractContextManager[str]:
        return self._cut_from(fault, [server.host for server in self._cluster.order])

    def _cut_blobs(self, fault: Fault) -> AbstractContextManager[str]:
        return self._cut_from(fault, [self._cluster.blobs.host])

    def _isolate_order(self, fault: Fault) -> AbstractContextManager[str]:
        del fault
        leader = self._cluster.order_leader()
        others = [server.host for server in self._cluster.order if server is not leader]
        others += [member.host for member in self._cluster.members]
        links = [(leader.host, other) for other in others]
        links += [(receiver, sender) for sender, receiver in links]
        return self._cut(links, leader.address)

    # Stores

    def _kill_order(self, fault: Fault) -> AbstractContextManager[str]:
        del fault
        return _killed(self._cluster.order_leader())

    def _pause_order(self, fault: Fault) -> AbstractContextManager[str]:
        del fault
        return _paused(self._cluster.order_leader())

    def _kill_blobs(self, fault: Fault) -> AbstractContextManager[str]:
        del fault
        return _killed(self._cluster.blobs)

    def _pause_blobs(self, fault: Fault) -> AbstractContextManager[str]:
        del fault
        return _paused(self._cluster.blobs)

    @contextmanager
    def _hang_puts(self, fault: Fault) -> Iterator[str]:
        del fault
        conditions = self._cluster.s3_conditions
        set_conditions(conditions, latency_s=S3_LATENCY_S, hanging_share=HANGING_SHARE)
        yield f"{HANGING_SHARE:.0%} of PUTs, and the others take {S3_LATENCY_S} s"
        set_conditions(conditions)

    @contextmanager
    def _slow_blobs(self, fault: Fault) -> Iterator[str]:
        del fault
        set_conditions(self._cluster.s3_conditions, latency_s=SLOW_S3_LATENCY_S)
        yield f"each request takes {SLOW_S3_LATENCY_S} s"
        set_conditions(self._cluster.s3_conditions)


@contextmanager
def _killed(server: Server) -> Iterator[str]:
    server.kill()
    yield server.address
    server.begin_start()


@contextmanager
def _paused(server: Server) -> Iterator[str]:
    server.pause()
    yield server.address
    server.resume()


def _names(members: Sequence[Member]) -> list[str]:
    return [member.name for member in members]
