"""Requests about the positions of consumer instances: assignments, offsets and seeking."""

from collections.abc import Iterable

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import admin
from tidings.client.topics import Place
from tidings.services.rest_proxy.consumers import INSTANCE, Consumers, Instance, offsets_told
from tidings.services.rest_proxy.messages import ILLEGAL_STATE, Failure, answer, body_of, nothing

_ENDS = {"beginning": admin.EARLIEST, "end": admin.LATEST}


class Partition(msgspec.Struct, forbid_unknown_fields=True):
    """A partition."""

    topic: str
    partition: int


class Partitions(msgspec.Struct, forbid_unknown_fields=True):
    """Some partitions."""

    partitions: list[Partition] = []


class Offset(Partition, forbid_unknown_fields=True):
    """An offset of a partition."""

    offset: int
    metadata: str | None = None
    """Clients may send what they got with a committed offset. It is not kept."""


class Offsets(msgspec.Struct, forbid_unknown_fields=True):
    """Offsets of some partitions."""

    offsets: list[Offset] = []


def routes(consumers: Consumers) -> list[Route]:
    """Return the routes of this module."""

    async def assign(request: Request) -> Response:
        instance = consumers.of(request)
        told = await body_of(request, Partitions)
        async with instance.turn:
            if instance.reader.topics:
                raise Failure(ILLEGAL_STATE, "The instance has subscribed to topics.")
            await instance.reader.assign(_places(told.partitions))
        return nothing()

    async def assigned(request: Request) -> Response:
        places = sorted(consumers.of(request).reader.positions)
        return answer({"partitions": [{"topic": name, "partition": n} for name, n in places]})

    async def seek(request: Request) -> Response:
        instance = consumers.of(request)
        told = await body_of(request, Offsets)
        offsets = {(each.topic, each.partition): each.offset for each in told.offsets}
        async with instance.turn:
            _check_assigned(instance, offsets)
            await instance.reader.seek(offsets)
        return nothing()

    async def seek_to(request: Request) -> Response:
        instance = consumers.of(request)
        told = await body_of(request, Partitions)
        end = request.path_params["end"]
        if end not in _ENDS:
            raise Failure(404, "There is no such address.")
        places = _places(told.partitions)
        async with instance.turn:
            _check_assigned(instance, places)
            await instance.reader.seek_to(places, _ENDS[end])
        return nothing()

    async def commit(request: Request) -> Response:
        instance = consumers.of(request)
        told = await body_of(request, Offsets)
        async with instance.turn:
            if told.offsets:
                # Clients name the record that they have done; the group continues after it.
                offsets = {(each.topic, each.partition): each.offset + 1 for each in told.offsets}
                await instance.reader.commit(offsets)
            else:
                await instance.commit_all()
        # Clients take only this status for success.
        return answer([])

    async def committed(request: Request) -> Response:
        instance = consumers.of(request)
        told = await body_of(request, Partitions)
        topics: dict[str, list[int]] = {}
        for topic, number in _places(told.partitions):
            topics.setdefault(topic, []).append(number)
        async with instance.turn:
            offsets = await instance.reader.committed(topics) if topics else {}
        return answer({"offsets": offsets_told(offsets)})

    return [
        Route(f"{INSTANCE}/assignments", assign, methods=["POST"]),
        Route(f"{INSTANCE}/assignments", assigned),
        Route(f"{INSTANCE}/positions", seek, methods=["POST"]),
        Route(f"{INSTANCE}/positions/{{end}}", seek_to, methods=["POST"]),
        Route(f"{INSTANCE}/offsets", commit, methods=["POST"]),
        Route(f"{INSTANCE}/offsets", committed),
    ]


def _check_assigned(instance: Instance, places: Iterable[Place]) -> None:
    for topic, number in places:
        if (topic, number) not in instance.reader.positions:
            raise Failure(ILLEGAL_STATE, f"Partition {number} of {topic} is not assigned.")


def _places(partitions: list[Partition]) -> list[Place]:
    return [(each.topic, each.partition) for each in partitions]
