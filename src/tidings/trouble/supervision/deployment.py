"""The processes of an application's instances, and what trouble does to them."""

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import IO

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Turn
from tidings.system.fair_clock import FairClock
from tidings.system.process import Process
from tidings.system.real_time import time
from tidings.trouble.cluster.model import Interruption
from tidings.trouble.history import Event, What
from tidings.trouble.supervision.run_context import RunContext
from tidings.trouble.supervision.services import Running, Service, engine_arguments

PAUSE_MAX_S = 6.0
"""The longest pause. Other instances learn of a rebalance within 3 s, but may wait for a lock."""

ROLL_WAIT_S = 5.0
"""How long a rolling restart waits for an instance's first fetch before it stops the next one,
besides twice the duration of a start. An instance without partitions never fetches."""

DISCONNECT_TIMEOUT_S = 5.0
"""How long the broker may take to finish the requests of a process that has ended."""

BUSY_DISCONNECT_TIMEOUT_S = 30.0
"""How much longer the broker may take for those requests while trouble delays them."""

FIRST_FETCH_WAIT_S = 15.0
"""How long the first run waits to see whether one of several services is a consumer."""

_POLL_S = 0.02

_OUT_OF_REACH = (
    "trouble cannot kill or pause a container through the engine's client. Describe the service in "
    "a compose file, and use --compose. To test it without kills, add --no-restart."
)
_SURVIVED = (
    "{name} was killed, but its connections to the broker stayed open, so no verdict would be "
    "true. The command has handed the service to another process, which may still be running: "
    "stop it. For a container, describe the service in a compose file, and use --compose. "
    "Otherwise start the service directly, without sudo or a daemon, or add --no-restart to test "
    "it without kills."
)


class Instance:
    """One instance, and its current process."""

    def __init__(
        self,
        number: int,
        process: Running,
        started_s: float,
        earlier_connections: set[Turn],
        *,
        is_starting: bool,
    ) -> None:
        self.number = number
        self.process = process
        self.started_s = started_s
        self.earlier_connections = earlier_connections
        """The connections at the instance's ports that are older than the process."""
        self.is_interrupted = False
        """Whether trouble has ended the process."""
        self.killed_with: set[Turn] | None = None
        """The connections at the instance's ports when trouble killed the instance."""
        self.is_out_of_reach = False
        """Whether a kill or pause left the service running, as happens with `docker run`."""
        self.paused_s: float | None = None
        self.is_expired = False
        self.listening_s = inf
        """When the instance was first seen to listen, while it might still be a consumer."""
        self.is_starting = is_starting
        """Whether the instance is one of several services, and has yet to make its first fetch."""


class Deployment:
    """Starts, interrupts and stops the instances. Only `interrupt` is thread-safe."""

    def __init__(
        self,
        run: RunContext,
        variables_of: Callable[[int], Mapping[str, str]],
        output: IO[bytes],
        launch: Callable[[int, Callable[[], Running]], Running],
        on_stopped: Callable[[int], None],
    ) -> None:
        """`on_stopped` gets the number of each instance whose process has ended."""
        self.instances: dict[int, Instance] = {}
        """The running instances, by number."""
        self.was_killed = False
        """Whether a process outlasted the grace period after SIGTERM."""
        self._run = run
        self._application = application = run.application
        self._thread = thread = run.broker
        self._cluster = thread.trouble.cluster
        self._variables_of = variables_of
        self._output = output
        self._launch = launch
        self._on_stopped = on_stopped
        self._clock = FairClock()
        self.now_s = self._clock.now_s
        """The clock for all timeouts of a run."""
        # The instances that a rolling restart has yet to stop.
        self._rolling: deque[int] = deque()
        only = Service("", partial(Process, application.command), is_consumer=False)
        self._services = run.resources.services or [only] * application.instance_count
        # The instances that wait for the services which they depend on.
        self._waiting: list[int] = []
        self._has_unfinished_jobs = run.resources.stack is not None
        self._is_out_of_reach = not run.resources.services and bool(
            engine_arguments(application.command)
        )
        instances = self._cluster.instances
        instances.sources = {name for promise in run.promises for name in promise.sources}
        instances.sinks = {name for promise in run.promises for name in promise.sinks}
        if run.resources.services:
            thread.call(self._introduce_services)

    def _introduce_services(self) -> None:
        for number, service in enumerate(self._services):
            self._cluster.nodes.hosts[number] = service.broker_host
            self._cluster.instances.names[number] = service.name
            if not service.is_consumer:
                self._cluster.instances.expect_no_join(number)

    def start(self, number: int) -> None:
        """Start an instance's process, as soon as the services that it depends on are ready."""
        service = self._services[number]
        if not service.may_start():
            self._waiting.append(number)
            return
        connections = self._connections_of(number)
        process = self._launch(
            number, partial(service.start, self._variables_of(number), self._output)
        )
        self.instances[number] = Instance(
            number, process, self.now_s(), connections, is_starting=service.is_consumer is not False
        )

    def interrupt(self, how: Interruption, number: int) -> None:
        """Signal an instance on behalf of trouble."""
        instance = self.instances.get(number)
        if instance is None or instance.is_interrupted:
            return
        if self._is_out_of_reach and how in (Interruption.KILL, Interruption.PAUSE):
            # The client passes on only this signal. The container must not outlive the search.
            instance.is_out_of_reach, how = True, Interruption.STOP
        if how is Interruption.PAUSE:
            if all(other.paused_s is None for other in list(self.instances.values())):
                instance.process.pause(is_paused=True)
                instance.is_expired, instance.paused_s = False, self.now_s()
            return
        if how is Interruption.ROLL and not self._rolling:
            self._rolling += [other for other in list(self.instances) if other != number]
        instance.is_interrupted = True
        if how is Interruption.KILL:
            instance.killed_with = self._connections_of(number)
            instance.process.kill()
        else:
            instance.process.terminate()

    def process_groups(self) -> list[int]:
        """Return the process groups of the instances that run on this machine. Thread-safe."""
        processes = [instance.process for instance in list(self.instances.values())]
        return [process.pid for process in processes if isinstance(process, Process)]

    @property
    def is_busy(self) -> bool:
        """Whether an instance is paused, starting or about to restart, or a job is unfinished."""
        return bool(self._rolling or self.is_starting or self._has_unfinished_jobs) or any(
            instance.is_interrupted or instance.paused_s is not None
            for instance in self.instances.values()
        )

    @property
    def is_starting(self) -> bool:
        """Whether any service has yet to start, or has started and may still begin to consume."""
        return bool(self._waiting) or any(entry.is_starting for entry in self.instances.values())

    def continue_interruptions(self, is_work_done: Callable[[], bool]) -> None:
        """Take the next step of a start, a pause or a rolling restart."""
        self._clock.update(self.process_groups())
        self._continue_starts()
        now_s = self.now_s()
        for instance in self.instances.values():
            if instance.paused_s is None:
                continue
            if not instance.is_expired:
                instance.is_expired = True
                self._expire(instance.number)
            elif now_s > instance.paused_s + PAUSE_MAX_S or is_work_done():
                self._resume(instance)
        if self._rolling and all(map(self._is_ready, self.instances.values())):
            self.interrupt(Interruption.STOP, self._rolling.popleft())

    def _continue_starts(self) -> None:
        if self._run.resources.stack is not None:
            self._has_unfinished_jobs = self._run.resources.stack.advance()
        waiting, self._waiting = self._waiting, []
        for number in waiting:
            self.start(number)
        for instance in self.instances.values():
            service = self._services[instance.number]
            # One that was too slow in the first run may still turn out to be a consumer.
            is_unproven = service.name and not (service.is_consumer or service.is_suite)
            if instance.is_starting or is_unproven:
                self._watch_start(instance, service)

    def _watch_start(self, instance: Instance, service: Service) -> None:
        """Update whether an instance is still starting.

        The start ends when the instance fetches, or seems not to be a consumer. The run waits for
        every consumer, even if the service that reads the input has already finished.
        """
        elapsed_s = self.now_s() - instance.started_s
        wait_s = ROLL_WAIT_S if service.is_consumer else FIRST_FETCH_WAIT_S
        if service.is_consumer is None and service.is_listening():
            instance.listening_s = min(instance.listening_s, self.now_s())
        is_only_server = self.now_s() > instance.listening_s + wait_s
        if self._cluster.instances.has_fetched(instance.number):
            instance.is_starting, service.is_consumer = False, True
            service.start_s = max(service.start_s, elapsed_s)
        elif is_only_server or elapsed_s > wait_s + 2 * service.start_s:
            instance.is_starting, service.is_consumer = False, bool(service.is_consumer)

    def _is_ready(self, instance: Instance) -> bool:
        wait_s = ROLL_WAIT_S + 2 * self._run.learned.timing.start_s
        is_overdue = self.now_s() > instance.started_s + wait_s
        is_fetching = self._cluster.instances.has_fetched(instance.number)
        return not instance.is_interrupted and (is_fetching or is_overdue)

    def _resume(self, instance: Instance) -> None:
        instance.process.pause(is_paused=False)
        instance.paused_s = None
        self._log(instance.number, "was paused; resuming it")
        self._note(What.RESUMED, instance.number, "was paused")

    def stop(self, instance: Instance) -> None:
        """Stop an instance's process, and wait until the broker has finished its requests.

        Raises:
            InvalidRequest: Trouble has killed the process, but the service is still connected.
        """
        for other in self.instances.values():
            if other.paused_s is not None:
                self._resume(other)  # It may hold a lock that the stopping process needs.
        connections = self._connections_of(instance.number)
        if not instance.process.stop(self._application.stop_timeout_s):
            self.was_killed = True
            if self._application.is_restarted and instance.killed_with is None:
                instance.killed_with = connections
        del self.instances[instance.number]
        if instance.is_out_of_reach:
            raise InvalidRequest(_OUT_OF_REACH)
        if self._has_survived(instance, self._await_disconnect(instance)):
            name = self._name(instance.number) or "The application"
            raise InvalidRequest(_SURVIVED.format(name=name))
        self._on_stopped(instance.number)
        if self._services[instance.number].is_suite and not instance.is_interrupted:
            self.stop_all()

    def _has_survived(self, instance: Instance, left: set[Turn]) -> bool:
        """Whether the connections that are `left` after a kill must be the service's own.

        A test or a user's tool may connect to the same ports, so not every connection counts.
        """
        if instance.killed_with is None or not left:
            return False
        others = set(instance.earlier_connections)
        if self._run.resources.stack is None:  # Containers connect through this process.
            others |= self._thread.own_turns_at(self._cluster.nodes.ports_of(instance.number))
        # A connection that has just closed no longer shows its owner.
        left = (left & self._connections_of(instance.number)) - others
        if any(turn in self._cluster.instances.working_connections for turn in left):
            return True
        # A promise need not name a topic. Trouble may have cut one connection itself.
        return bool(left) and 0 < len(instance.killed_with - others) <= len(left) + 1

    def _connections_of(self, number: int) -> set[Turn]:
        return self._thread.turns_at(self._cluster.nodes.ports_of(number))

    def _await_disconnect(self, instance: Instance) -> set[Turn]:
        """Return the connections that have stayed open."""
        started_s = delayed_s = time.perf_counter()
        while connections := self._connections_of(instance.number):
            now_s = time.perf_counter()
            if instance.killed_with and self._cluster.is_busy:
                delayed_s = min(now_s, started_s + BUSY_DISCONNECT_TIMEOUT_S)
            if now_s > delayed_s + DISCONNECT_TIMEOUT_S:
                break
            time.sleep(_POLL_S)
        return connections

    def stop_all(self) -> None:
        """Stop all instances gracefully."""
        self._waiting.clear()
        for instance in self.instances.values():
            instance.process.terminate()
        while self.instances:
            self.stop(next(iter(self.instances.values())))

    def kill_all(self) -> None:
        """Kill all remaining processes."""
        self._cluster.nodes.hosts.clear()  # A check uses the first instance's ports.
        while self.instances:
            _, instance = self.instances.popitem()
            instance.process.kill()
            instance.process.stop(DISCONNECT_TIMEOUT_S)

    def restart(self, number: int, words: str) -> None:
        """Restart an instance, and end its sessions and all outages.

        `words` describes how the instance's process has ended.
        """
        self._log(number, f"{words}; restarting it")
        read = self._cluster.instances.topics_of(number) if self._services[number].name else ()
        sources = [source.topic for source in self._run.input.topics if source.topic in read]
        self._note(What.RESTARTED, number, words, *sources[:1])
        self._forget(number)
        self._thread.call(self._cluster.outages.end_all)
        self.start(number)

    def remove(self, instance: Instance) -> None:
        """Stop an instance permanently. Its sessions end at once."""
        self.stop(instance)
        self._log(instance.number, "was shut down")
        self._forget(instance.number)

    def _forget(self, number: int) -> None:
        self._expire(number)
        self._thread.call(lambda: self._cluster.instances.note_exit(number))

    def _expire(self, number: int) -> None:
        self._thread.with_broker(lambda _: self._cluster.expire(number))

    def _name(self, number: int) -> str:
        if name := self._services[number].name:
            return name
        return f"instance {number + 1}" if self._application.instance_count > 1 else ""

    def _log(self, number: int, words: str) -> None:
        name = self._name(number) or "the application"
        self._output.write(f"--- tidings: {name} {words} ---\n".encode())
        self._output.flush()

    def _note(self, what: What, number: int, words: str, topic: str = "") -> None:
        if (recorder := self._thread.recorder) is not None:
            name = self._name(number)
            recorder.note(
                Event(at=recorder.now(), what=what, client=name, topic=topic, words=words)
            )
