"""Requests to consumer instances."""

from typing import Literal
from urllib.parse import quote

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.errors import BrokerRefused
from tidings.client.group_reader import Read
from tidings.errors import TidingsError
from tidings.services.access import Access
from tidings.services.rest_proxy.consumers import (
    INSTANCE,
    Consumers,
    Settings,
    check_format,
)
from tidings.services.rest_proxy.formats import (
    FORMATS,
    SCHEMA_TYPES,
    Format,
    from_bytes,
    media_type_of,
)
from tidings.services.rest_proxy.messages import (
    ALREADY_SUBSCRIBED,
    INVALID_CONFIG,
    Failure,
    answer,
    body_of,
    failure_of,
    nothing,
)
from tidings.services.rest_proxy.schemas import ProxySchemas
from tidings.types import Json

WAIT_MS = 1000
"""How long a request for records waits by default."""

WAIT_MS_MAX = 60_000
BYTES_MAX = 8 * 1024 * 1024
"""The most bytes of records in a response, unless the first one has more."""


class NewInstance(msgspec.Struct):
    """A request for an instance. Clients send most values as text."""

    name: str = ""
    format: str = "binary"
    reset: Literal["earliest", "latest"] = msgspec.field(name="auto.offset.reset", default="latest")
    commits: bool | Literal["true", "false"] = msgspec.field(
        name="auto.commit.enable", default=True
    )
    wait_ms: int | str = msgspec.field(name="consumer.request.timeout.ms", default=WAIT_MS)


class Subscription(msgspec.Struct, forbid_unknown_fields=True):
    """The topics to read."""

    topics: list[str]


def routes(access: Access, consumers: Consumers, schemas: ProxySchemas) -> list[Route]:
    """Return the routes of this module."""

    async def create(request: Request) -> Response:
        told = await body_of(request, NewInstance)
        group = request.path_params["group"]
        name = await consumers.create(group, told.name, _settings(told))
        place = f"consumers/{quote(group, safe='')}/instances/{quote(name, safe='')}"
        uri = f"{str(request.base_url).rstrip('/')}/{place}"
        return answer({"instance_id": name, "base_uri": uri})

    async def delete(request: Request) -> Response:
        await consumers.delete(request.path_params["group"], request.path_params["instance"])
        return nothing()

    async def subscribe(request: Request) -> Response:
        instance = consumers.of(request)
        told = await body_of(request, Subscription)
        async with instance.turn:
            if instance.reader.positions and not instance.reader.topics:
                raise Failure(ALREADY_SUBSCRIBED, "The instance reads assigned partitions.")
            await instance.reader.subscribe(told.topics)
        return nothing()

    async def subscription(request: Request) -> Response:
        return answer({"topics": consumers.of(request).reader.topics})

    async def unsubscribe(request: Request) -> Response:
        instance = consumers.of(request)
        async with instance.turn:
            await instance.commit_given()
            await instance.reader.leave()
        return nothing()

    async def records(request: Request) -> Response:
        instance = consumers.of(request)
        check_format(instance, request.headers.get("accept", ""))
        wait_ms = _number(request, "timeout", round(1000 * instance.settings.wait_s))
        bytes_max = _number(request, "max_bytes", BYTES_MAX)
        read = await instance.read(min(wait_ms, WAIT_MS_MAX) / 1000, min(bytes_max, BYTES_MAX))
        instance.use()
        form = instance.settings.format
        told: list[dict[str, Json]] = []
        try:
            for each in read:
                told.append(await told_of(form, each))  # noqa: PERF401 -- an error keeps them
        except (Failure, TidingsError, BrokerRefused) as error:
            instance.give_back(read[len(told) :])
            if not told:
                topic, record = read[0]
                failure = failure_of(error)
                place = f"offset {record.offset} in partition {record.partition} of {topic}"
                raise Failure(failure.code, f"{failure.text} It is at {place}.") from error
        return answer(told, media_type_of(form))

    async def told_of(form: Format, read: Read) -> dict[str, Json]:
        key, value = read.record.fields.key, read.record.fields.value
        if form in SCHEMA_TYPES:
            async with access.cluster() as cluster:
                key = None if key is None else await schemas.decode(cluster, key)
                value = await schemas.decode(cluster, value)
        else:
            key, value = from_bytes(form, key), from_bytes(form, value)
        place = {"partition": read.record.partition, "offset": read.record.offset}
        return {"topic": read.topic, "key": key, "value": value, **place}

    return [
        Route("/consumers/{group}", create, methods=["POST"]),
        Route(INSTANCE, delete, methods=["DELETE"]),
        Route(f"{INSTANCE}/subscription", subscribe, methods=["POST"]),
        Route(f"{INSTANCE}/subscription", subscription),
        Route(f"{INSTANCE}/subscription", unsubscribe, methods=["DELETE"]),
        Route(f"{INSTANCE}/records", records),
    ]


def _settings(told: NewInstance) -> Settings:
    for name in FORMATS:
        if told.format == name:
            wait_ms = _whole(str(told.wait_ms))
            if wait_ms is None:
                break
            commits = told.commits in {True, "true"}
            return Settings(name, told.reset == "latest", commits, wait_ms / 1000)
    raise Failure(
        INVALID_CONFIG, f"The format is one of {', '.join(FORMATS)}, and a time is a whole number."
    )


def _number(request: Request, name: str, default: int) -> int:
    number = _whole(request.query_params.get(name, ""))
    return default if number is None else number


def _whole(text: str) -> int | None:
    return int(text) if text.isdecimal() and len(text) <= len(str(2**63)) else None
