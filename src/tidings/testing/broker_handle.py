"""The methods with which a test controls its broker: security, records, resets and faults."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import msgspec

from tidings.embedded import EmbeddedLog, NewRecord, Record
from tidings.embedded.arguments import text, whole
from tidings.errors import InvalidRequest, UnknownTopicOrPartition
from tidings.inputs.quantities import plain_configs
from tidings.kafka.broker import Broker
from tidings.kafka.queues import create_queue
from tidings.kafka.settings import PARTITION_COUNT_MAX
from tidings.protocol.security.acls import Permission
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.faults import Fault, FaultKind, code_of_name
from tidings.testing.patches import explaining_fake_files
from tidings.topics.progress import progress_in
from tidings.types import TopicPartition

if TYPE_CHECKING:
    from tidings.testing.security import ClientSettings, SecureBroker


async def _set_password(broker: Broker, user: str, password: str) -> None:
    await broker.users.change(user, dict(broker.users.new_credentials(password)))


def _plain(configs: Mapping[str, object]) -> dict[str, str]:
    return plain_configs({name: str(value) for name, value in configs.items()})


def _encoded(record: NewRecord | bytes | str | Mapping[str, Any]) -> NewRecord | bytes:
    try:
        if isinstance(record, Mapping):
            return msgspec.json.encode(dict(record))
        return record.encode() if isinstance(record, str) else record
    except (TypeError, ValueError) as error:
        raise InvalidRequest(f"cannot encode the record {record!r:.80}: {error}") from error


class BrokerHandle:
    """A running broker. Its methods are thread-safe, and block briefly.

    `api` is the name of a Kafka API: Produce, Fetch, OffsetCommit, JoinGroup, ….
    """

    def __init__(self, thread: BrokerThread, host: str, secure: SecureBroker | None = None) -> None:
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

    def client(self, user: str | None = None, *, password: str | None = None) -> ClientSettings:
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
    def _security(self) -> SecureBroker:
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

    def create_queue(
        self, queue: str, partitions: int = 1, *, configs: Mapping[str, str] | None = None
    ) -> None:
        """Create a job queue as `tidings queues create` does, unless it exists.

        `configs` are those of its group or its topic, such as `share.redelivery.backoff.ms`.

        Raises:
            InvalidRequest: The name or a config is invalid, or its topic already has records.
        """
        name, count, plain = (
            text(queue, "a queue's name"),
            whole(partitions, "partitions"),
            _plain(configs or {}),
        )
        if not 1 <= count <= PARTITION_COUNT_MAX:
            raise InvalidRequest(f"partitions must be from 1 to {PARTITION_COUNT_MAX:,}")
        self._thread.with_broker(lambda broker: create_queue(broker, name, count, plain))

    def append(
        self,
        topic: str,
        records: Sequence[NewRecord | bytes | str | Mapping[str, Any]],
        *,
        partition: int | None = None,
    ) -> list[Record]:
        """Append records directly, without a client; return them with their offsets.

        A string is encoded as UTF-8, and a dictionary as JSON. As from a client, a timestamp may be
        older than the topic's retention.

        Raises:
            UnknownTopicOrPartition: There is no such topic or partition.
            InvalidRequest: The topic rejects one of the records.
        """
        if isinstance(records, str | bytes | Mapping):
            raise InvalidRequest("append takes a list of records: put the record in a list")
        encoded = list(map(_encoded, records))
        appended = self._thread.with_log(
            lambda log: log.append_many(topic, encoded, partition=partition, ignore_retention=True)
        )
        self._thread.extension.note_appended(appended)
        return appended

    def records(self, topic: str, *, committed: bool = True) -> list[Record]:
        """Read all records of a topic directly, ordered by partition and offset.

        A topic that does not exist has none. `committed=False` includes the records of open and
        aborted transactions.
        """

        async def read(log: EmbeddedLog) -> list[Record]:
            try:
                reading = (
                    log.read_past_transactions(topic)
                    if committed
                    else log.read(topic, committed=False)
                )
                records = [record async for record in reading]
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

        For a share group, each is the first unfinished offset. The result is empty if there is no
        such topic.
        """

        async def read(broker: Broker) -> dict[int, int]:
            await broker.log.barrier()
            state = broker.log.state
            count = state.topics[topic].partition_count if topic in state.topics else 0
            found = (progress_in(state, group, TopicPartition(topic, n)) for n in range(count))
            return {each.partition.partition: each.offset for each in found if each}

        return self._thread.with_broker(read)

    def configure_group(self, group: str, configs: Mapping[str, str]) -> None:
        """Set configs of a group, such as `share.auto.offset.reset`. The group need not exist.

        Raises:
            InvalidRequest: A config is unknown or invalid.
        """
        plain = _plain(configs)
        self._thread.with_broker(lambda broker: broker.group_configs.set(group, plain))

    def transactions(self) -> dict[str, str]:
        """Return the state of each transactional id.

        The states have Kafka's names: Empty, Ongoing, CompleteCommit or CompleteAbort.
        """
        return self._thread.with_log(lambda log: log.transactional_ids())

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
