"""Adds trouble to the test broker: promises, histories, supervision and the faults of clusters.

This is the only module of `tidings.testing` that imports `tidings.trouble`.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from tidings.kafka.settings import BrokerSettings
from tidings.testing.broker_handle import BrokerHandle
from tidings.testing.broker_thread import BrokerThread, Hosting
from tidings.testing.startup import Options, started
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import Event, Recorder
from tidings.trouble.hosted_broker import HostedBroker
from tidings.trouble.injection.injector import Trouble, TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity
from tidings.trouble.runs.active_brokers import ACTIVE_BROKERS

if TYPE_CHECKING:
    from tidings.trouble.history.listings import Rows
    from tidings.trouble.promises import Promise
    from tidings.trouble.runs.judging import SourceOrSink


@contextmanager
def running_broker(options: Options) -> Iterator[RunningBroker]:
    """Run a broker until the block ends; see `tidings.testing.broker`."""
    with started(options, TroubleThread) as (thread, host, secure), ACTIVE_BROKERS.running(thread):
        running = RunningBroker(thread, host, secure)
        yield running
        running.judge()


class TroubleThread(BrokerThread, HostedBroker):
    """A broker's thread whose `Extension` is trouble's injector, so that it can host runs."""

    def __init__(
        self, settings: BrokerSettings, data: Path | None, hosting: Hosting | None = None
    ) -> None:
        """See `BrokerThread`."""
        self.trouble = Trouble(self.disconnect)
        super().__init__(settings, data, self.trouble, hosting)
        self.promises: list[Promise] = []
        """The promises made since the last reset."""
        self.idle_timeout_s: float | None = None

    def restart(self, *, clear_data: bool, quarantine_clients: bool) -> None:
        """See `BrokerThread`. A reset also discards the promises."""
        if clear_data:
            self.promises, self.idle_timeout_s = [], None
        super().restart(clear_data=clear_data, quarantine_clients=quarantine_clients)


class RunningBroker(BrokerHandle):
    """A running broker. Its methods are thread-safe, and block briefly.

    `api` is the name of a Kafka API: Produce, Fetch, OffsetCommit, JoinGroup, ….
    """

    _thread: TroubleThread

    # Histories and promises -------------------------------------------------------------------

    def record(self) -> Recorder:
        """Start recording what clients do, until the next reset; return the recorder."""
        return self._thread.record()

    def history(self) -> Sequence[Event]:
        """Return the recorded events, preceded by the records that were stored earlier."""
        return self._thread.history()

    def expect(
        self,
        source: SourceOrSink | Sequence[SourceOrSink],
        sink: SourceOrSink | Sequence[SourceOrSink] | None = None,
        key: str | Sequence[str] | None = None,
        *,
        sink_key: str | Sequence[str] | None = None,
        once: bool = False,
        ordered: bool = True,
        group: str | None = None,
        offsets: bool = True,
        idle_timeout_s: float | None = None,
        listed_in_order: bool = False,
        each_sink: bool = False,
        duplicate_inputs: bool = False,
    ) -> None:
        """Expect an application to write an output for each record of a topic.

        `judge` checks the promise; pytest calls it after the test has passed. Call `expect` before
        the application starts, so that its commits are judged too.

        Args:
            source: The topic that the application reads, a function that returns the keys of
                inputs outside Kafka, or several of these. Other threads call the functions.
            sink: The same for its outputs. With None, it only has to consume the source.
            key: What links a record to its output: a field of their JSON values, `header:NAME`,
                or several of these. Default: the record key.
            sink_key: The same for the sink, if the names differ there.
            once: Require exactly one output for each record, instead of at least one.
            ordered: Require outputs with the same key to be in the order of their records.
            group: The application's consumer group. Default: the only one that commits offsets.
            offsets: Require offsets to be committed only after the output. Pass False for a chain
                of applications between the two topics.
            idle_timeout_s: How long `judge` waits for an application that makes no progress.
            listed_in_order: Whether functions return outputs in the order of their writing.
            each_sink: Require an output in each of several sinks, instead of any one.
            duplicate_inputs: Count equal source records as one, which was sent several times.

        Raises:
            InvalidRequest: The arguments are invalid.
        """
        # Imported late, like the other modules below: most tests do not need them.
        from tidings.trouble.promises import promise  # noqa: PLC0415
        from tidings.trouble.runs.judging import names_of, record_promise  # noqa: PLC0415

        functions: dict[str, Rows] = {}
        promised = promise(
            names_of(source, self._thread, functions),
            names_of(sink, self._thread, functions),
            key,
            sink_key=sink_key,
            once=once,
            ordered=ordered,
            group=group,
            offsets=offsets,
            listed_in_order=listed_in_order,
            each_sink=each_sink,
            duplicate_inputs=duplicate_inputs,
        )
        is_unused = not self._thread.has_had_clients()
        record_promise(promised, self._thread, functions, is_unused=is_unused)
        self._thread.promises.append(promised)
        if idle_timeout_s is not None:
            self._thread.idle_timeout_s = idle_timeout_s

    def judge(self, *, patience_s: float | None = None) -> None:
        """Judge the promises made since the last reset, and discard them.

        This first waits until the application has finished its work or has disconnected.

        Args:
            patience_s: Overrides `idle_timeout_s` of `expect`. By default the judge waits 60 s
                without progress while records are unprocessed, and otherwise 10 s.

        Raises:
            PromiseBroken: An `AssertionError` that names the records.
            InvalidRequest: Nothing can be judged, for example because the source is empty.
        """
        if promises := self.take_promises():
            from tidings.trouble.runs.judging import wait_and_judge  # noqa: PLC0415

            timeout_s = self._thread.idle_timeout_s if patience_s is None else patience_s
            wait_and_judge(promises, self._thread, timeout_s)

    async def judge_async(self, *, patience_s: float | None = None) -> None:
        """Like `judge`, but the event loop of asyncio or Trio keeps running meanwhile."""
        if not self._thread.promises:
            return
        judge = partial(self.judge, patience_s=patience_s)
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            loop = None
        await (
            loop.run_in_executor(None, judge)
            if loop
            else sys.modules["trio"].to_thread.run_sync(judge)
        )

    def take_promises(self) -> list[Promise]:
        """Remove and return the promises that have not been judged."""
        promises, self._thread.promises = self._thread.promises, []
        return promises

    def supervise(
        self,
        command: Sequence[str | os.PathLike[str]],
        *,
        env: Mapping[str, str] | None = None,
        relays: Mapping[str, str] | None = None,
        instances: int = 1,
        time_limit_s: float = 300.0,
    ) -> None:
        """Run an application until it has done what `expect` has stated, and judge it.

        It is restarted when it exits, and with trouble it is also killed, stopped and paused.

        Args:
            command: The program and its arguments.
            env: Additional environment variables. The broker's address is added to them.
            relays: Variables that get the address of a relay to a dependency, each with the
                dependency's port, `HOST:PORT` or URL.
            instances: The number of processes that run side by side.
            time_limit_s: The application is stopped, and fails, after this time.

        Raises:
            AssertionError: The application crashed, hung or broke a promise.
            InvalidRequest: There is no promise, or the command cannot be started.
        """
        from tidings.trouble.supervision.in_test import supervise  # noqa: PLC0415

        supervise(
            self._thread,
            self._host,
            self.take_promises(),
            command,
            env=env or {},
            relays=relays or {},
            instances=instances,
            time_limit_s=time_limit_s,
            idle_timeout_s=self._thread.idle_timeout_s,
        )

    # Trouble ------------------------------------------------------------------------------------

    def begin_trouble(
        self, plan: Plan | None, *, records: bool = False, scope: Scope = UNLIMITED
    ) -> None:
        """Inject the trouble of a plan, starting with the next reset. None ends the trouble.

        With `records`, that reset also starts the recording.
        """
        self._thread.begin_trouble(plan, records=records, scope=scope)

    @property
    def thread(self) -> TroubleThread:
        """The broker's internals, for the runners of trouble."""
        return self._thread

    @contextmanager
    def without_trouble(self) -> Iterator[None]:
        """Exempt all clients from new trouble inside the block, for a test's setup or checks."""
        with self._thread.without_trouble():
            yield

    def trouble(self) -> list[TroubleEvent]:
        """Return the trouble events since the last reset."""
        return list(self._thread.trouble.events)

    def opportunities(self) -> list[Opportunity]:
        """Return the opportunities for trouble that a baseline run has had so far."""
        return self._thread.opportunities()
