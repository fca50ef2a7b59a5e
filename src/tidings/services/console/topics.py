"""Lists, describes and creates topics, and routes their changes."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple
from uuid import UUID

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import admin, topics
from tidings.client.changes.alterations import in_words
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.record_counts import RecordCounts
from tidings.client.search import Search
from tidings.client.topics import PartitionKey, TopicSummary
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import plain_configs
from tidings.inputs.topic_configs import TOPIC_CONFIGS
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console import topic_changes
from tidings.services.console.cache import TimedCache
from tidings.services.console.changes import Change, Planner, carry_out
from tidings.services.console.configs import explained
from tidings.services.console.responses import JsonResponse, TypedNumber, body_of, number_of
from tidings.services.visitors import PerVisitor

COUNT_MAX = 100
"""The maximum number of topics in a response."""

RATE_MS = 60_000
"""The window over which rates are measured."""

BROKER_DEFAULT = -1


class NewTopic(msgspec.Struct, forbid_unknown_fields=True):
    """A topic to create."""

    name: str
    partitions: TypedNumber | None = None
    replicas: int = BROKER_DEFAULT
    configs: dict[str, str] = {}
    """The topic configs. Values may have units, such as `7d`."""
    is_try: bool = False
    """Only validate the request."""


class TopicFigures(msgspec.Struct):
    """A row in the topic list."""

    name: str
    partitions: int
    records: int
    per_s: float
    size_bytes: int | None
    """The size in bytes, or None if the visitor is not authorized to see it."""
    is_internal: bool


class KnownTopics:
    """The topics that a visitor may see."""

    def __init__(self) -> None:
        self.summaries = TimedCache[Mapping[str, TopicSummary]]()
        self.figures = TimedCache[list[TopicFigures]]()
        self.counts = RecordCounts()


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""
    caches = PerVisitor(KnownTopics)

    async def listed(request: Request) -> Response:
        async with pool.cluster() as cluster:
            return JsonResponse(await _listed(cluster, caches.own(), request))

    async def create(request: Request) -> Response:
        """Create a topic. With `is_try`, only validate the request and return the error, if any."""
        body = await body_of(request, NewTopic)
        try:
            async with pool.cluster() as cluster:
                await admin.create_topic(
                    cluster,
                    body.name,
                    topic_changes.partition_count(body.partitions) or BROKER_DEFAULT,
                    body.replicas,
                    plain_configs(body.configs),
                    is_try=body.is_try,
                )
        except (BrokerRefused, InvalidRequest) as refusal:
            if body.is_try:
                return JsonResponse({"refusal": str(refusal)})
            raise
        if body.is_try:
            return JsonResponse({"refusal": None, "words": in_words(plain_configs(body.configs))})
        caches.clear()
        return JsonResponse({}, 201)

    async def described(request: Request) -> Response:
        async with pool.cluster() as cluster:
            topic = request.path_params["topic"]
            return JsonResponse(await _described(cluster, caches.own().counts, topic))

    def changing[ChangeT: Change](
        planner: Planner[ChangeT], kind: type[ChangeT], method: str, path: str = ""
    ) -> Route:
        async def handle(request: Request) -> Response:
            change = await body_of(request, kind)
            async with pool.cluster() as cluster:
                await check_id(cluster, request)
                plan = await planner(cluster, request.path_params["topic"], change)
                response = await carry_out(change, plan)
            if not change.is_try:
                caches.clear()
            return response

        return Route(f"/api/topics/{{topic}}{path}", handle, methods=[method])

    async def configs(_request: Request) -> Response:
        """Return the configs that a topic can have, as Apache Kafka defines them."""
        return JsonResponse([explained(config) for config in TOPIC_CONFIGS.values()])

    return [
        Route("/api/topic-configs", configs),
        Route("/api/topics", listed),
        Route("/api/topics", create, methods=["POST"]),
        Route("/api/topics/{topic}", described),
        changing(topic_changes.alteration, topic_changes.Alteration, "PATCH"),
        changing(topic_changes.deletion, Change, "DELETE"),
        changing(topic_changes.purge, topic_changes.Purge, "DELETE", "/records"),
    ]


def _id_in(request: Request) -> UUID | None:
    """Return the topic id that the page sent, or None if the request has only the topic name."""
    text = request.query_params.get("id")
    try:
        return UUID(text) if text else None
    except ValueError:
        raise HTTPException(400, f"{text!r} is not a topic id.") from None


async def check_id(cluster: Cluster, request: Request) -> None:
    """Reject a request if the topic was recreated after the page loaded it.

    Most Kafka requests identify topics only by name. So a change checks before it acts, and a read
    checks before it returns what it has read.
    """
    topic, expected_id = request.path_params["topic"], _id_in(request)
    if expected_id is None:
        return
    current = (await topics.summaries(cluster, [topic])).get(topic)
    if current is not None and current.topic_id != expected_id:
        raise HTTPException(409, f"{topic} was deleted and created again. Reload the page.")


async def _listed(cluster: Cluster, cache: KnownTopics, request: Request) -> object:
    """Return one page of the topics that match a search, with their statistics."""
    query = request.query_params
    words, sort = Search(query.get("find", "")), query.get("sort", "name")
    all_topics = await cache.summaries.get(lambda: topics.summaries(cluster))
    matching = [
        topic
        for topic in all_topics.values()
        if words.matches(topic.name) and (words.terms or not topic.is_internal)
    ]
    # Tools prefix their own topics with an underscore, so list those last.
    matching.sort(key=lambda topic: (topic.name.startswith("_"), topic.name))
    begin = number_of(request, "from") or 0
    page = range(begin, begin + COUNT_MAX)
    if sort == "name":
        rows = await _figures(cluster, cache.counts, matching[page.start : page.stop])
    elif sort == "partitions":
        matching.sort(key=lambda topic: -len(topic.leaders))
        rows = await _figures(cluster, cache.counts, matching[page.start : page.stop])
    elif sort in ("records", "per_s", "size_bytes"):
        figures = await cache.figures.get(
            lambda: _figures(cluster, cache.counts, list(all_topics.values()))
        )
        names = {topic.name for topic in matching}
        chosen = [row for row in figures if row.name in names]
        chosen.sort(key=lambda topic: -(getattr(topic, sort) or 0))
        rows = chosen[page.start : page.stop]
    else:
        raise HTTPException(400, f"Topics cannot be sorted by {sort!r}.")
    return {"topics": rows, "count": len(matching)}


class _Measured(NamedTuple):
    """Per-partition offsets, sizes and record counts for a set of topics."""

    starts: Mapping[PartitionKey, int]
    ends: Mapping[PartitionKey, int]
    sizes: Mapping[PartitionKey, int] | None
    """The partition sizes, or None if the visitor is not authorized to see them."""
    records: Mapping[PartitionKey, int]


async def _measured(
    cluster: Cluster, counts: RecordCounts, summaries: Sequence[TopicSummary]
) -> _Measured:
    starts = await topics.offsets_of(cluster, summaries, admin.EARLIEST)
    ends = await topics.offsets_of(cluster, summaries, admin.LATEST)
    sizes = await topics.sizes(cluster, summaries)
    records = await counts.count(cluster, summaries, starts, ends, sizes or {})
    return _Measured(starts, ends, sizes, records)


async def _figures(
    cluster: Cluster,
    counts: RecordCounts,
    summaries: Sequence[TopicSummary],
    measured: _Measured | None = None,
) -> list[TopicFigures]:
    if not summaries:
        return []
    _, ends, sizes, records = measured or await _measured(cluster, counts, summaries)
    recent = await topics.offsets_of(cluster, summaries, SystemClock().now_ms() - RATE_MS)
    figures = []
    for topic in summaries:
        partitions = [
            (topic.name, number) for number in topic.leaders if (topic.name, number) in ends
        ]
        new = sum(
            ends[partition] - recent[partition]
            for partition in partitions
            if recent.get(partition, -1) >= 0
        )
        figures.append(
            TopicFigures(
                topic.name,
                len(topic.leaders),
                sum(records.get(partition, 0) for partition in partitions),
                new * 1000 / RATE_MS,
                None if sizes is None else sum(sizes.get(partition, 0) for partition in partitions),
                topic.is_internal,
            )
        )
    return figures


async def _described(cluster: Cluster, counts: RecordCounts, name: str) -> object:
    """Return all details of a topic except its records."""
    topic = await topics.summary_with_leaders(cluster, name)
    measured = await _measured(cluster, counts, [topic])
    (figures,) = await _figures(cluster, counts, [topic], measured)
    sizes = measured.sizes or {}
    partitions = [
        {
            "partition": number,
            "leader": leader,
            "replicas": topic.replicas[number],
            "start": measured.starts.get((name, number)),
            "end": measured.ends.get((name, number)),
            "records": measured.records.get((name, number)),
            "size_bytes": sizes.get((name, number)),
        }
        for number, leader in sorted(topic.leaders.items())
    ]
    configs = await topics.all_configs(cluster, name)
    return {
        **msgspec.structs.asdict(figures),
        "id": topic.topic_id,
        "partitions": partitions,
        "configs": None if configs is None else [config._asdict() for config in configs],
    }
