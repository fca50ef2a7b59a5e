"""A member of a simulated streams group (KIP-1071): a thread with one task per partition.

It reads, commits and fails like a `ConsumerMember`. Its topology has a changelog, so the broker
must create that topic before it assigns any task.
"""

from typing import TYPE_CHECKING, Final

from kio.schema.errors import ErrorCode

from tidings.simulator.brokers.cluster_world import TOPIC
from tidings.simulator.clients.consumer_member import ConsumerMember, HeartbeatResult, joins
from tidings.simulator.clients.group_member import GroupRequestError

if TYPE_CHECKING:
    from tidings.client.messages import (
        StreamsGroupHeartbeatRequestActiveTask,
        StreamsGroupHeartbeatRequestTopology,
        StreamsGroupHeartbeatResponse,
    )

_PART: Final = "0"

_TOPOLOGY: Final[StreamsGroupHeartbeatRequestTopology] = {
    "epoch": 0,
    "subtopologies": [
        {
            "subtopology_id": _PART,
            "source_topics": [TOPIC],
            "state_changelog_topics": [
                {
                    "name": f"{TOPIC}-changelog",
                    "partitions": 0,
                    "replication_factor": 0,
                    "topic_configs": [],
                }
            ],
            "repartition_source_topics": [],
            "copartition_groups": [],
        }
    ],
}


class StreamsMember(ConsumerMember):
    """A stream thread that rejoins whenever it loses its membership."""

    async def _heartbeat(self) -> StreamsGroupHeartbeatResponse:
        is_new = joins(self._generation)
        sends_owned = is_new or self._sends_owned_now()
        owned: list[StreamsGroupHeartbeatRequestActiveTask] = [
            {"subtopology_id": _PART, "partitions": list(self._positions)}
        ]
        response = await self._ask(
            "streams_group_heartbeat",
            member_epoch=self._generation,
            endpoint_information_epoch=-1,
            rebalance_timeout=round(1000 * self._session_s) if is_new else -1,
            topology=_TOPOLOGY if is_new else None,
            process_id=self.host if is_new else None,
            active_tasks=(owned if self._positions else []) if sends_owned else None,
            standby_tasks=[] if sends_owned else None,
            warmup_tasks=[] if sends_owned else None,
        )
        code = ErrorCode(response.error_code)
        if code is not ErrorCode.none:
            raise GroupRequestError(code)
        self._sends_owned = self._sends_owned and not sends_owned
        return response

    def _assigned(self, response: HeartbeatResult) -> list[int] | None:
        if (tasks := getattr(response, "active_tasks", None)) is None:
            return None
        return [partition for task in tasks for partition in task.partitions]
