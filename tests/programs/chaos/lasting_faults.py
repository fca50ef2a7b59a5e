"""Faults that never heal, and the checks that a cluster keeps working under them.

S3 refuses 5 % of all requests, and 1 % hang. Every few seconds a connection of a broker vanishes
without a reset: to a store, a peer or a client. No process is killed.
"""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from http.client import HTTPConnection
from random import Random

from confluent_kafka.admin import AdminClient

from tests.programs.chaos.clients import WAIT_TIMEOUT_S
from tests.programs.chaos.cluster_figures import START
from tests.programs.chaos.cluster_servers import METRICS_PORT, Cluster
from tests.programs.chaos.history import NEMESIS, Recorder
from tests.support.servers.distant_s3 import requests_of, set_conditions

REFUSED_SHARE = 0.05
HANGING_SHARE = 0.01

VANISH_INTERVAL_S = 10.0

UNWRITTEN_PAGES_MAX = 3

WRITES_PER_OBJECT_MAX = 2
"""A healthy broker puts each object once, and deletes it once."""

GARBAGE_SHARE_MAX = 0.25
"""The blobs of the open page cannot be deleted yet."""

CLEANUP_TIMEOUT_S = 300.0

FATAL_ERRORS = ("OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_SERVER_ERROR")
"""UNKNOWN_PRODUCER_ID is not among them: `aborter` gets it if it reuses a sequence number."""


class LastingFaults:
    """Injects the faults into a cluster on etcd and S3, and reports violations to the recorder."""

    def __init__(
        self, cluster: Cluster, recorder: Recorder, print_line: Callable[[str], None], rng: Random
    ) -> None:
        self._cluster = cluster
        self._recorder = recorder
        self._print_line = print_line
        self._rng = rng

    def run(self, duration_s: float) -> None:
        """Watch the cluster while connections vanish. The faults of S3 continue afterwards."""
        cluster, end_s = self._cluster, time.perf_counter() + duration_s
        set_conditions(
            cluster.s3_conditions,
            refused_share=REFUSED_SHARE,
            hanging_share=HANGING_SHARE,
            hanging_method="",
        )
        fault = {"number": 0, "kind": "lasting faults", "on": "all"}
        self._recorder.record_event("info", NEMESIS, START, fault)
        while time.perf_counter() < end_s:
            time.sleep(self._rng.uniform(0, 2 * VANISH_INTERVAL_S))
            member = self._rng.choice(cluster.members)
            peer = cluster.network.silence_connection(member.host, self._rng)
            unwritten = min(self._metric("tidings_unwritten_pages"), default=0)
            self._print_line(f"{member.name} loses {peer}; {unwritten:g} pages are unwritten")
            if unwritten > UNWRITTEN_PAGES_MAX:
                self._recorder.report_violation(f"the journal grows: {unwritten:g} unwritten pages")

    def finish(self, topics: Sequence[str]) -> None:
        """Check the errors that producers got, then delete the topics and check the cleanup."""
        for error in FATAL_ERRORS:
            if count := sum(self._metric(f'tidings_produce_errors_total{{error="{error}"}}')):
                self._recorder.report_violation(f"producers got {error} {count:g} times")
        admin = AdminClient({"bootstrap.servers": self._cluster.address, "log_level": 0})
        for deletion in admin.delete_topics(list(topics), request_timeout=WAIT_TIMEOUT_S).values():
            deletion.result()
        end_s = time.perf_counter() + CLEANUP_TIMEOUT_S
        while (share := self._garbage_share()) > GARBAGE_SHARE_MAX and time.perf_counter() < end_s:
            time.sleep(1)
        self._print_line(f"{share:.0%} of the data blobs are left after deleting the topics")
        if share > GARBAGE_SHARE_MAX:
            self._recorder.report_violation(f"{share:.0%} of the data blobs were not deleted")
        self._check_requests()

    def _garbage_share(self) -> float:
        stored: set[str] = set()
        left: set[str] = set()
        for outcome, method, target in requests_of(self._cluster.s3_conditions):
            if outcome == "passed" and method == "PUT" and "/data/" in target:
                stored.add(target)
                left.add(target)
            elif outcome == "passed" and method == "DELETE":
                left.discard(target)
        return len(left) / len(stored)

    def _check_requests(self) -> None:
        requests = requests_of(self._cluster.s3_conditions)
        outcomes = Counter(outcome for outcome, _, _ in requests)
        self._print_line(f"requests to S3: {dict(outcomes)}")
        if not (outcomes["refused"] and outcomes["hung"]):
            self._recorder.report_violation("the run was too short for S3 to fail")
        for kind in ("PUT", "DELETE"):
            targets = [target for _, method, target in requests if method == kind]
            summary = f"{len(targets)} {kind} requests for {len(set(targets))} objects"
            self._print_line(summary)
            if len(targets) > WRITES_PER_OBJECT_MAX * len(set(targets)):
                self._recorder.report_violation(summary)

    def _metric(self, series: str) -> Iterator[float]:
        """Yield the value of a series on each broker that has it."""
        for member in self._cluster.members:
            connection = HTTPConnection(member.host.address, METRICS_PORT, timeout=WAIT_TIMEOUT_S)
            with closing(connection):
                connection.request("GET", "/metrics")
                page = connection.getresponse().read().decode()
            yield from map(float, re.findall(rf"^{re.escape(series)} (.+)$", page, re.MULTILINE))
