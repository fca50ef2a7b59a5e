"""Handlers for broker configs and for broker and store metrics."""

import asyncio
from functools import partial
from typing import NamedTuple

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import topics
from tidings.client.authorized_operations import may_describe_cluster
from tidings.client.brokers import cluster_state
from tidings.client.changes.alterations import Alteration, plan_alteration
from tidings.client.cluster import Cluster
from tidings.client.configs import ALL_BROKERS, ConfigResourceType, describe_configs
from tidings.client.errors import BrokerRefused
from tidings.client.metrics_client import MetricsPage, read_page
from tidings.client.overview import Overview, overview
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.addresses import write_address
from tidings.inputs.urls import without_password
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.cache import TimedCache
from tidings.services.console.changes import Change, carry_out
from tidings.services.console.configs import explained
from tidings.services.console.responses import JsonResponse, body_of
from tidings.services.visitors import PerVisitor

_SAMPLE_GAP_S = 1.0
"""The minimum time between two metric readings that are compared."""


class ConfigChange(Change):
    """Cluster-wide configs. Null resets a config to its default."""

    configs: dict[str, str | None]


class _Reading(NamedTuple):
    page: MetricsPage
    at_s: float


class _Size(NamedTuple):
    """The total size of all records."""

    all_bytes: int | None
    """The size in bytes, or None if the visitor is not authorized to see it."""


class Activity:
    """The activity of a Tidings broker, from its metrics."""

    def __init__(self, url: str | None) -> None:
        self.url = url
        self._before: _Reading | None = None
        self._latest: object = None

    async def latest(self) -> object:
        """Return the activity since the previous call, or None on the first call.

        Raises:
            Unavailable: The metrics cannot be read.
        """
        if self.url is None:
            return None
        loop = asyncio.get_running_loop()
        now_s = loop.time()
        before = self._before
        if before is not None and now_s - before.at_s < _SAMPLE_GAP_S:
            return self._latest
        page = await loop.run_in_executor(None, read_page, self.url)
        self._before = _Reading(page, now_s)
        if before is not None:
            self._latest = _activity_json(overview(before.page, page, now_s - before.at_s))
        return self._latest


def routes(pool: ConnectionPool, metrics_url: str | None) -> list[Route]:
    """Return the routes of this module. `metrics_url` is one broker's metrics endpoint."""
    activity = Activity(metrics_url)
    size = PerVisitor(TimedCache[_Size])

    async def listed(_request: Request) -> Response:
        async with pool.cluster() as cluster:
            result = await _brokers(cluster)
            result["size_bytes"] = (await size.own().get(lambda: _size(cluster))).all_bytes
            sees_all = await may_describe_cluster(cluster)
        # The metrics reveal the names and lags of all topics and groups.
        metrics = await _from_metrics(activity) if sees_all else {}
        return JsonResponse({**result, **metrics})

    async def configs(_request: Request) -> Response:
        """Return the configs of one broker, with their descriptions."""
        async with pool.cluster() as cluster:
            node_id = (await cluster.metadata([])).controller_id
            connection = await cluster.broker(node_id)
            configs_now = await describe_configs(
                cluster, ConfigResourceType.BROKER, str(node_id), at=connection
            )
        return JsonResponse(
            {
                "broker": node_id,
                "configs": [config._asdict() for config in configs_now],
                "known": [explained(config) for config in BROKER_CONFIGS.values()],
            }
        )

    async def change(request: Request) -> Response:
        body = await body_of(request, ConfigChange)
        # The page cannot choose a broker, so a broker's own value would make the change useless.
        alteration = Alteration(
            ConfigResourceType.BROKER,
            ALL_BROKERS,
            body.configs,
            doubts_units=True,
            replaces_overrides=True,
        )
        async with pool.cluster() as cluster:
            return await carry_out(body, await plan_alteration(cluster, alteration))

    return [
        Route("/api/brokers", listed),
        Route("/api/brokers/configs", configs),
        Route("/api/brokers/configs", change, methods=["PATCH"]),
    ]


def _activity_json(seen: Overview) -> object:
    """Return the activity as JSON."""
    parts = {
        "requests": [calls._asdict() for calls in seen.requests],
        "store_calls": [calls._asdict() for calls in seen.store_calls],
        "lags": [lag._asdict() for lag in seen.lags],
    }
    return {**seen._asdict(), **parts}


async def _brokers(cluster: Cluster) -> dict[str, object]:
    metadata = await cluster.metadata([])
    return {
        "cluster_id": getattr(metadata, "cluster_id", None),
        "controller": metadata.controller_id,
        "brokers": [
            {
                "node_id": broker.node_id,
                "address": write_address(broker.host, broker.port),
                "rack": broker.rack,
            }
            for broker in sorted(metadata.brokers, key=lambda broker: int(broker.node_id))
        ],
    }


async def _size(cluster: Cluster) -> _Size:
    try:
        sizes = await topics.sizes(cluster)
    except BrokerRefused, TidingsError:
        sizes = None
    return _Size(None if sizes is None else sum(sizes.values()))


async def _from_metrics(activity: Activity) -> dict[str, object]:
    """Return the data that `tidings top` and `tidings cluster` show, or why it is unavailable."""
    if activity.url is None:
        return {"metrics": None}
    result: dict[str, object] = {"metrics": without_password(activity.url)}
    try:
        result["activity"] = await activity.latest()
        look = partial(cluster_state, activity.url)
        state = await asyncio.get_running_loop().run_in_executor(None, look)
        result["states"] = [broker._asdict() for broker in state.brokers]
    except InvalidRequest:
        # A single broker has no cluster.
        result["states"] = []
    except TidingsError as error:
        result["trouble"] = str(error)
    return result
