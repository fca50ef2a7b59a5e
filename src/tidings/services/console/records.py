"""Handlers that search, follow, download, show and produce a topic's records."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from datetime import UTC, timedelta, timezone, tzinfo
from functools import partial
from zoneinfo import ZoneInfo

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.loading.letter_filter import LetterFilter
from tidings.client.loading.letters import Letter, letters_of
from tidings.client.record_filter import SCOPES, RecordFilter
from tidings.client.topic_search import TopicSearch, matches_in, records_at
from tidings.client.topic_source import ClusterSource, formats_of
from tidings.clock import SystemClock
from tidings.data.schemas.lookup import origins_of
from tidings.inputs.conditions.parser import read_condition
from tidings.inputs.record_formats import RecordFormats
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console import resending
from tidings.services.console.content import WHOLE_CHARACTERS
from tidings.services.console.guarding import choices_of
from tidings.services.console.live import new_records
from tidings.services.console.producer import ConsoleRecord, append
from tidings.services.console.record_views import Line, for_decoded_file, for_file, for_page
from tidings.services.console.responses import (
    FAILURES,
    JsonResponse,
    body_of,
    choice_of,
    failure,
    is_on,
    number_of,
)
from tidings.services.console.schema_decoding import Schemas
from tidings.services.console.topics import check_id

COUNT = 50
COUNT_MAX = 500
"""The maximum number of records in a response."""

LOOK_S = 5.0
"""The time after which a search request stops and returns its resume position."""

LIVE_WARNINGS_MAX = 3
"""The maximum number of records per live view update that are reported as not fitting."""

_NEWEST, _OLDEST = "newest", "oldest"

type Render[T] = Callable[[Schemas, str, RecordFormats, Letter], T]


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""
    schemas = Schemas()

    async def search(request: Request) -> Response:
        """Stream the matching records as JSON Lines."""
        return _streamed(pool, partial(_search, schemas, request))

    async def live(request: Request) -> Response:
        """Return the matching records after the parameter `position`."""
        topic, position = request.path_params["topic"], request.query_params.get("position", "")
        problems: deque[str] = deque(maxlen=LIVE_WARNINGS_MAX)
        async with pool.cluster() as cluster:
            view = await _filter(cluster, schemas, request, for_page, problems.append)
            found = await new_records(
                cluster, topic, number_of(request, "partition"), position, view
            )
            await check_id(cluster, request)
        return JsonResponse(found | {"problems": [*problems]})

    async def count_for_resending(request: Request) -> Response:
        """Stream the offsets of the matching records, in the steps in which they are resent."""
        return _streamed(pool, partial(_count_for_resending, schemas, request))

    async def schemas_of(request: Request) -> Response:
        """Return the latest key and value schemas of a topic."""
        topic = request.path_params["topic"]
        async with pool.cluster() as cluster:
            visible_schemas = await schemas.visible(cluster)
            origins = origins_of(topic, await formats_of(cluster, topic))
        in_thread = partial(asyncio.get_running_loop().run_in_executor, None)
        return JsonResponse(
            {part: await in_thread(visible_schemas.latest, origins[part]) for part in origins}
        )

    async def produce(request: Request) -> Response:
        """Append a record."""
        record = await body_of(request, ConsoleRecord)
        topic = request.path_params["topic"]
        choices = choices_of(request)
        async with pool.cluster() as cluster:
            await check_id(cluster, request)
            await append(cluster, await schemas.visible(cluster), topic, record, choices)
        return JsonResponse({}, 201)

    path = "/api/topics/{topic}/records"
    return [
        Route("/api/topics/{topic}/schemas", schemas_of),
        Route(path, search),
        Route("/api/topics/{topic}/live", live),
        Route(path + ".jsonl", partial(_download, pool, schemas)),
        Route(path, produce, methods=["POST"]),
        Route("/api/topics/{topic}/resend", count_for_resending),
        Route(path + "/{partition:int}/{offset:int}", partial(_record, pool, schemas)),
    ]


async def _download(pool: ConnectionPool, schemas: Schemas, request: Request) -> Response:
    """Send all matching records as a JSON Lines download, with the jobs of dead letters.

    A job that may be the wrong record is included only with `doubtful`.
    """
    line_of = for_decoded_file if is_on(request, "decode") else for_file
    has_doubtful = is_on(request, "doubtful")
    _selection(schemas, request)  # Validate before the download starts.
    async with pool.cluster() as cluster:
        await check_id(cluster, request)
        await _spans(cluster, await _leaders(cluster, request), request)
        count = len(await cluster.leaders(request.path_params["topic"]))

    def render(visible: Schemas, topic: str, formats: RecordFormats, letter: Letter) -> bytes:
        record = letter.record if has_doubtful else letter.stored or letter.record
        return line_of(count, visible, topic, formats, record)

    name = f"{request.path_params['topic']}.jsonl"
    return StreamingResponse(
        _file(pool, schemas, request, render),
        media_type="application/x-ndjson",
        headers={"Content-Disposition": f'attachment; filename="{name}"'},
    )


async def _record(pool: ConnectionPool, schemas: Schemas, request: Request) -> Response:
    """Send a record, or the bytes of its key or value. A dead letter has its job's."""
    topic, partition, offset = (request.path_params[n] for n in ("topic", "partition", "offset"))
    async with pool.cluster() as cluster:
        records = await records_at(cluster, topic, {partition: [offset]})
        await check_id(cluster, request)
        if not records:
            raise HTTPException(
                404, f"There is no record {offset} in partition {partition} of {topic}."
            )
        (letter,) = await letters_of(cluster, records)
        visible_schemas = await schemas.visible(cluster)
        formats = await formats_of(cluster, topic)
    if part := choice_of(request, "download", ("", "key", "value")):
        if letter.missing:
            raise HTTPException(404, f"The letter has no job: {letter.missing}.")
        data = letter.record.fields.key if part == "key" else letter.record.fields.value
        name = f"{topic}-{partition}-{offset}-{part}"
        return Response(
            data or b"",
            media_type="application/octet-stream",
            headers={"Content-Disposition": f'attachment; filename="{name}"'},
        )
    loop = asyncio.get_running_loop()
    render = partial(for_page, visible_schemas, topic, formats, letter, WHOLE_CHARACTERS)
    return JsonResponse(await loop.run_in_executor(None, render))


# Searching --------------------------------------------------------------------------------------


def _streamed(pool: ConnectionPool, lines_of: Callable[[Cluster], AsyncIterator[Line]]) -> Response:
    """Return a response in JSON Lines, whose last line is an error if something fails."""

    async def encoded() -> AsyncIterator[bytes]:
        encode = msgspec.json.Encoder().encode
        try:
            async with pool.cluster() as cluster:
                async for line in lines_of(cluster):
                    yield encode(line) + b"\n"
        except FAILURES as error:
            # The HTTP status has already been sent, so report the error in the body.
            yield _failed(error)

    return StreamingResponse(encoded(), media_type="application/x-ndjson")


def _failed(error: Exception) -> bytes:
    status, text = failure(error)
    return msgspec.json.encode({"error": text, "status": status}) + b"\n"


async def _search(schemas: Schemas, request: Request, cluster: Cluster) -> AsyncIterator[Line]:
    topic = request.path_params["topic"]
    order = choice_of(request, "order", (_NEWEST, _OLDEST))
    await check_id(cluster, request)
    record_filter = await _filter(cluster, schemas, request, for_page)
    leaders = await _leaders(cluster, request)
    spans = await _spans(cluster, leaders, request)
    search = TopicSearch(
        cluster, topic, leaders, spans, record_filter, newest_first=order != _OLDEST
    )
    left = min(number_of(request, "count", COUNT) or COUNT, COUNT_MAX)
    if left < 0:
        raise HTTPException(400, "count must not be negative.")
    loop = asyncio.get_running_loop()
    until_s = loop.time() + LOOK_S
    while left > 0 and not search.is_over and loop.time() < until_s:
        matches = await search.step(left)
        left -= len(matches)
        if matches:
            await check_id(cluster, request)
        for match in matches:
            yield match.kept
        yield _progress(search)
    warnings = record_filter.selection.warnings()
    yield _progress(search) | ({"warnings": warnings} if warnings else {})


def _progress(search: TopicSearch[Line]) -> Line:
    """Return a search's progress and resume position."""
    return {
        "looked_at": search.looked_at,
        "reached_ms": search.reached_ms,
        "rest": _write_spans(search.rest()),
    }


async def _file(
    pool: ConnectionPool, schemas: Schemas, request: Request, render: Render[bytes]
) -> AsyncIterator[bytes]:
    """Yield all matching records up to the current end."""
    try:
        async with pool.cluster() as cluster:
            spans = await _spans(cluster, await _leaders(cluster, request), request)
            async for lines in _matches(cluster, schemas, request, spans, render):
                yield b"".join(lines)
    except FAILURES as error:
        # The file ends early with a message.
        yield _failed(error)


async def _count_for_resending(
    schemas: Schemas, request: Request, cluster: Cluster
) -> AsyncIterator[Line]:
    await check_id(cluster, request)
    spans = await _stable_spans(cluster, request)
    letters = _matches(cluster, schemas, request, spans, _for_resending)
    async for line in resending.preview(cluster, request, letters):
        yield line


def _for_resending(
    _schemas: Schemas, _topic: str, _formats: RecordFormats, letter: Letter
) -> Letter | None:
    """Leave out the records of aborted and open transactions, whatever the search asks for."""
    return None if letter.record.transaction else letter


async def _stable_spans(cluster: Cluster, request: Request) -> dict[int, range]:
    """Return the requested ranges up to the first open transaction, whose outcome is unknown."""
    leaders = await _leaders(cluster, request)
    topic = request.path_params["topic"]
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST, committed=True)
    spans = await _spans(cluster, leaders, request)
    return {
        number: range(span.start, min(span.stop, ends[number])) for number, span in spans.items()
    }


async def _matches[T](
    cluster: Cluster,
    schemas: Schemas,
    request: Request,
    spans: Mapping[int, range],
    render: Render[T | None],
) -> AsyncIterator[list[T]]:
    """Yield the matching records in these ranges, in the order of each partition."""
    topic = request.path_params["topic"]
    leaders = await _leaders(cluster, request)
    record_filter = await _filter(cluster, schemas, request, render)
    async for matches in matches_in(cluster, topic, leaders, spans, record_filter):
        if matches:
            await check_id(cluster, request)
        yield [match.kept for match in matches]
    await check_id(cluster, request)


async def _filter[T](
    cluster: Cluster,
    schemas: Schemas,
    request: Request,
    render: Render[T | None],
    report: Callable[[str], None] | None = None,
) -> LetterFilter[T]:
    """Return the filter that selects and renders the records of a request."""
    topic = request.path_params["topic"]
    configs = await ClusterSource(cluster).column_configs(topic)
    visible = await schemas.visible(cluster)
    selection = _selection(visible, request, report)
    selection.use_configs(configs)
    return LetterFilter(cluster, selection, partial(render, visible, topic, selection.formats))


def _selection(
    schemas: Schemas, request: Request, report: Callable[[str], None] | None = None
) -> RecordFilter:
    """Build the record filter for a request. It works like the filter of `tidings consume`."""
    topic, text = request.path_params["topic"], request.query_params.get("filter", "")
    now_ms = SystemClock().now_ms()
    return RecordFilter(
        schemas.registered,
        topic,
        search=request.query_params.get("find", ""),
        scope=choice_of(request, "where", SCOPES),
        conditions=[read_condition(text, now_ms, _time_zone(request))] if text.strip() else [],
        only_committed=is_on(request, "committed"),
        report=report,
    )


def _time_zone(request: Request) -> tzinfo:
    """Return the browser's time zone, in which the page shows times."""
    name = request.query_params.get("time_zone") or "UTC"
    try:
        return UTC if name == "UTC" else ZoneInfo(name)
    except KeyError, ValueError, OSError:
        # Minimal systems have no time zone database. The current offset is the next best thing.
        minutes = number_of(request, "utc_offset")
        if minutes is None or abs(minutes) >= 24 * 60:
            raise HTTPException(400, f"Unknown time zone {name!r}.") from None
        return timezone(timedelta(minutes=minutes))


async def _leaders(cluster: Cluster, request: Request) -> Mapping[int, int]:
    """Return the leader of the requested partition, or of all partitions if none is specified."""
    partition = number_of(request, "partition")
    return await cluster.leaders(request.path_params["topic"], partition=partition)


async def _spans(
    cluster: Cluster, leaders: Mapping[int, int], request: Request
) -> dict[int, range]:
    """Return the offset ranges to search, bounded by the requested offset or time, if any."""
    if rest := request.query_params.get("rest"):
        return _read_spans(rest, leaders)
    topic = request.path_params["topic"]
    starts = await admin.offsets(cluster, topic, leaders, admin.EARLIEST)
    ends = await admin.offsets(cluster, topic, leaders, admin.LATEST)
    offset, time_ms = number_of(request, "offset"), number_of(request, "time")
    at: Mapping[int, int] = {}
    if offset is not None:
        at = dict.fromkeys(leaders, offset)
    elif time_ms is not None:
        offsets = await admin.offsets(cluster, topic, leaders, max(time_ms, 0))
        at = {number: ends[number] if first < 0 else first for number, first in offsets.items()}
    if request.query_params.get("order") == _OLDEST:
        return {n: range(max(starts[n], at.get(n, 0)), ends[n]) for n in leaders}
    return {n: range(starts[n], min(ends[n], at.get(n, ends[n]))) for n in leaders}


def _write_spans(spans: Mapping[int, range]) -> str:
    return ",".join(f"{number}:{span.start}-{span.stop}" for number, span in spans.items())


def _read_spans(text: str, leaders: Mapping[int, int]) -> dict[int, range]:
    spans: dict[int, range] = {}
    try:
        for part in text.split(","):
            number, _, span = part.partition(":")
            start, _, stop = span.partition("-")
            spans[int(number)] = range(int(start), int(stop))
    except ValueError:
        spans = {}
    if not spans or not spans.keys() <= leaders.keys():
        raise HTTPException(400, f"{text!r} is not a valid search position.")
    return spans
