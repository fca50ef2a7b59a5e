"""Runs real clients on a cluster under faults, and checks their history.

    python -m tests.programs.chaos.cluster_run [--minutes 60] [--store etcd|postgres] [--seed 1]
        [--rate 15] [--no-java] [--never-heal | --slow-uploads | --slow-stores | --zones]
        [--keep FOLDER] [--upgrade-from COMMIT]
    python -m tests.programs.chaos.cluster_run --incidents [PATTERN] [--store etcd|postgres]
        [--pgbouncer] [--moments N] [--commit COMMIT] [--no-java] [--keep FOLDER]

Three brokers run on a three-member etcd and an S3 server, or on PostgreSQL, each process on its own
host (`hosts`). A seed determines the kills, pauses, partitions and clock skews (`cluster_plan`).
Meanwhile confluent-kafka and Java clients produce and consume. Finally all faults are healed, and
every broker must return all records. The project's checker and `judge` check the history. On a
violation the exit status is 1, and the folder with the history and logs is kept.

With --never-heal, the faults are instead small and permanent (`lasting_faults`). With
--slow-uploads, they are only those that keep batches waiting, so that applications often abort.
With --slow-stores, nothing fails, but a store or a broker is slow for minutes (`slow_periods`).
With --zones, each broker dies together with a member of etcd. Topics linger and merge, some are
compacted or expire (`upkeep`), and the run ends with a backup under load and its `restore`.
With --upgrade-from, the brokers start as that commit, are upgraded one at a time, and then go back
in the same way. Faults follow each step.

With --incidents, clients with default settings go through one ordinary incident at a time, and the
run prints how long they wait (`incident_run`). PostgreSQL then has TLS and SCRAM.
"""

import argparse
import os
import re
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from pathlib import Path
from random import Random

from confluent_kafka import KafkaException

from tests.programs.chaos import cluster_figures
from tests.programs.chaos import copies as chaos_copies
from tests.programs.chaos.aborter import ORDERS
from tests.programs.chaos.aborts import (
    PYTHON_ABORTER,
    AborterClient,
    check_transactions,
    wait_for_transactions,
)
from tests.programs.chaos.clients import (
    PARTITIONS,
    TOPICS,
    ClientContext,
    create_topics,
    read_all_partitions,
)
from tests.programs.chaos.cluster_nemesis import Nemesis
from tests.programs.chaos.cluster_plan import (
    KINDS,
    SINGLE_STORE_KINDS,
    UPLOAD_KINDS,
    ZONE_KINDS,
    plan,
)
from tests.programs.chaos.cluster_reads import read_through_broker
from tests.programs.chaos.cluster_servers import (
    ETCD,
    STORES,
    Cluster,
    Member,
    clock_skew_environment,
    cluster,
)
from tests.programs.chaos.command import CANNOT_RUN, outcomes, print_line, run_in_folder, verdict
from tests.programs.chaos.copier import COPIES
from tests.programs.chaos.copies import PYTHON_COPIER, copiers, finish
from tests.programs.chaos.history import Recorder
from tests.programs.chaos.incident_run import IncidentRun, probe_commands
from tests.programs.chaos.incidents import Incidents
from tests.programs.chaos.java_clients import java_aborter, java_clients, java_command, java_copier
from tests.programs.chaos.judge import Judgement, judge
from tests.programs.chaos.lasting_faults import LastingFaults
from tests.programs.chaos.load import Load, running_clients, wait_for_commit
from tests.programs.chaos.restore import Backup, back_up, check_restore
from tests.programs.chaos.slow_periods import SlowPeriods
from tests.programs.chaos.upkeep import UpkeepClient
from tests.support.servers import dependencies, old_versions
from tests.support.servers.dependencies import Missing
from tests.support.servers.hosts import Network, in_namespaces, namespaces_unavailable_reason
from tidings.challenge.checker.history import save_history

BROKERS = 3

REQUEST_TIMEOUT_MS = 10_000
"""The request timeout, which detects requests lost in a partition."""

SHORT_TIMEOUT_MS = 1000
"""The request timeout of aborting applications, if it must expire during a slow upload."""

COPIER_LIFETIME_S = 20.0
"""The mean time between kills of a copier, which allows for JVM startup."""

_ISOLATED_FLAG = "--alone"
_TRACEBACK = "Traceback (most recent call last)"


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of one run."""

    seconds: float
    """The approximate duration of the faults."""
    folder: Path
    load: Load
    store: str = ETCD
    has_java: bool = True
    """Whether to run the Java client and franz-go too."""
    never_heals: bool = False
    """Whether to inject `lasting_faults` instead of a plan."""
    has_slow_uploads: bool = False
    """Whether to inject only `UPLOAD_KINDS`."""
    has_slow_stores: bool = False
    """Whether to go through `slow_periods` instead of a plan."""
    has_zones: bool = False
    """Whether each broker is in its own zone, and only `ZONE_KINDS` are injected."""
    old_package: Path | None = None
    """The folder with the version from which the brokers are upgraded."""

    @property
    def kinds(self) -> Sequence[str]:
        """The faults that apply to this kind of cluster."""
        if self.has_zones:
            return ZONE_KINDS
        if self.has_slow_uploads:
            return UPLOAD_KINDS
        return KINDS if self.store == ETCD else SINGLE_STORE_KINDS


def install_dependencies(store: str, *, has_java: bool = True) -> None:
    """Install the servers and clients that a run needs.

    Raises:
        Missing: One of them cannot be installed.
    """
    clock_skew_environment(Path())
    if has_java:
        java_command()
        go_copier()
    if store == ETCD:
        dependencies.find_program("etcd")
        dependencies.versitygw()


def go_copier() -> list[str]:
    """Return the command of the franz-go copier.

    Raises:
        Missing: See `dependencies.franz_go_copier`.
    """
    return [str(dependencies.franz_go_copier())]


class ClusterChaos:
    """One run. The program must have been started with `hosts.in_namespaces`."""

    def __init__(self, settings: Settings, print_line: Callable[[str], None]) -> None:
        self._settings = settings
        self._print_line = print_line
        self._recorder = Recorder()
        self._upkeep: UpkeepClient | None = None

    def run(self) -> Judgement:
        """Execute the run and check its history."""
        settings = self._settings
        with cluster(
            settings.folder,
            Network(),
            settings.store,
            BROKERS,
            has_zones=settings.has_zones,
            delays_order=settings.has_slow_stores,
        ) as servers:
            self._run_under_faults(servers)
            self._shut_down(servers)
        return self._judge()

    def _run_under_faults(self, servers: Cluster) -> None:
        nemesis = Nemesis(servers, self._recorder, self._print_progress)
        for member in servers.members:
            if self._settings.old_package:
                member.broker.environment["PYTHONPATH"] = str(self._settings.old_package)
            if self._settings.has_zones:
                configs = "blob.linger.ms=100;blob.merge.age.ms=1000"
                member.broker.environment["TIDINGS_SERVE_TOPIC_DEFAULTS"] = configs
            member.broker.start()
        nemesis.await_all()
        create_topics(servers.address, [*TOPICS, COPIES, ORDERS], PARTITIONS)
        context = ClientContext(
            servers.address, self._recorder, threading.Event(), REQUEST_TIMEOUT_MS
        )
        load = self._settings.load
        java = list(java_clients(context, load, self._settings.folder / "java.log"))
        extra_clients = java if self._settings.has_java else []
        compiled = [java_copier(), go_copier()] if self._settings.has_java else [PYTHON_COPIER]
        copier_clients = copiers(context, load.seed, COPIER_LIFETIME_S, [PYTHON_COPIER, *compiled])
        timeout_ms = SHORT_TIMEOUT_MS if self._settings.has_slow_uploads else REQUEST_TIMEOUT_MS
        aborter = partial(AborterClient, context, request_timeout_ms=timeout_ms)
        aborters = [aborter("librdkafka", PYTHON_ABORTER, keeps_epoch=True)]
        if self._settings.has_java:
            aborters.append(aborter("java", java_aborter(), keeps_epoch=False))
        if self._settings.has_zones:
            self._upkeep = UpkeepClient(context, servers.s3_conditions)
            extra_clients.append(self._upkeep)
        rng = Random(f"{load.seed}/faults")
        lasting = LastingFaults(servers, self._recorder, self._print_progress, rng)
        with running_clients(context, load, [*extra_clients, *copier_clients, *aborters]):
            try:
                if self._settings.never_heals:
                    lasting.run(self._settings.seconds)
                    nemesis.restart_exited_brokers()
                elif self._settings.has_slow_stores:
                    periods = SlowPeriods(servers, nemesis, self._recorder, self._print_progress)
                    periods.run(self._settings.store)
                else:
                    self._run_plan(nemesis, servers, rng)
            except KeyboardInterrupt:
                self._print_progress("interrupted; checking the history so far")
            nemesis.await_all()
            wait_for_commit(self._recorder)
            wait_for_transactions(context, aborters)
            backup = self._back_up(servers)
        self._print_progress("reading all records from every broker")
        finish(context, copier_clients)
        for line in check_transactions(context, aborters):
            self._print_line(line)
        self._read_all(servers, context)
        if backup:
            self._print_progress("restoring the backup")
            check_restore(servers, backup, context)
        if self._settings.never_heals:
            lasting.finish([*TOPICS, COPIES, ORDERS])

    def _back_up(self, servers: Cluster) -> Backup | None:
        if self._upkeep is None:
            return None
        self._upkeep.wait_for_upkeep(servers.members[0].name)
        self._print_progress("backing up")
        folder = self._settings.folder / "backup"
        return back_up(servers, folder, self._recorder, self._upkeep.acknowledged)

    def _read_all(self, servers: Cluster, context: ClientContext) -> None:
        try:
            read_all_partitions(context)
        except KafkaException as error:
            self._recorder.report_violation(f"the final read failed: {error}")
        for member in servers.members:
            read_through_broker(member.name, member.broker.address, self._recorder)
            self._replay_through(member)

    def _replay_through(self, member: Member) -> None:
        if self._upkeep and self._upkeep.acknowledged:
            counts = self._upkeep.check(member.name)
            listed = ", ".join(f"{count:,} {kind}" for kind, count in counts.items())
            self._print_progress(f"replayed through {member.name}: {listed}")

    def _run_plan(self, nemesis: Nemesis, servers: Cluster, rng: Random) -> None:
        settings = self._settings
        if settings.old_package is None:
            nemesis.run(plan(rng, settings.seconds, BROKERS, settings.kinds))
            return
        steps = list(product((None, settings.old_package), servers.members))
        for package, member in steps:
            nemesis.await_all()
            self._replay_through(member)
            nemesis.change_version(member, package)
            nemesis.run(plan(rng, settings.seconds / len(steps), BROKERS, settings.kinds))

    def _print_progress(self, line: str) -> None:
        events = self._recorder.events()
        self._print_line(f"{events[-1].time / 1e9:8.1f} s  {len(events):9,} events  {line}")

    def _shut_down(self, servers: Cluster) -> None:
        for member in servers.members:
            status = member.broker.exit_status()
            status = member.broker.terminate() if status is None else status
            if status != 0:
                self._recorder.report_violation(f"{member.name} exited with {status}")
            if _TRACEBACK in member.broker.log.read_text(errors="replace"):
                self._recorder.report_violation(f"traceback in {member.broker.log}")

    def _judge(self) -> Judgement:
        judgement = judge(self._recorder.events(), REQUEST_TIMEOUT_MS / 1000)
        save_history(self._settings.folder / "history.jsonl.gz", judgement.history)
        for line in self._summary(judgement):
            self._print_line(line)
        return judgement

    def _summary(self, judgement: Judgement) -> Iterator[str]:
        history = self._recorder.events()
        yield from outcomes(history, judgement)
        yield from chaos_copies.lines(history)
        yield from cluster_figures.lines(history)
        yield from verdict(judgement)


def _run_incidents(
    arguments: argparse.Namespace, old_package: Path | None, folder: Path
) -> IncidentRun:
    rng, has_pooler = Random(arguments.seed), arguments.pgbouncer
    with cluster(
        folder, Network(), arguments.store, BROKERS, is_production=True, has_pooler=has_pooler
    ) as servers:
        if old_package:
            for member in servers.members:
                member.broker.environment["PYTHONPATH"] = str(old_package)
        incidents = [
            replace(incident, moments=arguments.moments or incident.moments)
            for incident in Incidents(servers, rng).applicable(has_pooler=has_pooler)
            if re.search(arguments.incidents, incident.name)
        ]
        assert incidents, f"no incident of this cluster matches {arguments.incidents!r}"
        run = IncidentRun(servers, probe_commands(has_java=not arguments.no_java), print_line)
        run.run(incidents, rng, folder)
    print_line("VALID" if run.is_valid else "INVALID")
    return run


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--minutes", type=float, default=60, help="duration of the faults")
    parser.add_argument("--store", choices=STORES, default=ETCD, help="the kind of cluster")
    parser.add_argument("--seed", type=int, default=1, help="seed of the fault plan")
    parser.add_argument("--rate", type=float, default=15, help="records/s per producer")
    parser.add_argument("--no-java", action="store_true", help="skip the Java and Go clients")
    faults = parser.add_mutually_exclusive_group()
    faults.add_argument("--never-heal", action="store_true", help="small, permanent faults")
    faults.add_argument("--slow-uploads", action="store_true", help="mostly faults of S3")
    faults.add_argument("--slow-stores", action="store_true", help="slowness; ignores --minutes")
    faults.add_argument("--zones", action="store_true", help="three zones, which die and return")
    faults.add_argument(
        "--incidents", nargs="?", const=".", metavar="PATTERN", help="time the matching incidents"
    )
    parser.add_argument("--pgbouncer", action="store_true", help="incidents behind PgBouncer")
    parser.add_argument("--moments", type=int, help="how often each incident happens")
    parser.add_argument("--commit", help="the commit whose brokers have the incidents")
    parser.add_argument("--upgrade-from", metavar="COMMIT", help="a rolling upgrade under faults")
    parser.add_argument("--keep", type=Path, help="run in this new folder and keep it")
    parser.add_argument(_ISOLATED_FLAG, action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if (
        arguments.never_heal or arguments.slow_uploads or arguments.zones
    ) and arguments.store != ETCD:
        parser.error("these faults need an S3 server: use --store etcd")
    if arguments.upgrade_from and (
        arguments.never_heal or arguments.slow_stores or arguments.incidents
    ):
        parser.error(
            "--upgrade-from cannot be used with --never-heal, --slow-stores or --incidents"
        )
    if (arguments.pgbouncer or arguments.moments or arguments.commit) and not arguments.incidents:
        parser.error("--pgbouncer, --moments and --commit require --incidents")
    if arguments.pgbouncer and arguments.store == ETCD:
        parser.error("--pgbouncer requires --store postgres")
    return arguments


def main() -> int:
    """Execute one run; return the exit status."""
    arguments = _parse_arguments()
    commit = arguments.upgrade_from or arguments.commit
    old_package = old_versions.install(commit) if commit else None
    if not arguments.alone:
        reason = unsupported_reason(arguments.store, has_java=not arguments.no_java)
        if reason is not None:
            print_line(reason)
            return CANNOT_RUN
        if arguments.incidents:
            # Compiling may need the network, which the namespaces lack.
            probe_commands(has_java=not arguments.no_java)
        command = in_namespaces(
            [sys.executable, "-m", __spec__.name, *sys.argv[1:], _ISOLATED_FLAG]
        )
        os.execvp(command[0], command)
    if arguments.incidents:
        return run_in_folder(arguments.keep, partial(_run_incidents, arguments, old_package))

    def run(folder: Path) -> Judgement:
        settings = Settings(
            seconds=60 * arguments.minutes,
            folder=folder,
            load=Load(seed=arguments.seed, rate=arguments.rate),
            store=arguments.store,
            has_java=not arguments.no_java,
            never_heals=arguments.never_heal,
            has_slow_uploads=arguments.slow_uploads,
            has_slow_stores=arguments.slow_stores,
            has_zones=arguments.zones,
            old_package=old_package,
        )
        return ClusterChaos(settings, print_line).run()

    return run_in_folder(arguments.keep, run)


def unsupported_reason(store: str, *, has_java: bool) -> str | None:
    """Return why this machine cannot run a cluster, or None."""
    try:
        install_dependencies(store, has_java=has_java)
    except Missing as missing:
        return str(missing)
    return namespaces_unavailable_reason()


if __name__ == "__main__":
    sys.exit(main())
