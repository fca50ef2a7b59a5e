"""Assigns partitions to consumer instances, seeks, and commits offsets."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC
from typing import Annotated

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import admin
from tidings.client.topics import PartitionKey
from tidings.inputs.times import epoch_ms, epoch_seconds_hint, read_time
from tidings.services.rest_proxy.consumers import INSTANCE, Consumers, Instance
from tidings.services.rest_proxy.messages import (
    ILLEGAL_STATE,
    Failure,
    PartitionNumber,
    TopicName,
    body_of,
    decode_body,
    json_response,
    no_content,
    small_body,
)

_ENDS = {"beginning": admin.EARLIEST, "end": admin.LATEST}


class Partition(msgspec.Struct, forbid_unknown_fields=True):
    """A partition of a topic."""

    topic: TopicName
    partition: PartitionNumber


class Offset(Partition):
    """An offset in a partition."""

    offset: Annotated[int, msgspec.Meta(ge=0, lt=2**63 - 1)]
    metadata: str | None = None


class Timestamp(Partition):
    """A timestamp in a partition: ISO 8601, or milliseconds since the epoch."""

    timestamp: str | Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
    metadata: str | None = None


class Partitions(msgspec.Struct, forbid_unknown_fields=True):
    """A list of partitions."""

    partitions: list[Partition]


class Seek(msgspec.Struct, forbid_unknown_fields=True):
    """The positions to seek to, as offsets or timestamps."""

    offsets: list[Offset] | None = None
    timestamps: list[Timestamp] | None = None


class CommitBody(msgspec.Struct, forbid_unknown_fields=True):
    """Offsets to commit. If both lists are omitted, the current positions are committed."""

    offsets: list[Offset] | None = None
    """Confluent's form: the offset of the last processed record in each partition."""
    partitions: list[Offset] | None = None
    """Redpanda's form: the next offset that the group should read."""


def routes(consumers: Consumers) -> list[Route]:
    """Return the routes of this module."""
    handlers = _Handlers(consumers)
    return [
        Route(f"{INSTANCE}/assignments", handlers.assign, methods=["POST"]),
        Route(f"{INSTANCE}/assignments", handlers.assigned),
        Route(f"{INSTANCE}/positions", handlers.seek, methods=["POST"]),
        Route(f"{INSTANCE}/positions/{{end}}", handlers.seek_to_end, methods=["POST"]),
        Route(f"{INSTANCE}/offsets", handlers.commit, methods=["POST"]),
        Route(f"{INSTANCE}/offsets", handlers.committed),
    ]


@dataclass(frozen=True, slots=True)
class _Handlers:
    consumers: Consumers

    async def assign(self, request: Request) -> Response:
        instance = self.consumers.of(request)
        partitions = _places((await body_of(request, Partitions)).partitions)
        async with instance.lock:
            if instance.reader.is_subscribed:
                raise Failure(
                    ILLEGAL_STATE,
                    "Cannot assign partitions to a consumer that has a subscription. Unsubscribe "
                    "first.",
                )
            await instance.auto_commit()
            await instance.reader.assign(partitions)
        return no_content()

    async def assigned(self, request: Request) -> Response:
        places = sorted(self.consumers.of(request).reader.positions)
        partitions = [{"topic": topic, "partition": number} for topic, number in places]
        return json_response({"partitions": partitions})

    async def seek(self, request: Request) -> Response:
        instance = self.consumers.of(request)
        body = await body_of(request, Seek)
        if body.offsets is None and body.timestamps is None:
            raise Failure(422, "A seek requires offsets or timestamps.")
        _by_place([*(body.offsets or ()), *(body.timestamps or ())])
        offsets = {
            partition: item.offset for partition, item in _by_place(body.offsets or ()).items()
        }
        times = {
            partition: _time_ms(item)
            for partition, item in _by_place(body.timestamps or ()).items()
        }
        async with instance.lock:
            _check_assigned(instance, [*offsets, *times])
            instance.advance(offsets | await instance.reader.offsets_at(times))
        return no_content()

    async def seek_to_end(self, request: Request) -> Response:
        instance = self.consumers.of(request)
        end = _ENDS.get(request.path_params["end"])
        if end is None:
            raise Failure(404, "Expected positions/beginning or positions/end.")
        partitions = _places((await body_of(request, Partitions)).partitions)
        async with instance.lock:
            _check_assigned(instance, partitions)
            # As in Kafka's consumer, an empty list stands for all assigned partitions.
            times = dict.fromkeys(partitions or instance.reader.positions, end)
            instance.advance(await instance.reader.offsets_at(times))
        return no_content()

    async def commit(self, request: Request) -> Response:
        instance = self.consumers.of(request)
        body = await body_of(request, CommitBody)
        if body.offsets is not None and body.partitions is not None:
            raise Failure(422, "offsets and partitions are mutually exclusive.")
        items = _by_place(body.offsets or body.partitions or ())
        step = 1 if body.offsets else 0
        offsets = {partition: item.offset + step for partition, item in items.items()}
        metadata = {partition: item.metadata or "" for partition, item in items.items()}
        async with instance.lock:
            if body.offsets is None and body.partitions is None:
                offsets = dict(instance.reader.positions)
            await instance.reader.check_exist(offsets)
            await instance.commit(offsets, metadata)
        # Confluent's clients expect status 200, and Redpanda's expect 204.
        return json_response([]) if body.partitions is None else no_content()

    async def committed(self, request: Request) -> Response:
        instance = self.consumers.of(request)
        body = (await small_body(request)).strip()
        partitions = _places(decode_body(body, Partitions).partitions) if body else None
        async with instance.lock:
            # Some HTTP libraries cannot send a body with GET.
            requested = sorted(instance.reader.positions) if partitions is None else partitions
            commits = await instance.reader.committed(requested)
        offsets = [
            {"topic": topic, "partition": number, "offset": offset, "metadata": metadata}
            for (topic, number), (offset, metadata) in commits.items()
        ]
        return json_response({"offsets": offsets})


def _check_assigned(instance: Instance, partitions: Iterable[PartitionKey]) -> None:
    for topic, number in partitions:
        if (topic, number) not in instance.reader.positions:
            raise Failure(ILLEGAL_STATE, f"Partition {number} of {topic} is not assigned.")


def _places(partitions: Sequence[Partition]) -> list[PartitionKey]:
    return list(dict.fromkeys((item.topic, item.partition) for item in partitions))


def _by_place[P: Partition](items: Iterable[P]) -> dict[PartitionKey, P]:
    """Index items by partition. A partition may repeat only with ascending offsets.

    In a commit, some clients list every record that they received. The last entry wins.
    """
    by_place: dict[PartitionKey, P] = {}
    for item in items:
        earlier = by_place.get((item.topic, item.partition), item)
        is_later = (
            isinstance(item, Offset)
            and isinstance(earlier, Offset)
            and (item.offset >= earlier.offset)
        )
        if item != earlier and not is_later:
            raise Failure(422, f"Partition {item.partition} of {item.topic} is listed twice.")
        by_place[item.topic, item.partition] = item
    return by_place


def _time_ms(item: Timestamp) -> int:
    if isinstance(item.timestamp, int):
        if hint := epoch_seconds_hint(item.timestamp):
            raise Failure(422, hint)
        return item.timestamp
    time = read_time(item.timestamp, UTC)
    if time is None:
        raise Failure(422, f"{item.timestamp!r} is not a time such as 2026-01-31T12:00:00Z.")
    return max(epoch_ms(time), 0)
