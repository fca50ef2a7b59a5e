"""Creates and deletes consumer instances, and manages their subscriptions."""

from collections.abc import Mapping
from urllib.parse import quote

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.services.rest_proxy.consumers import INSTANCE, Consumers, InstanceSettings
from tidings.services.rest_proxy.formats import FORMATS
from tidings.services.rest_proxy.messages import (
    ILLEGAL_STATE,
    INVALID_CONFIG,
    Failure,
    TopicName,
    body_of,
    json_response,
    no_content,
)
from tidings.web.forwarding import public_url

WAIT_MS = 1000
"""The default timeout of a poll."""

ALREADY_SUBSCRIBED = 40901

_Config = dict[str, str | int | bool | None]
"""The request body for creating an instance. Clients send most values as strings."""

_NAMES = (
    "name",
    "id",  # an older alias of "name"
    "format",
    "auto.offset.reset",
    "auto.commit.enable",
    "fetch.min.bytes",
    "consumer.request.timeout.ms",
)


class Subscription(msgspec.Struct, forbid_unknown_fields=True):
    """A list of topics, or a regular expression that matches whole topic names."""

    topics: list[TopicName] | None = None
    topic_pattern: str | None = None


def routes(consumers: Consumers) -> list[Route]:
    """Return the routes of this module."""

    async def create(request: Request) -> Response:
        config = await body_of(request, _Config)
        group = request.path_params["group"]
        name = await consumers.create(group, _name(config), _settings(config))
        path = f"/consumers/{quote(group, safe='')}/instances/{quote(name, safe='')}"
        return json_response({"instance_id": name, "base_uri": public_url(request) + path})

    async def delete(request: Request) -> Response:
        await consumers.delete(request)
        return no_content()

    async def subscribe(request: Request) -> Response:
        instance = consumers.of(request)
        body = await body_of(request, Subscription)
        if body.topics is None and not body.topic_pattern:
            raise Failure(422, "A subscription requires topics or topic_pattern.")
        if body.topics and body.topic_pattern:
            raise Failure(ILLEGAL_STATE, "topics and topic_pattern are mutually exclusive.")
        async with instance.lock:
            if instance.reader.positions and not instance.reader.is_subscribed:
                raise Failure(
                    ALREADY_SUBSCRIBED,
                    "Cannot subscribe a consumer that has assigned partitions. Unsubscribe first.",
                )
            await instance.auto_commit()
            await instance.reader.subscribe(body.topics or [], body.topic_pattern or "")
        return no_content()

    async def subscription(request: Request) -> Response:
        return json_response({"topics": consumers.of(request).reader.subscription})

    async def unsubscribe(request: Request) -> Response:
        instance = consumers.of(request)
        async with instance.lock:
            await instance.auto_commit()
            await instance.reader.leave()
        return no_content()

    return [
        Route("/consumers/{group}", create, methods=["POST"]),
        Route(INSTANCE, delete, methods=["DELETE"]),
        Route(f"{INSTANCE}/subscription", subscribe, methods=["POST"]),
        Route(f"{INSTANCE}/subscription", subscription),
        Route(f"{INSTANCE}/subscription", unsubscribe, methods=["DELETE"]),
    ]


def _name(config: _Config) -> str:
    name = str(config.get("name") or config.get("id") or "")
    if "/" in name or name in (".", ".."):
        raise Failure(
            INVALID_CONFIG,
            f"{name!r} is not a valid instance name, because it cannot be used in a URL.",
        )
    return name


def _settings(config: _Config) -> InstanceSettings:
    for name in config:
        if name not in _NAMES:
            raise Failure(
                INVALID_CONFIG, f"Unknown setting {name!r}. The settings are: {', '.join(_NAMES)}."
            )
    return InstanceSettings(
        _choice(config, "format", {name: name for name in FORMATS}, "binary"),
        _choice(config, "auto.offset.reset", {"earliest": False, "latest": True}, "latest"),
        _choice(config, "auto.commit.enable", {"true": True, "false": False}, "true"),
        _integer(config, "consumer.request.timeout.ms", WAIT_MS) / 1000,
        _integer(config, "fetch.min.bytes", 0),
    )


def _choice[T](config: _Config, name: str, choices: Mapping[str, T], default: str) -> T:
    value = config.get(name)
    word = default if value is None else str(value).lower()
    if word not in choices:
        raise Failure(INVALID_CONFIG, f"{name} must be one of {', '.join(choices)}, not {value!r}.")
    return choices[word]


def _integer(config: _Config, name: str, default: int) -> int:
    value = config.get(name)
    if value in (None, -1, "-1"):
        return default
    if not str(value).isdecimal() or len(str(value)) > len(str(2**31)):
        raise Failure(INVALID_CONFIG, f"{name} must be a non-negative integer, not {value!r}.")
    return int(str(value))
