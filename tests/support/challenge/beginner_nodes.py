"""A correct node on lin-kv, and ten subclasses with one beginner's mistake each."""

import asyncio
from itertools import count

import msgspec

from tidings.challenge.workbench.network import Envelope


class Node:
    """Keeps the messages of each key in one list in lin-kv."""

    def __init__(self, network, node_id):
        self.network, self.node_id = network, node_id
        self.ids, self.calls, self.handlers = count(1), {}, []
        self.memory, self.lock = {}, asyncio.Lock()

    def receive(self, message):
        body = msgspec.json.decode(message.body)
        if "in_reply_to" in body:
            self.calls.pop(body["in_reply_to"]).set_result(body)
        else:
            handler = self.handle(message.src, body)
            self.handlers.append(asyncio.get_running_loop().create_task(handler))

    def write(self, destination, **body):
        self.network.send(
            Envelope(self.node_id, destination, msgspec.Raw(msgspec.json.encode(body)))
        )

    async def handle(self, client, body):
        fields = await getattr(self, body["type"])(body)
        self.write(client, type=f"{body['type']}_ok", in_reply_to=body["msg_id"], **fields)

    async def call(self, kind, key, **fields):
        reply = self.calls[number := next(self.ids)] = asyncio.Future()
        self.write("lin-kv", type=kind, key=key, msg_id=number, **fields)
        return await asyncio.shield(reply)  # noqa: TID251 -- a node without Tidings

    async def read(self, key):
        return (await self.call("read", key)).get("value", [])

    async def swap(self, key, old, new):
        reply = await self.call("cas", key, **{"from": old}, to=new, create_if_not_exists=True)
        return reply["type"] == "cas_ok"

    async def append(self, key, value):
        while not await self.swap(key, log := await self.read(key), [*log, value]):
            pass
        return len(log)

    def records(self, log, start):
        return list(enumerate(log))[start:]

    async def send(self, body):
        return {"offset": await self.append(body["key"], body["msg"])}

    async def poll(self, body):
        starts = body["offsets"].items()
        return {"msgs": {key: self.records(await self.read(key), start) for key, start in starts}}

    async def commit_offsets(self, body):
        for key, offset in body["offsets"].items():
            await self.append(f"commits/{key}", offset)
        return {}

    async def list_committed_offsets(self, body):
        commits = {key: await self.read(f"commits/{key}") for key in body["keys"]}
        return {"offsets": {key: max(offsets) for key, offsets in commits.items() if offsets}}


class CasNeverCreatesTheKey(Node):
    async def swap(self, key, old, new):
        return (await self.call("cas", key, **{"from": old}, to=new))["type"] == "cas_ok"


class RetriesCasWithoutReading(Node):
    async def append(self, key, value):
        log = await self.read(key)
        while not await self.swap(key, log, [*log, value]):
            pass
        return len(log)


class WaitsForMissingKey(Node):
    async def read(self, key):
        while "value" not in (reply := await self.call("read", key)):
            pass
        return reply["value"]


class LocksTwice(Node):
    async def send(self, body):
        async with self.lock:
            return await super().send(body)

    async def swap(self, key, old, new):
        async with self.lock:
            return await super().swap(key, old, new)


class AcknowledgesTheNextOffset(Node):
    async def append(self, key, value):
        return await super().append(key, value) + 1


class PollsAfterTheOffset(Node):
    def records(self, log, start):
        return [(offset, message) for offset, message in enumerate(log) if offset > start]


class PollsFromTheBeginning(Node):
    def records(self, log, _start):
        return list(enumerate(log))


class PollsWithoutOffsets(Node):
    def records(self, log, start):
        return log[start:]


class WritesWithoutCas(Node):
    async def swap(self, key, _old, new):
        return await self.call("write", key, value=new)


class KeepsLogsInMemory(Node):
    async def read(self, key):
        return self.memory.get(key, [])

    async def swap(self, key, _old, new):
        self.memory[key] = new
        return True
