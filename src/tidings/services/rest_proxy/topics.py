"""Describes brokers, topics and partitions."""

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import admin
from tidings.client.topics import TopicSummary, all_configs, summaries
from tidings.services.connection_pool import ConnectionPool
from tidings.services.rest_proxy.messages import (
    PARTITION_NOT_FOUND,
    TOPIC_NOT_FOUND,
    Failure,
    json_response,
)
from tidings.types import Json


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""

    async def root(_request: Request) -> Response:
        return json_response({})

    async def ready(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            await cluster.metadata([])
        return json_response({})

    async def brokers(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            metadata = await cluster.metadata([])
        return json_response({"brokers": sorted(node.node_id for node in metadata.brokers)})

    async def topics(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            by_name = await summaries(cluster)
        return json_response([name for name, topic in by_name.items() if not topic.is_internal])

    async def topic(request: Request) -> Response:
        name = request.path_params["topic"]
        async with pool.cluster() as cluster:
            summary = _existing(await summaries(cluster, [name]), name)
            configs = await all_configs(cluster, name) or []
        values = {config.name: config.value for config in configs}
        return json_response({"name": name, "configs": values, "partitions": _partitions(summary)})

    async def partitions(request: Request) -> Response:
        name = request.path_params["topic"]
        async with pool.cluster() as cluster:
            rows = _partitions(_existing(await summaries(cluster, [name]), name))
        if "partition" not in request.path_params:
            return json_response(rows)
        for row in rows:
            if row["partition"] == request.path_params["partition"]:
                return json_response(row)
        raise Failure(PARTITION_NOT_FOUND, "Partition not found.")

    async def offsets(request: Request) -> Response:
        name, number = request.path_params["topic"], request.path_params["partition"]
        async with pool.cluster() as cluster:
            leaders = _existing(await summaries(cluster, [name]), name).leaders
            if number not in leaders:
                raise Failure(PARTITION_NOT_FOUND, "Partition not found.")
            its_leader = {number: leaders[number]}
            start = await admin.offsets(cluster, name, its_leader, admin.EARLIEST)
            end = await admin.offsets(cluster, name, its_leader, admin.LATEST)
        return json_response({"beginning_offset": start[number], "end_offset": end[number]})

    return [
        Route("/", root),
        Route("/status/ready", ready),
        Route("/brokers", brokers),
        Route("/topics", topics),
        Route("/topics/{topic}", topic),
        Route("/topics/{topic}/partitions", partitions),
        Route("/topics/{topic}/partitions/{partition:int}", partitions),
        Route("/topics/{topic}/partitions/{partition:int}/offsets", offsets),
    ]


def _existing(by_name: dict[str, TopicSummary], name: str) -> TopicSummary:
    if name not in by_name:
        raise Failure(TOPIC_NOT_FOUND, "Topic not found.")
    return by_name[name]


def _partitions(topic: TopicSummary) -> list[dict[str, Json]]:
    return [
        {
            "partition": number,
            "leader": leader,
            "replicas": [
                {"broker": broker, "leader": broker == leader, "in_sync": True}
                for broker in topic.replicas[number]
            ],
        }
        for number, leader in sorted(topic.leaders.items())
    ]
