"""One simulated run of a cluster of brokers, with group members alongside the workload."""

import asyncio
from collections.abc import Coroutine
from itertools import cycle
from typing import Any, Final

from tidings.simulator.brokers.cluster_world import ClusterWorld
from tidings.simulator.clients.cluster_clients import ClusterClients, create_topic
from tidings.simulator.clients.consumer_member import ConsumerMember
from tidings.simulator.clients.group_member import GroupMember, observe
from tidings.simulator.clients.recording import within
from tidings.simulator.clients.share_member import (
    DELIVERIES_MAX,
    ShareMember,
    await_empty_queue,
    configure_queue,
)
from tidings.simulator.clients.streams_member import StreamsMember
from tidings.simulator.cluster_plan import CLASSIC, CONSUMER, STREAMS, ClusterPlan
from tidings.simulator.judges.group_audit import GroupReference
from tidings.simulator.judges.group_judge import GroupJudge
from tidings.simulator.judges.queue_judge import QueueJudge
from tidings.simulator.simulation import (
    QUIET_S,
    Outcome,
    converge,
    main_phase,
    prove_service,
    read_everywhere,
)

MEMBERS: Final = {CLASSIC: GroupMember, CONSUMER: ConsumerMember, STREAMS: StreamsMember}
"""The class of a group member, by protocol."""

QUEUE_S: Final = 300.0
"""The time limit for the share group to process all records once the consumer group is done."""

GROUP_S: Final = 60.0
"""The time limit for the consumer group to read all records once every broker has served them."""


async def run_cluster(plan: ClusterPlan, outcome: Outcome) -> None:
    """Execute a run."""
    async with asyncio.TaskGroup() as tasks:
        world = ClusterWorld(plan, tasks, outcome.trace)
        clients = ClusterClients(world)
        outcome.history = clients.recorder.events
        judge = GroupJudge(outcome.trace, is_assigned_by_broker=plan.protocols != (CLASSIC,))
        queue = QueueJudge(outcome.trace, DELIVERIES_MAX)

        def begin(client: Coroutine[Any, Any, None], host: str) -> asyncio.Task[None]:
            return tasks.create_task(client, name=host, context=world.context(host))

        world.start_all()
        await begin(create_topic(world), "operator")
        members = [
            begin(MEMBERS[protocol](world, judge, host).run(), host)
            for host, protocol in zip(world.member_hosts, cycle(plan.protocols), strict=False)
        ]
        members += [begin(observe(world, judge, broker), "observer") for broker in world.node_ids]
        if plan.sharer_count:
            await begin(configure_queue(world), "operator")
        members += [
            begin(ShareMember(world, queue, host).run(), host) for host in world.sharer_hosts
        ]
        await main_phase(world, clients)
        await prove_service(world, clients)
        await read_everywhere(world, clients)
        await _await_group(judge, clients)
        if plan.sharer_count:
            async with within(QUEUE_S, "the share group finishes all records"):
                await begin(await_empty_queue(world, clients.ends), "operator")
            queue.check_end(clients.ends)
        for member in members:
            member.cancel()
        await converge(world, GroupReference)
        world.end()
        await world.backups.check_final()


async def _await_group(judge: GroupJudge, clients: ClusterClients) -> None:
    """Wait until the group has committed the end offset of every partition."""
    ends = {int(key): end for key, end in clients.ends.items()}
    async with within(GROUP_S, "the group reads everything"):
        while True:
            if all(judge.known.get(name, 0) >= end for name, end in ends.items()):
                return
            await asyncio.sleep(QUIET_S)
