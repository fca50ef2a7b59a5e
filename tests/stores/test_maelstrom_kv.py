"""The order and blob stores on lin-kv and seq-kv, tested against the workbench's services."""

import asyncio
from random import Random

import pytest

from tests.support.virtual_time import on_virtual_time
from tidings.challenge.workbench.services import LinKV, SeqKV, Service
from tidings.errors import Corrupt, Indeterminate, Unavailable
from tidings.ports import Appended, Occupied, Unsettled
from tidings.stores.maelstrom_kv import (
    TIMEOUT_S,
    CallFailed,
    MaelstromBlobStore,
    MaelstromOrderStore,
)
from tidings.types import Json, Slot

Body = dict[str, Json]

LATENCY_S = 0.1


class Wire:
    """The lin-kv and seq-kv services, behind scripted network faults."""

    def __init__(self, seed: int = 0) -> None:
        self.services: dict[str, Service] = {
            "lin-kv": LinKV(),
            "seq-kv": SeqKV(Random(f"{seed}/seq-kv")),
        }
        # The outcomes of the next calls: "lost request", "lost reply", or an error code.
        self.script: list[str | int] = []
        self.requests: list[Body] = []

    def handle_request(self, client: str, service: str, body: Body) -> Body:
        return self.services[service].handle(client, body)


class WireCaller:
    """One node's connection to the services."""

    def __init__(self, wire: Wire, client: str = "n0") -> None:
        self._wire = wire
        self._client = client

    async def call(self, destination: str, body: Body, *, timeout_s: float) -> Body:
        self._wire.requests.append(body)
        step = self._wire.script.pop(0) if self._wire.script else ""
        if isinstance(step, int):
            raise CallFailed(step, "scripted error")
        await asyncio.sleep(LATENCY_S)
        if step != "lost request":
            reply = self._wire.handle_request(self._client, destination, body)
            await asyncio.sleep(LATENCY_S)
            if step != "lost reply":
                if reply["type"] == "error":
                    raise CallFailed(reply["code"], reply["text"])
                return reply
        await asyncio.sleep(timeout_s)
        raise Indeterminate(f"{destination} did not answer")


def order_of(wire: Wire, client: str = "n0") -> MaelstromOrderStore:
    return MaelstromOrderStore(WireCaller(wire, client), "journal")


def blobs_of(wire: Wire, client: str = "n0", life: int = 1) -> MaelstromBlobStore:
    return MaelstromBlobStore(WireCaller(wire, client), "journal", client, Random(f"life {life}"))


def write(wire: Wire, service: str, key: str, value: Json) -> None:
    """Write a key directly to the service, bypassing the store under test."""
    wire.handle_request("other-client", service, {"type": "write", "key": key, "value": value})


# Slots ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("loss", ["lost request", "lost reply"])
@on_virtual_time
async def test_unanswered_append_is_unsettled_until_retried(loss: str) -> None:
    wire = Wire()
    order = order_of(wire)
    wire.script = [loss]
    assert isinstance(await order.append(Slot(0), b"mine"), Unsettled)
    assert await order.append(Slot(0), b"mine") == Appended()
    assert await order.append(Slot(0), b"mine") == Appended()
    assert await order.read(Slot(0), 2) == [b"mine"]


@pytest.mark.parametrize("code", [0, 11, 13])
@on_virtual_time
async def test_append_is_unsettled_after_error_reply(code: int) -> None:
    wire = Wire()
    wire.script = [code]
    assert isinstance(await order_of(wire).append(Slot(0), b"mine"), Unsettled)


@on_virtual_time
async def test_append_to_a_filled_slot_is_occupied_and_changes_nothing() -> None:
    wire = Wire()
    assert await order_of(wire, "n1").append(Slot(0), b"theirs") == Appended()
    assert await order_of(wire).append(Slot(0), b"mine") == Occupied()
    assert await order_of(wire).read(Slot(0), 1) == [b"theirs"]


@on_virtual_time
async def test_read_stops_at_the_first_empty_slot() -> None:
    wire = Wire()
    order = order_of(wire)
    for slot, entry in enumerate([b"a", b"b", b"c"]):
        await order.append(Slot(slot), entry)
    assert await order.read(Slot(0), 2) == [b"a", b"b"]
    assert await order.read(Slot(1), 9) == [b"b", b"c"]
    assert await order.read(Slot(3), 9) == []


@on_virtual_time
async def test_read_does_not_skip_a_gap() -> None:
    """Slots are read concurrently, so a read can see a filled slot after an empty one."""
    wire = Wire()
    await order_of(wire).append(Slot(0), b"a")
    await order_of(wire).append(Slot(2), b"c")
    assert await order_of(wire).read(Slot(0), 3) == [b"a"]


@on_virtual_time
async def test_read_of_several_slots_takes_one_round_trip() -> None:
    wire = Wire()
    for slot in range(5):
        await order_of(wire).append(Slot(slot), b"x")
    loop = asyncio.get_running_loop()
    started = loop.time()
    assert await order_of(wire).read(Slot(0), 5) == [b"x"] * 5
    assert loop.time() - started == pytest.approx(2 * LATENCY_S)


@pytest.mark.parametrize("step", ["lost request", "lost reply", 11, 13])
@on_virtual_time
async def test_partly_failed_read_is_unavailable(step: str | int) -> None:
    wire = Wire()
    await order_of(wire).append(Slot(0), b"a")
    wire.script = ["", step]
    with pytest.raises(Unavailable):
        await order_of(wire).read(Slot(0), 3)


@pytest.mark.parametrize("value", ["no base64!", 7, ["x"], "é"])
@on_virtual_time
async def test_slot_with_invalid_data_is_corrupt(value: Json) -> None:
    wire = Wire()
    write(wire, "lin-kv", "journal/0", value)
    with pytest.raises(Corrupt):
        await order_of(wire).read(Slot(0), 1)


@on_virtual_time
async def test_unanswered_call_ends_at_store_timeout() -> None:
    wire = Wire()
    wire.script = ["lost request"]
    loop = asyncio.get_running_loop()
    started = loop.time()
    await order_of(wire).append(Slot(0), b"x")
    assert loop.time() - started == pytest.approx(TIMEOUT_S + LATENCY_S)


# Cells ------------------------------------------------------------------------------------------


@on_virtual_time
async def test_cell_swap_requires_the_current_value() -> None:
    order = order_of(Wire())
    assert await order.read_cell("x") is None
    assert not await order.swap_cell("x", b"1", b"2")
    assert await order.swap_cell("x", None, b"1")
    assert not await order.swap_cell("x", None, b"2")
    assert await order.swap_cell("x", b"1", b"2")
    assert await order.read_cell("x") == b"2"


@pytest.mark.parametrize("old", [None, b"1"])
@on_virtual_time
async def test_unanswered_cell_swap_is_indeterminate(old: bytes | None) -> None:
    wire = Wire()
    order = order_of(wire)
    if old is not None:
        await order.swap_cell("x", None, old)
    wire.script = ["lost reply"]
    with pytest.raises(Indeterminate):
        await order.swap_cell("x", old, b"2")
    assert await order.read_cell("x") == b"2"


@on_virtual_time
async def test_unanswered_cell_read_is_unavailable() -> None:
    wire = Wire()
    wire.script = ["lost reply"]
    with pytest.raises(Unavailable):
        await order_of(wire).read_cell("x")


# Blobs ------------------------------------------------------------------------------------------


@on_virtual_time
async def test_blob_put_is_idempotent() -> None:
    blobs = blobs_of(Wire())
    await blobs.put("x", b"1")
    await blobs.put("x", b"1")
    assert await blobs.get("x") == b"1"


@pytest.mark.parametrize("step", ["lost request", "lost reply", 11, 13])
@on_virtual_time
async def test_failed_blob_put_is_unavailable(step: str | int) -> None:
    wire = Wire()
    wire.script = [step]
    with pytest.raises(Unavailable):
        await blobs_of(wire).put("x", b"1")


@pytest.mark.parametrize("seed", range(20))
@on_virtual_time
async def test_peer_blob_is_found_despite_stale_seq_kv_reads(seed: int) -> None:
    wire = Wire(seed)
    reader, writer = blobs_of(wire, "n0"), blobs_of(wire, "n1")
    for number in range(20):
        await writer.put(f"{number}", b"%d" % number)
        assert await reader.get(f"{number}") == b"%d" % number


@on_virtual_time
async def test_peer_blob_is_found_after_reader_restarts() -> None:
    """A node refreshes its seq-kv view with a write, whose value must differ after a restart."""
    wire = Wire()
    writer = blobs_of(wire, "n1")
    for life in range(20):
        await writer.put(f"{life}", b"x")
        assert await blobs_of(wire, "n0", life).get(f"{life}") == b"x"


@on_virtual_time
async def test_get_of_unknown_blob_returns_none() -> None:
    wire = Wire()
    await blobs_of(wire, "n1").put("x", b"1")
    assert await blobs_of(wire).get("y") is None


@on_virtual_time
async def test_unanswered_blob_get_is_unavailable_not_missing() -> None:
    for lost_call in range(3):
        wire = Wire()
        wire.script = [*[""] * lost_call, "lost reply"]
        with pytest.raises(Unavailable):
            await blobs_of(wire).get("x")


@on_virtual_time
async def test_blob_with_invalid_data_is_corrupt() -> None:
    wire = Wire()
    write(wire, "seq-kv", "journal/x", "no base64!")
    with pytest.raises(Corrupt):
        await blobs_of(wire).get("x")
