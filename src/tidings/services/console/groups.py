"""Consumer groups: members and lag, and the routes of their changes."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import admin, group_details
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.group_details import ListedGroup
from tidings.client.search import Search
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console import group_changes
from tidings.services.console.cache import TimedCache
from tidings.services.console.changes import Change, Planner, carry_out
from tidings.services.console.group_lag import (
    all_offsets,
    jobs_of,
    lag_totals,
    only_markers_left,
)
from tidings.services.console.lag_history import LagHistory, Pace
from tidings.services.console.responses import JsonResponse, body_of, number_of
from tidings.services.visitors import PerVisitor

COUNT_MAX = 50
"""The maximum number of groups in a response, because each group needs separate Kafka requests."""

READERS_MAX = 500
"""The maximum number of groups examined when listing a topic's consumers or sorting by lag."""

GroupRow = dict[str, object]
"""A row in the group list."""


def routes(pool: ConnectionPool, history: LagHistory) -> list[Route]:
    """Return the routes of this module.

    The group id is passed in the query parameter `id`, since it may contain any character.
    """
    figures = PerVisitor(TimedCache[list[GroupRow]])

    async def listed(request: Request) -> Response:
        """Return one page of the groups that match a search."""
        words, sort = Search(request.query_params.get("find", "")), request.query_params.get("sort")
        begin = number_of(request, "from") or 0
        page = slice(begin, begin + COUNT_MAX)
        async with pool.cluster() as cluster:
            all_groups = await group_details.listed_groups(cluster)
            matching = [listed for listed in all_groups if words.matches(listed.group)]
            if sort == "lag":
                first_rows = partial(_rows, cluster, all_groups[:READERS_MAX])
                lags = {row["group"]: _lag_of(row) for row in await figures.own().get(first_rows)}
                # Groups whose lag was not read come last.
                matching.sort(key=lambda listed_group: -lags.get(listed_group.group, -2))
            rows = await _rows(cluster, matching[page])
        with_pace = [{**row, "pace": _pace_json(history.pace(str(row["group"])))} for row in rows]
        return JsonResponse({"groups": with_pace, "count": len(matching)})

    async def readers(request: Request) -> Response:
        """Return the groups with committed offsets in a topic."""
        topic = request.path_params["topic"]
        async with pool.cluster() as cluster:
            groups = await group_details.listed_groups(cluster)
            rows = [await _reader(cluster, group, topic) for group in groups[:READERS_MAX]]
        return JsonResponse(
            {"groups": [row for row in rows if row], "is_cut": len(groups) > READERS_MAX}
        )

    async def described(request: Request) -> Response:
        group = _id_of(request)
        async with pool.cluster() as cluster:
            details = await group_details.group_details(cluster, group)
            offsets = await all_offsets(cluster, details)
            marked = await only_markers_left(cluster, offsets)
            jobs = await jobs_of(cluster, details)
        recording = history.look(group, offsets)
        return JsonResponse(
            {
                "group": group,
                "state": details.state,
                "is_share": details.is_share,
                "jobs": jobs,
                "members": [member._asdict() for member in details.members],
                "offsets": [
                    {**offset._asdict(), **lag_totals([offset], marked)} for offset in offsets
                ],
                **lag_totals(offsets, marked),
                "history": list(recording.samples),
                "pace": _pace_json(recording.pace()),
            }
        )

    def changing[ChangeT: Change](
        planner: Planner[ChangeT], kind: type[ChangeT], method: str
    ) -> Route:
        async def handle(request: Request) -> Response:
            group, change = _id_of(request), await body_of(request, kind)
            async with pool.cluster() as cluster:
                response = await carry_out(change, await planner(cluster, group, change))
            if change.confirmed is not None:
                history.moved(group)
                figures.clear()
            return response

        return Route("/api/group", handle, methods=[method])

    return [
        Route("/api/groups", listed),
        Route("/api/topics/{topic}/groups", readers),
        Route("/api/group", described),
        changing(group_changes.reset, group_changes.Reset, "POST"),
        changing(group_changes.deletion, group_changes.Deletion, "DELETE"),
    ]


def _pace_json(pace: Pace | None) -> object:
    return None if pace is None else pace._asdict()


def _id_of(request: Request) -> str:
    """Return the group id. It can be empty, and the page omits empty parameters."""
    return request.query_params.get("id", "")


async def _rows(cluster: Cluster, groups: Sequence[ListedGroup]) -> list[GroupRow]:
    """Return rows for the group list. A group deleted in the meantime gets no details."""
    rows: list[GroupRow] = []
    for listed in groups:
        rows.append(row := listed._asdict())
        with suppress(BrokerRefused):
            details = await group_details.group_details(cluster, listed.group)
            offsets = await all_offsets(cluster, details)
            row["state"], row["members"] = details.state, len(details.members)
            row["topics"] = list(dict.fromkeys(offset.topic for offset in offsets))
            row.update(lag_totals(offsets, await only_markers_left(cluster, offsets)))
    return rows


def _lag_of(row: GroupRow) -> int:
    lag = row.get("lag", -1)
    assert isinstance(lag, int)
    return lag


async def _reader(cluster: Cluster, group: ListedGroup, topic: str) -> dict[str, object] | None:
    """Return a group's lag in a topic, or None if the group does not consume the topic."""
    try:
        offsets = await group_details.group_offsets(
            cluster, group.group, only=topic, whole_topics=True, is_share=group.type == admin.SHARE
        )
    except BrokerRefused:
        return None
    if not offsets:
        return None
    return {**group._asdict(), **lag_totals(offsets, await only_markers_left(cluster, offsets))}
