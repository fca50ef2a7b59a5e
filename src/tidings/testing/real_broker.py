"""`RunningBroker`, the handle through which a test controls its broker."""

import asyncio
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from tidings.embedded import EmbeddedLog, NewRecord, Record
from tidings.errors import InvalidRequest, UnknownTopicOrPartition
from tidings.inputs.addresses import reachable_host, read_host
from tidings.inputs.paths import read_place
from tidings.kafka.broker import Broker
from tidings.kafka.settings import BrokerSettings
from tidings.protocol.security.acls import Permission
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.faults import Fault, FaultKind, code_of_name
from tidings.testing.patches import explaining_fake_files
from tidings.trouble.cluster.scope import UNLIMITED, Scope
from tidings.trouble.history import Event, Recorder
from tidings.trouble.injection.injector import TroubleEvent
from tidings.trouble.planning.plan import Plan
from tidings.trouble.planning.seeds import Opportunity
from tidings.trouble.runs.active_brokers import ACTIVE_BROKERS

if TYPE_CHECKING:
    from tidings.testing.security import ClientSettings, SecureBroker, Security
    from tidings.trouble.history.listings import Rows
    from tidings.trouble.promises import Promise
    from tidings.trouble.runs.judging import SourceOrSink

_NODE_ID_MAX = 2**31 - 1


INITIAL_REBALANCE_DELAY_MS = 50
"""Apache Kafka's default is 3000 ms. 10 ms is often too short for kafka-python to get metadata.

The broker waits longer for a kafka-python client that it recognizes by its client id.
"""

TEST_SETTINGS: dict[str, Any] = {
    "retention_ms": -1,
    "compaction_interval_ms": 200,
    "group_session_timeout_min_ms": 1,
    "group_initial_rebalance_delay_ms": INITIAL_REBALANCE_DELAY_MS,
    "group_consumer_heartbeat_interval_ms": 200,
}
"""Tests write old records, use short session timeouts, and wait for assignments and for compaction.

A group's first rebalance waits briefly, because kafka-python joins before it has metadata, assigns
no partitions, and may not check again for minutes.
"""


@contextmanager
def running_broker(
    data: str | os.PathLike[str] | None,
    *,
    partitions: int,
    auto_create_topics: bool,
    port: int,
    node_id: int,
    host: str,
    advertised_host: str | None,
    security: "Security | str | None",
) -> Iterator["RunningBroker"]:
    """Run a broker until the block ends; see `tidings.testing.broker`."""
    _check_ranges(port, node_id)
    if advertised_host is not None:
        advertised_host = read_host(advertised_host)
    settings = BrokerSettings(
        node_id=node_id,
        host=host,
        port=port,
        advertised_host=advertised_host,
        num_partitions=partitions,
        auto_create_topics=auto_create_topics,
        **TEST_SETTINGS,
        shutdown_patience_s=0,
    )
    reachable = advertised_host or reachable_host(host)
    with ExitStack() as stack:
        secure = None
        if security is not None:
            # Imported late: most tests do not need it.
            from tidings.testing.security import SecureBroker  # noqa: PLC0415

            secure = SecureBroker(security, reachable)
            stack.callback(secure.close)
            settings = secure.secured(settings)
        thread = BrokerThread(settings, None if data is None else read_place(data))
        with explaining_fake_files():
            thread.start()
        stack.callback(thread.stop)
        running = RunningBroker(thread, reachable, secure)
        stack.enter_context(ACTIVE_BROKERS.running(running))
        yield running
        running.judge()


async def _set_password(broker: Broker, user: str, password: str) -> None:
    await broker.users.change(user, dict(broker.users.new_credentials(password)))


def _encoded(record: NewRecord | bytes | str | Mapping[str, Any]) -> NewRecord | bytes:
    try:
        if isinstance(record, Mapping):
            return msgspec.json.encode(dict(record))
        return record.encode() if isinstance(record, str) else record
    except (TypeError, ValueError) as error:
        raise InvalidRequest(f"cannot encode the record {record!r:.80}: {error}") from error


def _check_ranges(port: int, node_id: int) -> None:
    """Raise InvalidRequest for a port or node id that is out of range."""
    if not 0 <= port < 2**16:
        raise InvalidRequest(f"port={port} is out of range: 0 to 65535, where 0 picks a free port")
    if not 0 <= node_id <= _NODE_ID_MAX:
        raise InvalidRequest(f"node_id={node_id} is out of range: 0 to {_NODE_ID_MAX}")


class RunningBroker:
    """A running broker. Its methods are thread-safe, and block briefly.

    `api` is the name of a Kafka API: Produce, Fetch, OffsetCommit, JoinGroup, ….
    """

    def __init__(
        self, thread: BrokerThread, host: str, secure: "SecureBroker | None" = None
    ) -> None:
        """Wrap a running broker that clients reach at `host`."""
        self._thread = thread
        self._secure = secure
        self._host = host

    @property
    def bootstrap_servers(self) -> str:
        """`HOST:PORT` for clients. It does not change while the broker runs."""
        return self._address(self._thread.port)

    @property
    def schema_registry_url(self) -> str:
        """The URL of the broker's schema registry. It does not change while the broker runs.

        Raises:
            InvalidRequest: The `registry` extra is not installed.
        """
        return f"http://{self._address(self._thread.registry_port())}"

    def _address(self, port: int) -> str:
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"{host}:{port}"

    # Security -----------------------------------------------------------------------------------

    def client(self, user: str | None = None, *, password: str | None = None) -> "ClientSettings":
        """Return a user's client settings for each library. `password` overrides the real one.

        Without a user, the client presents no certificate, which is only possible with `SSL`.

        Raises:
            InvalidRequest: The broker has no security, or it requires a user.
        """
        return self._security.client(self.bootstrap_servers, user, password)

    def set_password(self, user: str, password: str) -> None:
        """Create a user, or change the password. Existing connections stay open."""
        self._thread.with_broker(lambda broker: _set_password(broker, user, password))
        self._security.note_password(user, password)

    def allow(
        self,
        user: str,
        operation: str,
        *,
        topic: str | None = None,
        group: str | None = None,
        transactional_id: str | None = None,
    ) -> None:
        """Grant a user an ACL operation, such as `READ` or `WRITE`.

        Without a topic, group or transactional id, the resource is the cluster. `*` matches all.
        """
        resource = {"topic": topic, "group": group, "transactional_id": transactional_id}
        self._set_acl(Permission.ALLOW, user, operation, resource)

    def deny(
        self,
        user: str,
        operation: str,
        *,
        topic: str | None = None,
        group: str | None = None,
        transactional_id: str | None = None,
    ) -> None:
        """Deny an operation at once, even to connected clients; see `allow`."""
        resource = {"topic": topic, "group": group, "transactional_id": transactional_id}
        self._set_acl(Permission.DENY, user, operation, resource)

    def _set_acl(
        self,
        permission: Permission,
        user: str,
        operation: str,
        resource: Mapping[str, str | None],
    ) -> None:
        security = self._security
        self._thread.with_broker(
            lambda broker: security.change_right(broker, permission, user, operation, resource)
        )

    @contextmanager
    def expired_certificate(self) -> Iterator[None]:
        """Present an expired certificate to new connections, until the block ends."""
        self._security.replace_certificate(expired=True)
        self._thread.renew_certificate()
        try:
            yield
        finally:
            self._security.replace_certificate(expired=False)
            self._thread.renew_certificate()

    @contextmanager
    def expired_tokens(self) -> Iterator[None]:
        """Give expired tokens to clients that log in with OAUTHBEARER, until the block ends."""
        self._security.expire_tokens(expired=True)
        try:
            yield
        finally:
            self._security.expire_tokens(expired=False)

    @property
    def _security(self) -> "SecureBroker":
        if self._secure is None:
            raise InvalidRequest("this broker has no security: start it with broker(security=…)")
        return self._secure

    # Topics, records and groups -----------------------------------------------------------------

    def create_topic(
        self, topic: str, partitions: int = 1, *, configs: Mapping[str, str] | None = None
    ) -> None:
        """Create a topic, unless it exists.

        Raises:
            InvalidRequest: The name, the number of partitions or a config is invalid.
        """
        self._thread.with_log(lambda log: log.create_topic(topic, partitions, configs=configs))

    def append(
        self,
        topic: str,
        records: Sequence[NewRecord | bytes | str | Mapping[str, Any]],
        *,
        partition: int | None = None,
    ) -> list[Record]:
        """Append records directly, without a client; return them with their offsets.

        A string is encoded as UTF-8, and a dictionary as JSON.

        Raises:
            UnknownTopicOrPartition: There is no such topic or partition.
            InvalidRequest: The topic rejects one of the records.
        """
        if isinstance(records, str | bytes | Mapping):
            raise InvalidRequest("append takes a list of records: put the record in a list")
        encoded = list(map(_encoded, records))
        appended = self._thread.with_log(
            lambda log: log.append_many(topic, encoded, partition=partition)
        )
        if self._thread.recorder is not None:
            self._thread.recorder.note_appended(appended)
        return appended

    def records(self, topic: str, *, committed: bool = True) -> list[Record]:
        """Read all records of a topic directly, ordered by partition and offset.

        A topic that does not exist has none. `committed=False` includes the records of open and
        aborted transactions.
        """

        async def read(log: EmbeddedLog) -> list[Record]:
            try:
                records = [record async for record in log.read(topic, committed=committed)]
            except UnknownTopicOrPartition:
                return []
            return sorted(records, key=lambda record: (record.partition, record.offset))

        return self._thread.with_log(read)

    def sql(
        self, query: str, parameters: Sequence[object] | Mapping[str, object] | None = None
    ) -> list[dict[str, Any]]:
        """Run an SQL query on topics, such as `select count(*) as orders from orders`.

        `parameters` is a list for the placeholders `?` or `$1`, or a dictionary for `$name`.

        Raises:
            UnknownTopicOrPartition: There is no such topic.
            InvalidRequest: The query is invalid, or the `sql` extra is not installed.
        """

        async def run(log: EmbeddedLog) -> list[dict[str, Any]]:
            result = await log.sql(query, parameters)
            rows: list[dict[str, Any]] = result.to_pylist(maps_as_pydicts="strict")
            return rows

        with explaining_fake_files():
            return self._thread.with_log(run)

    def committed(self, group: str, topic: str) -> dict[int, int]:
        """Return a group's committed offsets by partition. Each is the next offset to read.

        It is empty if there is no such topic.
        """

        async def read(log: EmbeddedLog) -> dict[int, int]:
            try:
                return await log.committed(group, topic)
            except UnknownTopicOrPartition:
                return {}

        return self._thread.with_log(read)

    def transactions(self) -> dict[str, str]:
        """Return the state of each transactional id.

        The states have Kafka's names: Empty, Ongoing, CompleteCommit or CompleteAbort.
        """
        return self._thread.with_log(lambda log: log.transactional_ids())

    # Histories and promises -------------------------------------------------------------------

    def record(self) -> Recorder:
        """Start recording what clients do, until the next reset; return the recorder."""
        return self._thread.record()

    def history(self) -> Sequence[Event]:
        """Return the recorded events, preceded by the records that were stored earlier."""
        return self._thread.history()

    def expect(
        self,
        source: "SourceOrSink | Sequence[SourceOrSink]",
        sink: "SourceOrSink | Sequence[SourceOrSink] | None" = None,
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

    def take_promises(self) -> "list[Promise]":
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

    # Reset and restart --------------------------------------------------------------------------

    def reset(self, *, keep_clients: bool = False) -> None:
        """Delete all topics, groups, producers and faults. The address stays the same.

        Connected clients are moved to a separate broker, so that a consumer that an earlier test
        left open cannot take the next test's records. With `keep_clients` they are disconnected and
        may reconnect, which suits an application that runs across several tests. In memory, a reset
        takes a few milliseconds.
        """
        self._thread.restart(clear_data=True, quarantine_clients=not keep_clients)

    def restart(self) -> None:
        """Stop abruptly, closing all connections, and start again with the stored data."""
        self._thread.restart(clear_data=False, quarantine_clients=False)

    # Trouble ------------------------------------------------------------------------------------

    def begin_trouble(
        self, plan: Plan | None, *, records: bool = False, scope: Scope = UNLIMITED
    ) -> None:
        """Inject the trouble of a plan, starting with the next reset. None ends the trouble.

        With `records`, that reset also starts the recording.
        """
        self._thread.begin_trouble(plan, records=records, scope=scope)

    @property
    def thread(self) -> BrokerThread:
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

    # Faults -------------------------------------------------------------------------------------

    def delay(self, api: str, seconds: float, *, times: int = 1) -> Fault:
        """Execute the next requests of an API, and delay their responses."""
        return self._add_fault(
            Fault(FaultKind.DELAY, api, times, self._remove_fault, seconds=seconds)
        )

    def fail(self, api: str, error: str, *, times: int = 1) -> Fault:
        """Reject the next requests with a Kafka error, given by name, without executing them."""
        code = code_of_name(error)
        return self._add_fault(Fault(FaultKind.ERROR, api, times, self._remove_fault, code=code))

    def drop(self, api: str, *, times: int = 1) -> Fault:
        """Ignore the next requests and all that follow on their connections, which stay open."""
        return self._add_fault(Fault(FaultKind.DROP, api, times, self._remove_fault))

    def cut(self, api: str, *, times: int = 1) -> Fault:
        """Close the connection instead of executing each of the next requests."""
        return self._add_fault(Fault(FaultKind.CUT, api, times, self._remove_fault))

    def cut_before_reply(self, api: str, *, times: int = 1) -> Fault:
        """Execute the next requests, and cut their connections instead of responding."""
        return self._add_fault(Fault(FaultKind.CUT_BEFORE_REPLY, api, times, self._remove_fault))

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Hold back all requests until the block ends."""
        faults = self._thread.faults
        self._thread.call(faults.pause)
        try:
            yield
        finally:
            self._thread.call(faults.resume)

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        """Refuse new data, as with a full disk, until the block ends. Reads continue."""
        self._thread.disk.is_full = True
        try:
            yield
        finally:
            self._thread.disk.is_full = False

    def clear_faults(self) -> None:
        """Remove all faults."""
        self._thread.disk.is_full = False
        self._thread.call(self._thread.faults.clear)

    def _add_fault(self, fault: Fault) -> Fault:
        self._thread.call(lambda: self._thread.faults.add(fault))
        return fault

    def _remove_fault(self, fault: Fault) -> None:
        self._thread.call(lambda: self._thread.faults.remove(fault))
