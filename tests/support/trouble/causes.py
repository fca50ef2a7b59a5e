"""Reproduces each kind of trouble on Apache Kafka, through the network or Kafka's admin APIs.

A `Proxy` in front of each node interferes with one request, or reconfigures Kafka while the request
is in flight.
"""

import asyncio
import struct
from collections.abc import Callable

import aiokafka
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import read_response, request_frame
from tests.support.servers.relay import Connection, Relay
from tests.support.trouble.copy_application import ORDERS
from tests.support.trouble.raw_client import batch_of
from tidings.kafka.apis import API_OF_KEY
from tidings.protocol.wire.codec import PRODUCE_KEY, decode, read_client_id
from tidings.protocol.wire.schema import Entity

HIT = 2
"""Which request of the API is affected. It is neither the first nor the last one."""

CONFIG_PAUSE_S = 1.0
"""The time that Kafka may need to apply a config change."""

POLL_S = 0.05
MOVE_TIMEOUT_MS = 30_000
TOPIC_RESOURCE, SET_CONFIG = 2, 0


class Cause:
    """A fault in one request to Kafka.

    `cuts` closes the connection before the request is forwarded, and `loses` before the response
    is.
    """

    position = 0
    """The equivalent position in Tidings, which counts records; 0 if it equals `hit`."""

    def __init__(
        self, module: str, hit: int = HIT, *, cuts: bool = False, loses: bool = False
    ) -> None:
        self.module, self.hit, self.cuts, self.loses = module, hit, cuts, loses

    async def before(self, frame: bytes, node: Proxy) -> None:
        """Act before the request reaches Kafka."""

    async def after(self, node: Proxy) -> None:
        """Act after Kafka has responded."""


class Slow(Cause):
    """Delays the response."""

    async def after(self, node: Proxy) -> None:
        del node
        await asyncio.sleep(0.2)


class Restarts(Cause):
    """Closes all client connections to the node after it has written the records."""

    async def after(self, node: Proxy) -> None:
        node.close_connections()


class AbortsBefore(Cause):
    """Another producer writes the same record first, and aborts its transaction."""

    async def before(self, frame: bytes, node: Proxy) -> None:
        del frame
        async with aiokafka.AIOKafkaProducer(
            bootstrap_servers=node.address, transactional_id="crashed"
        ) as producer:
            await producer.begin_transaction()
            await producer.send_and_wait("invoices", ORDERS[self.hit - 1])
            await producer.abort_transaction()


class MovesLeader(Cause):
    """Moves a partition to the other node. For `__consumer_offsets` this moves the group."""

    def __init__(self, module: str, topic: str, hit: int = HIT) -> None:
        super().__init__(module, hit)
        self._topic = topic

    async def before(self, frame: bytes, node: Proxy) -> None:
        del frame
        partition = {"partition_index": 0, "replicas": [node.other_id]}
        topics = [{"name": self._topic, "partitions": [partition]}]
        reassignment = {"timeout": MOVE_TIMEOUT_MS, "topics": topics}
        assert not (await node.request("alter_partition_reassignments", 0, reassignment)).error_code
        query = {"topics": [{"name": self._topic}], "allow_auto_topic_creation": False}
        while True:
            (topic,) = (await node.request("metadata", 4, query)).topics
            if [state.leader_id for state in topic.partitions] == [node.other_id]:
                return
            await asyncio.sleep(POLL_S)


class RemovesMember(Cause):
    """Removes the committing member from its group."""

    async def before(self, frame: bytes, node: Proxy) -> None:
        version = struct.unpack_from(">h", frame, 2)[0]
        commit = decode(self.module, version, frame).body
        members = [{"member_id": commit.member_id, "group_instance_id": None}]
        await node.request("leave_group", 3, {"group_id": commit.group_id, "members": members})


class JoinCut(Cause):
    """Cuts the second JoinGroup, because the first only obtains a member id."""

    position = 1

    def __init__(self) -> None:
        super().__init__("join_group", cuts=True)


class LosesReplica(Cause):
    """Leaves the sink with too few in-sync replicas for one write."""

    async def before(self, frame: bytes, node: Proxy) -> None:
        del frame
        await lose_replica(node)

    async def after(self, node: Proxy) -> None:
        await regain_replica(node)


async def lose_replica(node: Proxy) -> None:
    """Make `invoices` require a second replica that cannot catch up.

    Raising `min.insync.replicas` is not enough: Kafka caps it at the replication factor.
    """
    node.stage.may_replicate.clear()
    query = {"topics": [{"name": "invoices"}], "allow_auto_topic_creation": False}
    (topic,) = (await node.request("metadata", 4, query)).topics
    leader_id = topic.partitions[0].leader_id
    partition = {"partition_index": 0, "replicas": [leader_id, 3 - leader_id]}
    topics = [{"name": "invoices", "partitions": [partition]}]
    await node.request(
        "alter_partition_reassignments", 0, {"timeout": MOVE_TIMEOUT_MS, "topics": topics}
    )
    await set_sink_config(node, "min.insync.replicas", 2)
    # A rejected probe leaves no record.
    data = [{"name": "invoices", "partition_data": [{"index": 0, "records": batch_of(b"probe")}]}]
    leader = node.stage.nodes[leader_id]
    response = await leader.request("produce", 8, {"acks": -1, "timeout": 1000, "topic_data": data})
    assert response.responses[0].partition_responses[0].error_code is ErrorCode.not_enough_replicas


async def regain_replica(node: Proxy) -> None:
    """Let the second replica of `invoices` catch up."""
    node.stage.may_replicate.set()
    await asyncio.sleep(CONFIG_PAUSE_S)


async def set_sink_config(node: Proxy, name: str, value: int) -> None:
    """Set a config of the topic `invoices`, and wait until Kafka applies it."""
    config = {"name": name, "config_operation": SET_CONFIG, "value": str(value)}
    resource = {"resource_type": TOPIC_RESOURCE, "resource_name": "invoices", "configs": [config]}
    request = {"resources": [resource], "validate_only": False}
    await node.request("incremental_alter_configs", 1, request)
    await asyncio.sleep(CONFIG_PAUSE_S)


CAUSES: dict[str, Callable[[], Cause]] = {
    "lost acknowledgement": lambda: Cause("produce", loses=True),
    "cut connection": lambda: Cause("produce", cuts=True),
    "refused write": lambda: LosesReplica("produce"),
    "new leader": lambda: MovesLeader("produce", "invoices"),
    "slow answer": lambda: Slow("produce"),
    "restarted broker": lambda: Restarts("produce", loses=True),
    "aborted transaction": lambda: AbortsBefore("produce"),
    "unconfirmed transaction": lambda: Cause("end_txn", 1, loses=True),
    "new leader for a consumer": lambda: MovesLeader("fetch", "orders", 1),
    "late records": lambda: Slow("fetch", 1),
    "cut join": JoinCut,
    "rebalance": lambda: RemovesMember("offset_commit", 1),
    "lost commit": lambda: RemovesMember("offset_commit", 1, cuts=True),
    "unconfirmed commit": lambda: Cause("offset_commit", 1, loses=True),
    "moved coordinator": lambda: MovesLeader("offset_commit", "__consumer_offsets", 1),
}
"""The kinds that are compared by their effect on an application; see also `scenarios`."""


class Stage:
    """The cause of the current run, shared by the proxies of all nodes."""

    def __init__(self) -> None:
        self.nodes: dict[int, Proxy] = {}
        self.may_replicate = asyncio.Event()
        """While this is clear, the proxies hold back the fetches of followers."""
        self.may_replicate.set()
        self.begin(None)

    def begin(self, cause: Cause | None, observe: Callable[[bytes], None] = lambda _: None) -> None:
        """Arm a cause to happen once, and pass each request to `observe`."""
        self._observe = observe
        self._cause, self.hits, self._count = cause, 0, 0

    def cause_for(self, frame: bytes) -> Cause | None:
        """Return the cause to apply to a request, if any."""
        self._observe(frame)
        api = API_OF_KEY.get(int.from_bytes(frame[:2], "big"))
        if self._cause is None or api is None or api.module != self._cause.module:
            return None
        self._count += 1
        if self._count != self._cause.hit:
            return None
        self.hits += 1
        return self._cause


class Proxy(Relay):
    """Relays requests and responses for one of the two Kafka nodes."""

    def __init__(self, node_id: int, target: str, stage: Stage) -> None:
        super().__init__(target)
        self.other_id = 3 - node_id
        self.stage = stage
        stage.nodes[node_id] = self

    async def request(self, module: str, version: int, values: dict[str, object]) -> Entity:
        """Send a request directly to the node, and return the response."""
        reader, writer = await self.connect()
        frame = request_frame(module, version, values)
        writer.write(_sized(frame))
        response = await _read(reader)
        writer.close()
        return read_response(module, version, _sized(response))

    async def carry(self, connection: Connection) -> None:
        """Relay a client's requests until it disconnects or is cut off."""
        while True:
            frame = await _read(connection.requests)
            if "-fetcher-" in read_client_id(frame):
                await self.stage.may_replicate.wait()
            cause = self.stage.cause_for(frame)
            if cause is not None:
                await cause.before(frame, self)
                if cause.cuts:
                    break
            connection.server.write(_sized(frame))
            if _has_no_response(frame):
                continue
            response = await _read(connection.responses)
            if cause is not None:
                await cause.after(self)
                if cause.loses:
                    break
            connection.client.write(_sized(response))


def _has_no_response(frame: bytes) -> bool:
    key, version = struct.unpack_from(">hh", frame)
    return key == PRODUCE_KEY and decode("produce", version, frame).body.acks == 0


def _sized(frame: bytes) -> bytes:
    return len(frame).to_bytes(4, "big") + frame


async def _read(reader: asyncio.StreamReader) -> bytes:
    size = int.from_bytes(await reader.readexactly(4), "big")
    return await reader.readexactly(size)
