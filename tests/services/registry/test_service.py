"""`RegistryService` on a single log, and on several logs that share their stores."""

import asyncio
import json
import random
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from tidings.clock import SystemClock
from tidings.core.state import State
from tidings.data.schemas.topic_records import TOPIC
from tidings.deployment.standalone import ENGINE, NoPeers
from tidings.embedded import EmbeddedLog, NewRecord
from tidings.embedded.lifetime import Lifetime
from tidings.engine.log import Log
from tidings.errors import Unavailable
from tidings.services.registry.requests import RegistryError, Request
from tidings.services.registry.routes import handle
from tidings.services.registry.service import RegistryService
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore

pytestmark = pytest.mark.real  # the registry uses a thread, so virtual time cannot be used


@asynccontextmanager
async def services(count):
    """Run `count` registries, each on its own log, with shared stores."""
    order, blobs = MemoryOrderStore(), MemoryBlobStore()
    async with asyncio.TaskGroup() as tasks, AsyncExitStack() as stack:
        registries = []
        for number in range(count):
            log = Log(
                order,
                blobs,
                peers=NoPeers(f"n{number}"),
                clock=SystemClock(),
                rng=random.Random(number),
                settings=ENGINE,
            )
            stack.callback(tasks.create_task(log.run()).cancel)
            registries.append(RegistryService(log, SystemClock()))
            stack.callback(registries[-1].close)
        yield registries


async def call(service, method, path, body=None):
    data = b"" if body is None else json.dumps(body).encode()
    return (await service.handle(Request(method, path.split("/"), {}, data))).body


def schema(name):
    return {"schema": json.dumps({"type": "record", "name": name, "fields": []})}


@pytest.mark.guarantee(name="schema-ids")
def test_i4_concurrent_brokers_assign_unique_ids_and_versions():
    async def main():
        async with services(3) as brokers:
            await call(brokers[0], "PUT", "config", {"compatibility": "NONE"})
            registered = []

            async def register(broker, number):
                response = await call(broker, "POST", "subjects/s/versions", schema(f"S{number}"))
                registered.append((response["id"], f"S{number}"))

            async with asyncio.TaskGroup() as tasks:
                for number in range(30):
                    # Each schema is registered twice, through different brokers.
                    tasks.create_task(register(brokers[number % 3], number // 2))
            ids = dict(registered)
            assert sorted(ids) == list(range(1, 16))
            assert len(set(registered)) == 15
            for broker in brokers:
                assert await call(broker, "GET", "subjects/s/versions") == list(range(1, 16))
                for schema_id, name in ids.items():
                    response = await call(broker, "GET", f"schemas/ids/{schema_id}")
                    assert json.loads(response["schema"])["name"] == name

    asyncio.run(main())


def test_registry_reads_topic_written_by_another_implementation():
    """Other registries order key fields differently and write null for absent fields."""
    text = '{"type":"record","name":"A","fields":[]}'
    value = {"subject": "a", "version": 1, "id": 40, "schema": text, "deleted": False}
    records = [
        ({"keytype": "NOOP", "magic": 0}, None),
        ({"keytype": "CONFIG", "magic": 0}, {"subject": None, "compatibilityLevel": "FULL"}),
        ({"magic": 1, "keytype": "SCHEMA", "subject": "a", "version": 1},
         value | {"guid": "x", "schemaType": None, "references": []}),
        ({"keytype": "SOMETHING", "magic": 9}, {}),
    ]  # fmt: skip
    encoded = [
        NewRecord(None if value is None else json.dumps(value).encode(), json.dumps(key).encode())
        for key, value in records
    ]

    async def main():
        async with services(1) as (service,):
            log = EmbeddedLog(service._engine, SystemClock(), Lifetime())
            await service._engine.barrier()
            await log.create_topic(TOPIC, configs={"cleanup.policy": "compact"})
            await log.append_many(TOPIC, [*encoded, NewRecord(b"\0", b"\0")])
            assert await call(service, "GET", "config") == {"compatibilityLevel": "FULL"}
            assert await call(service, "GET", "schemas/ids/40") == {"schema": text}
            assert await call(service, "POST", "subjects/b/versions", schema("B")) == {"id": 41}
            assert await call(service, "DELETE", "subjects/a/versions/1") == 1
            # The original key needs a tombstone, or compaction would keep both versions.
            *_, old, new = [(record.key, record.value) async for record in log.read(TOPIC)]
            assert old == (encoded[2].key, None)
            assert new[0] == b'{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}'
            assert json.loads(new[1])["deleted"] is True

    asyncio.run(main())


def test_registry_resets_after_topic_deletion():
    async def main():
        async with services(1) as (service,):
            await call(service, "POST", "subjects/a/versions", schema("A"))
            await service._engine.delete_topic(TOPIC)
            assert await call(service, "GET", "subjects") == []
            with pytest.raises(RegistryError):
                await call(service, "GET", "schemas/ids/1")
            assert await call(service, "POST", "subjects/b/versions", schema("B")) == {"id": 1}

    asyncio.run(main())


def test_i4_recreated_topic_has_no_duplicate_id():
    """The recreated topic has the same end offset as the old one, but another schema."""

    async def main():
        async with services(2) as (first, second):
            await call(first, "POST", "subjects/a/versions", schema("X"))
            in_thread = first._in_thread

            async def delayed(function):
                result = await in_thread(function)
                if getattr(function, "func", None) is handle:
                    first._in_thread = in_thread
                    await second._engine.delete_topic(TOPIC)
                    await call(second, "POST", "subjects/c/versions", schema("Y"))
                return result

            first._in_thread = delayed
            assert await call(first, "POST", "subjects/b/versions", schema("X")) == {"id": 2}
            assert await call(second, "GET", "subjects") == ["b", "c"]

    asyncio.run(main())


@pytest.mark.parametrize(
    ("partitions", "records", "problem"), [(2, [], "2 partitions"), (1, [b"x"], "cleanup.policy")]
)
def test_registry_rejects_writes_to_misconfigured_topic(partitions, records, problem):
    async def main():
        async with services(1) as (service,):
            await service._engine.barrier()
            log = EmbeddedLog(service._engine, SystemClock(), Lifetime())
            await log.create_topic(TOPIC, partitions)
            await log.append_many(TOPIC, [NewRecord(value, b"key") for value in records])
            with pytest.raises(Unavailable, match=problem):
                await call(service, "POST", "subjects/a/versions", schema("A"))

    asyncio.run(main())


def test_registry_retries_after_concurrent_write():
    async def main():
        async with services(1) as (service,):
            await call(service, "POST", "subjects/a/versions", schema("A"))
            in_thread, concurrent_writes = service._in_thread, []

            async def interrupted(function):
                result = await in_thread(function)
                if len(concurrent_writes) < 2:
                    concurrent_writes.append(
                        await service._log.append(TOPIC, b"{}", key=b"of somebody else")
                    )
                return result

            service._in_thread = interrupted
            assert await call(service, "POST", "subjects/b/versions", schema("B")) == {"id": 2}
            assert len(concurrent_writes) == 2

    asyncio.run(main())


def test_open_transaction_blocks_registry_writes_but_not_reads(monkeypatch):
    async def main():
        async with services(1) as (service,):
            await call(service, "POST", "subjects/a/versions", schema("A"))
            end = State.end_offset
            # Simulate an uncommitted record at the end of the topic.
            monkeypatch.setattr(State, "end_offset", lambda state, name: end(state, name) + 1)
            assert await call(service, "GET", "subjects") == ["a"]
            assert await call(service, "POST", "subjects/a/versions", schema("A")) == {"id": 1}
            with pytest.raises(Unavailable, match="transaction is open"):
                await call(service, "POST", "subjects/b/versions", schema("B"))

    asyncio.run(main())


def test_registry_enables_compaction_on_empty_topic():
    async def main():
        async with services(1) as (service,):
            await service._engine.barrier()
            await service._engine.create_topic(TOPIC)
            await call(service, "POST", "subjects/a/versions", schema("A"))
            assert service._engine.state.topics[TOPIC].configs["cleanup.policy"] == "compact"

    asyncio.run(main())
