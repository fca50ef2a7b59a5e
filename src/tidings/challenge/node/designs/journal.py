"""`journal`: one compare-and-swap in lin-kv orders everything, using the Tidings engine.

    lin-kv   journal/<slot>              an entry: a batch of operations from any clients and keys
             journal/cell/checkpoint     the slot of the latest checkpoint
    seq-kv   journal/data/<life>/<n>     large messages, written before the entry that names them
             journal/index/<n>           the locations of the records in 256 slots
             journal/checkpoint/<slot>   the state, so that a new node need not start at slot 0

A send waits until the entry that holds it is in lin-kv, and gets its offset when the entries are
applied in slot order. Each node batches operations briefly, and one preferred node publishes for
all. A poll is served from memory. See `tidings.engine.log`.

Costs, in messages between servers: an entry costs 2 (swap and reply), plus one forward and one
gossip message for each other node that contributed to it, regardless of its size. A poll costs
none. Concurrent list requests share 2 messages. A transaction costs the same as one send, because
all of its changes are in one entry.

What breaks it: nothing known. When the preferred publisher is dead or unreachable, the others soon
publish their own operations; they then compete for slots, which costs messages and time.
"""

import random
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence

import msgspec

from tidings.challenge.node.design import Body, Network, Polled
from tidings.clock import SystemClock
from tidings.core.entry import CommitOffsets
from tidings.engine.log import Log, NewBatch
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, TidingsError
from tidings.stores.maelstrom_kv import MaelstromBlobStore, MaelstromOrderStore
from tidings.types import Json, Offset, TopicPartition

JOURNAL = "journal"

GROUP = "kafka"
"""The single consumer group whose committed offsets all workload clients share."""

LANES = 8
"""Submissions in flight per node, so that an operation need not wait for earlier ones.

Each client waits for a reply before its next request, so none depends on the order within a lane.
"""

GATHER_OPERATIONS_PER_NODE = 1.6
GATHER_S_PER_NODE = 0.005
GATHER_S_MAX = 0.014
GATHER_APPENDS = 2.0
"""How long a publish waits for more operations; see `Settings` and docs/explanation/designs.md.

An entry costs up to two messages per node: the swap and its reply, and a forward and a gossip
message for each other node. Waiting therefore bounds the messages per operation at any size.
"""

LOOK_AHEAD_SLOTS = 1
"""How many slots to read ahead. Each slot costs a call here, which is wasted if it is empty."""

POLL_BYTES_MAX = 1024 * 1024
"""Maximum message bytes per key in one poll."""

_encoder = msgspec.json.Encoder()


class MaelstromPeers:
    """The engine's peers over Maelstrom's network."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self.node_id = network.node_id
        self.node_ids = list(network.node_ids)

    def send(self, node_id: str, message: bytes) -> None:
        """See `tidings.ports.Peers`. Unknown nodes are skipped, because Maelstrom rejects them."""
        if node_id not in self.node_ids:
            return
        data = b64encode(message).decode("ascii")
        self._network.send(node_id, {"type": "gossip", "data": data})


class JournalDesign:
    """The `journal` design; see the module docstring."""

    def __init__(self, log: Log) -> None:
        self._log = log

    async def run(self) -> None:
        """Recover the state from the services, then follow the journal and publish entries."""
        await self._log.run()

    async def send(self, key: str, message: Json) -> int:
        """Append a message; see `Design.send`."""
        return await self._log.append(_partition(key), _encoder.encode(message), create_topic=True)

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        """Return locally known records, starting at each offset; see `Design.poll`."""
        polled: Polled = {}
        for key, offset in offsets.items():
            name = _partition(key)
            if offset >= await self._log.known_end_offset(name):
                continue
            batches = await self._log.fetch(name, Offset(offset), POLL_BYTES_MAX)
            polled[key] = [(batch.base_offset, msgspec.Raw(batch.data)) for batch in batches]
        return polled

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        """Commit offsets; see `Design`. The engine stores the next offset to read."""
        # Skip keys for which another client has already committed a higher offset.
        next_offsets = {
            name: Offset(offset + 1)
            for key, offset in offsets.items()
            if (self._log.state.committed_offset(GROUP, name := _partition(key)) or 0) <= offset
        }
        if next_offsets:
            await self._log.commit_offsets(GROUP, next_offsets)

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        """Return the latest committed offsets; see `Design`."""
        committed = await self._log.committed_offsets(GROUP, [_partition(key) for key in keys])
        return {name.topic: offset - 1 for name, offset in committed.items()}

    async def transact(
        self, sends: Sequence[tuple[str, Json]], poll_count: int, offsets: Mapping[str, int]
    ) -> tuple[list[int], list[Polled]]:
        """Poll, then append and commit with one submission; see `Transactional`."""
        next_offsets = dict(offsets)
        polled: list[Polled] = []
        for _ in range(poll_count):
            polled.append(await self.poll(next_offsets))
            for key, records in polled[-1].items():
                next_offsets[key] = records[-1][0] + 1
        processed = [
            (_partition(key), Offset(offset))
            for key, offset in next_offsets.items()
            if offset != offsets[key]
        ]
        if not sends and not processed:
            return [], polled
        outcomes = await self._log.append_all(
            [NewBatch(_partition(key), _encoder.encode(message)) for key, message in sends],
            commits=[CommitOffsets(GROUP, processed)] if processed else [],
            create_topics=True,
        )
        assigned = [outcome for outcome in outcomes if not isinstance(outcome, TidingsError)]
        assert len(assigned) == len(sends), "keys are not deleted, so no single send can fail"
        return list(assigned), polled

    def handle_message(self, source: str, body: Body) -> None:
        """Handle gossip from another node.

        Raises:
            Corrupt: The message is not valid gossip.
        """
        try:
            data = b64decode(body["data"], validate=True)
        except (KeyError, TypeError, ValueError) as error:
            raise Corrupt(f"invalid gossip: {body!r:.200}") from error
        self._log.handle_message(source, data)


def _partition(key: str) -> TopicPartition:
    return TopicPartition(key, 0)


def create(network: Network, rng: random.Random, *, gossip: bool = True) -> JournalDesign:
    """Return the design for one node."""
    node_count = len(network.node_ids)
    log = Log(
        MaelstromOrderStore(network, JOURNAL),
        MaelstromBlobStore(network, JOURNAL, network.node_id, rng),
        peers=MaelstromPeers(network),
        clock=SystemClock(),
        rng=rng,
        settings=Settings(
            gossip=gossip,
            lanes=LANES,
            linger_s=0.0,
            gather_operations=int(GATHER_OPERATIONS_PER_NODE * node_count),
            gather_s=min(GATHER_S_PER_NODE * node_count, GATHER_S_MAX),
            gather_appends=GATHER_APPENDS,
            look_ahead_slots=LOOK_AHEAD_SLOTS,
        ),
        journal=JOURNAL,
    )
    return JournalDesign(log)
