"""Reads the offsets of all groups of a Kafka cluster, with few and overlapping requests.

Some services list a group only while it has members, and a move ends after the consumers have
stopped. So a group that was listed once is read in every later round too.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import batched, product

from kio.schema.errors import ErrorCode

from tidings.client.admin import BATCHED_OFFSET_FETCH, SHARE, GroupCommits, commits_at
from tidings.client.cluster import Cluster
from tidings.client.connection import Connection
from tidings.client.errors import BrokerRefused, check
from tidings.client.share_offsets import share_positions
from tidings.maintenance.copy.stores import for_each
from tidings.maintenance.kafka_copy.snapshot import Commits, Snapshot
from tidings.types import Offset, TopicPartition

FETCHED_GROUPS_MAX = 200
"""The number of groups in one OffsetFetch request."""

CHANNELS = 8
"""The number of connections to a broker that needs a request for each group."""

CONCURRENT_REQUESTS_MAX = 64

REMEMBERED_GROUPS_MAX = 100_000
"""Beyond this number, groups that are neither listed nor have offsets are forgotten."""

type Ends = Mapping[tuple[str, int], int]


class SourceGroups:
    """The groups of the source. Its methods raise `BrokerRefused` and `Unavailable`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.seen: dict[str, bool] = {}
        """Whether it is a share group, for each group that has been listed."""
        self.running: set[str] = set()
        """The groups that the latest listing did not show as empty."""
        # The node id of each group's coordinator is kept for the next read, which saves looking it
        # up. A failed read forgets them all, because a coordinator may have moved.
        self._coordinators: dict[str, int] = {}

    async def add_to(self, snapshot: Snapshot, read_ends: Callable[[], Awaitable[Ends]]) -> None:
        """Add the offsets that groups have in the topics of a snapshot.

        `read_ends` returns the current end offsets of those topics.
        """
        coordinators, self._coordinators = self._coordinators, {}
        listed, active = await self._list()
        coordinators |= listed
        await self._find_coordinators(snapshot, coordinators)
        by_node: dict[int, list[str]] = {}
        for group, node_id in coordinators.items():
            by_node.setdefault(node_id, []).append(group)
        ends = await read_ends() if any(self.seen[group] for group in coordinators) else {}

        async def read_share(share: tuple[int, int]) -> None:
            await self._read_share(snapshot, ends, by_node[share[1]], *share)

        await for_each([*product(range(CHANNELS), by_node)], read_share, CONCURRENT_REQUESTS_MAX)
        copied = snapshot.groups | snapshot.share_groups
        unstated = [group for group in self.running if group in copied and group not in active]
        active |= await self._with_members(snapshot, {group: listed[group] for group in unstated})
        snapshot.active_groups.extend(group for group in active if group in copied)
        if len(self.seen) > REMEMBERED_GROUPS_MAX:
            self.seen = {group: self.seen[group] for group in [*listed, *copied]}
        self._coordinators = {
            group: node_id for group, node_id in coordinators.items() if group in self.seen
        }

    async def _list(self) -> tuple[dict[str, int], dict[str, None]]:
        """Return the coordinator of each listed group, and the groups that have members."""
        node_ids = [broker.node_id for broker in (await self._cluster.metadata([])).brokers]
        coordinators: dict[str, int] = {}
        active: dict[str, None] = {}
        self.running = set()

        async def list_at(node_id: int) -> None:
            connection = await self._cluster.broker(node_id)
            listing = await connection.ask("list_groups", states_filter=[], types_filter=[])
            check("groups", listing.error_code)
            for group in listing.groups:
                coordinators[group.group_id] = node_id
                self.seen[group.group_id] = getattr(group, "group_type", "").lower() == SHARE
                # Versions before 4 have no states.
                state = getattr(group, "group_state", "")
                if state not in ("Empty", "Dead"):
                    self.running.add(group.group_id)
                    if state:
                        active[group.group_id] = None

        # The brokers are asked twice, because a group that is moving may be listed by neither of
        # its two coordinators.
        for _ in range(2):
            await for_each(node_ids, list_at, CONCURRENT_REQUESTS_MAX)
        return coordinators, active

    async def _with_members(
        self, snapshot: Snapshot, coordinators: Mapping[str, int]
    ) -> dict[str, None]:
        """Return the groups that have members, among those that were listed without a state."""
        active: dict[str, None] = {}
        for node_id in set(coordinators.values()):
            groups = [group for group, its_node in coordinators.items() if its_node == node_id]
            connection = await self._cluster.broker(node_id)
            for chunk in batched(groups, FETCHED_GROUPS_MAX, strict=False):
                for group in (await connection.ask("describe_groups", groups=chunk)).groups:
                    if _is_readable(snapshot, group.group_id, group.error_code) and group.members:
                        active[group.group_id] = None
        return active

    async def _find_coordinators(self, snapshot: Snapshot, coordinators: dict[str, int]) -> None:
        for group in [group for group in self.seen if group not in coordinators]:
            response = await self._cluster.first.ask("find_coordinator", key=group, key_type=0)
            if _is_readable(snapshot, group, response.error_code):
                coordinators[group] = response.node_id

    async def _read_share(
        self, snapshot: Snapshot, ends: Ends, groups: Sequence[str], channel: int, node_id: int
    ) -> None:
        """Read one channel's share of a coordinator's groups."""
        first = await self._cluster.broker(node_id)
        size = FETCHED_GROUPS_MAX if first.serves("offset_fetch", BATCHED_OFFSET_FETCH) else 1
        others = [group for group in groups if not self.seen[group]]
        chunks = [*batched(others, size, strict=False)]
        for chunk in chunks[channel::CHANNELS]:
            await _read_commits(snapshot, await self._cluster.broker(node_id, channel), chunk)
        for group in [group for group in groups if self.seen[group]][channel::CHANNELS]:
            await _read_starts(snapshot, ends, await self._cluster.broker(node_id, channel), group)


async def _read_commits(snapshot: Snapshot, coordinator: Connection, groups: Sequence[str]) -> None:
    results: list[GroupCommits] = []
    pending = []
    for result in await commits_at(coordinator, groups, reports_pending=True):
        if any(topic in snapshot.topics for topic, _ in result.pending):
            pending.append(result.group)
        else:
            results.append(result)
    if pending:
        snapshot.pending_groups.extend(pending)
        results += await commits_at(coordinator, pending)
    for group, error_code, offsets, _ in results:
        if _is_readable(snapshot, group, error_code) and (commits := _selected(snapshot, offsets)):
            snapshot.groups[group] = commits


async def _read_starts(
    snapshot: Snapshot, earlier_ends: Ends, coordinator: Connection, group: str
) -> None:
    """Read where a share group continues.

    Kafka stores a start offset late. A lag of 0 shows that the group has finished all records that
    existed before the lag was read.
    """
    try:
        positions = await share_positions(coordinator, group)
    except BrokerRefused as refused:
        _is_readable(snapshot, group, refused.code)
        return
    starts = {
        name: (max(start, earlier_ends.get(name, 0)) if lag == 0 else start, "")
        for name, (start, lag) in positions.items()
    }
    if commits := _selected(snapshot, starts):
        snapshot.share_groups[group] = commits
        snapshot.share_lags[group] = {name: positions[name].lag for name in commits}


def _is_readable(snapshot: Snapshot, group: str, code: int) -> bool:
    """Return False for a group that is deleted or hidden, and raise any other error."""
    if code == ErrorCode.group_authorization_failed:
        snapshot.hidden_groups.append(group)
    elif code != ErrorCode.group_id_not_found:
        check(f"group {group}", code)
    return code == ErrorCode.none


def _selected(snapshot: Snapshot, offsets: Mapping[tuple[str, int], tuple[int, str]]) -> Commits:
    return {
        TopicPartition(topic, number): (Offset(offset), metadata)
        for (topic, number), (offset, metadata) in offsets.items()
        if topic in snapshot.topics and number < snapshot.topics[topic].partition_count
    }
