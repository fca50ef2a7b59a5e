"""Consumer instances: members of groups that live on between the requests of their clients."""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from random import Random
from typing import NamedTuple
from uuid import UUID

from starlette.requests import Request

from tidings.client.errors import BrokerRefused
from tidings.client.group_reader import GroupReader, Read
from tidings.client.topics import Place
from tidings.errors import TidingsError
from tidings.services.access import Reach
from tidings.services.rest_proxy.formats import Format
from tidings.services.rest_proxy.messages import (
    ALREADY_EXISTS,
    FORMAT_MISMATCH,
    INSTANCE_NOT_FOUND,
    Failure,
)
from tidings.services.visitors import Visitor, visitor

INSTANCE = "/consumers/{group}/instances/{instance}"
"""The path of an instance."""

logger = logging.getLogger(__name__)

INSTANCES_MAX = 1000
"""The most instances of one broker."""

IDLE_S_MAX = 300.0
"""An instance is deleted if it gets no request for this long."""

HEARTBEAT_S = 3.0
"""Time between two heartbeats: Kafka's default session timeout is 45 seconds."""

_NAME_BITS = 128


class Settings(NamedTuple):
    """How an instance reads."""

    format: Format
    starts_at_end: bool
    commits: bool
    """Whether it commits what a client got as soon as the client asks for more."""
    wait_s: float
    """How long a request for records waits if there are none."""


class Instance:
    """One consumer instance. Its requests are carried out one after another."""

    def __init__(self, reader: GroupReader, settings: Settings) -> None:
        self.reader = reader
        self.settings = settings
        self.turn = asyncio.Lock()
        """Held while a request or a heartbeat uses the reader."""
        self._used_s = asyncio.get_running_loop().time()
        # What the client got with its last request, to be committed with the next one.
        self._given: dict[Place, int] = {}

    @property
    def idle_s(self) -> float:
        """How long ago its last request began."""
        return asyncio.get_running_loop().time() - self._used_s

    def use(self) -> None:
        """Keep it: a client has asked for it."""
        self._used_s = asyncio.get_running_loop().time()

    async def read(self, wait_s: float, bytes_max: int) -> list[Read]:
        """Return records, as soon as there are some.

        Raises:
            BrokerRefused: Its client lacks the right.
            Unavailable: No answer.
        """
        loop = asyncio.get_running_loop()
        until_s = loop.time() + wait_s
        async with self.turn:
            await self.commit_given()
        while True:
            async with self.turn:
                await self.reader.beat()
                records = await self.reader.read(bytes_max)
                for topic, record in records:
                    self._given[topic, record.partition] = record.offset + 1
            if records or loop.time() >= until_s:
                return records
            # With nothing assigned yet, reading does not wait by itself.
            await asyncio.sleep(0 if self.reader.positions else _PAUSE_S)

    def give_back(self, records: Sequence[Read]) -> None:
        """Read records again with the next request: the client did not get them."""
        for topic, record in reversed(records):
            place = topic, record.partition
            if place in self.reader.positions:
                self.reader.positions[place] = self._given[place] = record.offset

    async def commit_given(self) -> None:
        """Commit the records that the client got, if the instance does that by itself."""
        given, self._given = self._given, {}
        kept = {place: offset for place, offset in given.items() if place in self.reader.positions}
        if self.settings.commits:
            await self.reader.commit(kept)

    async def commit_all(self) -> None:
        """Commit all records that the client got.

        Raises:
            BrokerRefused: The partitions belong to other members now.
        """
        self._given = {}
        await self.reader.commit(self.reader.positions)


_PAUSE_S = 0.1


class Consumers:
    """The instances of one broker, by their owner, group and name."""

    def __init__(self, reach: Reach, rng: Random) -> None:
        self._reach = reach
        self._rng = rng
        self._instances: dict[tuple[Visitor, str, str], Instance] = {}

    async def create(self, group: str, name: str, settings: Settings) -> str:
        """Create an instance for the sender of the current request, and return its name.

        Raises:
            Failure: It exists, or there are too many.
        """
        member_id = UUID(int=self._rng.getrandbits(_NAME_BITS), version=4)
        name = name or f"rest-consumer-{member_id}"
        key = visitor.get(), group, name
        if key in self._instances:
            raise Failure(ALREADY_EXISTS, f"The group {group} has an instance {name} already.")
        if len(self._instances) >= INSTANCES_MAX:
            raise Failure(503, f"There are {INSTANCES_MAX} consumer instances. Delete unused ones.")
        cluster = await self._reach(visitor.get())
        reader = GroupReader(cluster, group, member_id, starts_at_end=settings.starts_at_end)
        if key in self._instances:  # made meanwhile
            reader.close()
            raise Failure(ALREADY_EXISTS, f"The group {group} has an instance {name} already.")
        self._instances[key] = Instance(reader, settings)
        return name

    def of(self, request: Request) -> Instance:
        """Return the instance that a request names, if it belongs to the sender.

        Raises:
            Failure: There is none.
        """
        return self._find(request.path_params["group"], request.path_params["instance"])

    def _find(self, group: str, name: str) -> Instance:
        found = self._instances.get((visitor.get(), group, name))
        if found is None:
            raise Failure(INSTANCE_NOT_FOUND, "Consumer instance not found.")
        found.use()
        return found

    async def delete(self, group: str, name: str) -> None:
        """Delete an instance, so that the other members of its group get its partitions.

        Raises:
            Failure: There is none.
        """
        instance = self._find(group, name)
        del self._instances[visitor.get(), group, name]
        await _end(instance)

    async def run(self) -> None:
        """Send heartbeats for all instances, and delete idle ones, until cancelled."""
        while True:
            await asyncio.sleep(HEARTBEAT_S)
            for key, instance in list(self._instances.items()):
                if instance.idle_s > IDLE_S_MAX and self._instances.pop(key, None) is not None:
                    await _end(instance)
            async with asyncio.TaskGroup() as tasks:
                for instance in self._instances.values():
                    tasks.create_task(_beat(instance))

    async def close(self) -> None:
        """Delete all instances."""
        while self._instances:
            await _end(self._instances.popitem()[1])


async def _beat(instance: Instance) -> None:
    if instance.turn.locked():
        return  # a request is at work, which sends heartbeats itself
    async with instance.turn:
        try:
            await instance.reader.beat()
        except (TidingsError, BrokerRefused) as error:
            logger.info("a consumer instance sent no heartbeat: %s", error)


async def _end(instance: Instance) -> None:
    async with instance.turn:
        try:
            await instance.commit_given()
            await instance.reader.leave()
        except (TidingsError, BrokerRefused) as error:
            logger.info("a consumer instance ended without leaving its group: %s", error)
        finally:
            instance.reader.close()


def check_format(instance: Instance, accepted: str) -> None:
    """Refuse a request that accepts only another format than that of the instance.

    Raises:
        Failure: It does.
    """
    wanted = f"application/vnd.kafka.{instance.settings.format}.v2+json"
    others = [each.partition(";")[0].strip().lower() for each in accepted.split(",")]
    general = ("", "*/*", "application/*", "application/json", "application/vnd.kafka.v2+json")
    if not any(each == wanted or each in general for each in others):
        raise Failure(
            FORMAT_MISMATCH, f"The instance reads the format {instance.settings.format}, not these."
        )


def offsets_told(offsets: Mapping[Place, int]) -> list[dict[str, object]]:
    """Return committed offsets for a response."""
    return [
        {"topic": topic, "partition": number, "offset": offset, "metadata": ""}
        for (topic, number), offset in offsets.items()
    ]
