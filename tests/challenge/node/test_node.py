"""The node routes messages and sends exactly one reply to each request."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from random import Random
from typing import Any, NoReturn, cast

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.virtual_time import on_virtual_time
from tidings.challenge.node import node as node_module
from tidings.challenge.node.design import Body, Network, Polled
from tidings.challenge.node.node import FINISH_TIMEOUT_S, REQUEST_TIMEOUT_S, Node
from tidings.errors import Fenced, Indeterminate, InvalidRequest, Unavailable
from tidings.stores.maelstrom_kv import CallFailed
from tidings.testing import loop as virtual_time

CLIENT_TIMEOUT_S = 5
"""The request timeout of a Maelstrom client."""

INIT = {"type": "init", "msg_id": 1, "node_id": "n1", "node_ids": ["n1", "n2"]}


class ScriptedDesign:
    """A design whose behavior depends on the message that it receives."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.peer_messages: list[tuple[str, Body]] = []
        self.background = asyncio.Event()
        self.release = asyncio.Event()

    async def run(self) -> None:
        await self.background.wait()
        raise OSError("the disk is on fire")

    async def send(self, key: str, message: Any) -> int:
        del key
        if message == "hang":
            await self.release.wait()
        return cast("int", object()) if message == "unwritable" else 7

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        return {key: [(offset, [None, 1.5, 2**70])] for key, offset in offsets.items()}

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        raise Fenced(str(offsets))

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        return dict.fromkeys(keys, 3)

    def handle_message(self, source: str, body: Body) -> None:
        self.peer_messages.append((source, body))
        if body.get("type") == "bad":
            raise KeyError("bad")


class Harness:
    """Runs a node, feeds it input and collects its output."""

    def __init__(self, seed: int = 0) -> None:
        self.replies: list[dict[str, Any]] = []
        # The deadline of the most recent reply.
        self.until_s = 0.0
        self.design: ScriptedDesign | None = None
        self.node = Node(self._create_design, Random(seed), self._write)

    def _create_design(self, network: Network, rng: Random) -> ScriptedDesign:
        del rng
        self.design = ScriptedDesign(network)
        return self.design

    def _write(self, line: bytes, until_s: float) -> None:
        assert line.endswith(b"\n")
        assert line.count(b"\n") == 1
        self.replies.append(msgspec.json.decode(line))
        self.until_s = until_s

    def deliver(self, body: Body, source: str = "c1", sent_s: float | None = None) -> None:
        line = msgspec.json.encode({"src": source, "dest": "n1", "body": body})
        self.node.receive(line, sent_s)

    async def request_reply(self, body: Body, source: str = "c1") -> dict[str, Any]:
        """Deliver a request, assert that it gets exactly one reply, and return the reply's body."""
        count = len(self.replies)
        self.deliver(body, source)
        await asyncio.sleep(0.001)
        [reply] = self.replies[count:]
        assert (reply["src"], reply["dest"]) == ("n1", source)
        reply_body: dict[str, Any] = reply["body"]
        assert reply_body.pop("in_reply_to") == body["msg_id"]
        return reply_body

    async def initialize(self) -> ScriptedDesign:
        assert await self.request_reply(INIT) == {"type": "init_ok"}
        assert self.design is not None
        return self.design


@asynccontextmanager
async def running_node(seed: int = 0) -> AsyncIterator[Harness]:
    harness = Harness(seed)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(harness.node.run())
        await asyncio.sleep(0)
        yield harness
        harness.node.finish()


@on_virtual_time
async def test_restarted_node_ignores_a_reply_to_its_predecessor() -> None:
    late = {}
    for seed in 1, 2:
        async with running_node(seed) as node, asyncio.TaskGroup() as tasks:
            network = (await node.initialize()).network
            call = tasks.create_task(network.call("lin-kv", {"type": "read"}, timeout_s=1))
            await asyncio.sleep(0)
            own = {"in_reply_to": node.replies[-1]["body"]["msg_id"], "value": seed}
            for reply in filter(None, (late, own)):
                node.deliver(reply, "lin-kv")
            assert (await call)["value"] == seed
            late = own


@pytest.mark.parametrize("body", [{"type": "poll", "offsets": {}}, {"type": "poll"}, {"type": "x"}])
@on_virtual_time
async def test_request_that_was_sent_before_init_gets_no_reply(body: Body) -> None:
    async with running_node() as node:
        for number, source, fields in (50, "c9", INIT), (51, "c1", body), (49, "c2", body):
            envelope = {"id": number, "src": source, "dest": "n1", "body": {**fields, "msg_id": 1}}
            node.node.receive(msgspec.json.encode(envelope))
        await asyncio.sleep(CLIENT_TIMEOUT_S)
        assert [reply["dest"] for reply in node.replies] == ["c9", "c1"]


@pytest.mark.guarantee(name="node-one-reply")
@on_virtual_time
async def test_each_request_type_gets_its_reply() -> None:
    async with running_node() as node:
        await node.initialize()
        send = {"type": "send", "msg_id": 2, "key": "k", "msg": 1}
        assert await node.request_reply(send) == {"type": "send_ok", "offset": 7}
        poll = {"type": "poll", "msg_id": 3, "offsets": {"k": 4}}
        pairs = [[4, [None, 1.5, 2**70]]]
        assert await node.request_reply(poll) == {"type": "poll_ok", "msgs": {"k": pairs}}
        list_offsets = {"type": "list_committed_offsets", "msg_id": 4, "keys": ["k"]}
        assert (await node.request_reply(list_offsets))["offsets"] == {"k": 3}
        commit = {"type": "commit_offsets", "msg_id": 5, "offsets": {"k": 1}}
        assert (await node.request_reply(commit))["code"] == 14
        txn = {"type": "txn", "msg_id": 6, "txn": [["send", "k", 1], ["poll"]], "offsets": {}}
        assert (await node.request_reply(txn))["code"] == 10, (
            "this design does not support transactions"
        )
        assert (await node.request_reply({**txn, "txn": [["poll"]] * 1001}))["code"] == 12


@on_virtual_time
async def test_request_before_init_is_temporarily_unavailable() -> None:
    async with running_node() as node:
        reply = await node.request_reply({"type": "poll", "msg_id": 9, "offsets": {}})
        assert reply["code"] == 11
        assert "init" in reply["text"]


@on_virtual_time
async def test_second_init_is_rejected() -> None:
    async with running_node() as node:
        design = await node.initialize()
        second_init = {"type": "init", "msg_id": 2, "node_id": "n9", "node_ids": ["n9"]}
        assert (await node.request_reply(second_init))["code"] == 12
        assert design.network.node_id == "n1"
        assert node.design is design


@pytest.mark.parametrize(
    ("body", "code"),
    [
        ({"type": "frobnicate"}, 10),
        ({"type": None}, 12),
        ({}, 12),
        ({"type": "send", "key": "k"}, 12),
        ({"type": "poll", "offsets": {"k": -1}}, 12),
        ({"type": "init", "node_id": 1}, 12),
    ],
)
@on_virtual_time
async def test_invalid_request_gets_a_protocol_error(body: Body, code: int) -> None:
    async with running_node() as node:
        await node.initialize()
        reply = await node.request_reply({**body, "msg_id": 2})
        assert reply["type"] == "error"
        assert reply["code"] == code
        assert reply["text"]


@pytest.mark.guarantee(name="node-definite-errors")
@pytest.mark.parametrize(
    ("failure", "code"),
    [
        (InvalidRequest("x"), 12),
        (Unavailable("x"), 11),
        (Indeterminate("x"), 0),
        (CallFailed(22, "x"), 13),
        (ZeroDivisionError("x"), 13),
        (ExceptionGroup("x", [Unavailable("x")]), 13),
    ],
)
@on_virtual_time
async def test_design_exception_maps_to_error_code(
    failure: Exception, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        del arguments
        raise failure

    async with running_node() as node:
        monkeypatch.setattr(await node.initialize(), "send", fail)
        send = {"type": "send", "msg_id": 2, "key": "k", "msg": 1}
        assert (await node.request_reply(send))["code"] == code
        poll = {"type": "poll", "msg_id": 3, "offsets": {}}
        assert (await node.request_reply(poll))["type"] == "poll_ok"


@on_virtual_time
async def test_unserializable_reply_becomes_crash_error() -> None:
    async with running_node() as node:
        await node.initialize()
        send = {"type": "send", "msg_id": 2, "key": "k", "msg": "unwritable"}
        assert (await node.request_reply(send))["code"] == 13


@pytest.mark.guarantee(name="node-one-reply")
@on_virtual_time
async def test_hung_request_is_answered_before_the_client_timeout() -> None:
    async with running_node() as node:
        await node.initialize()
        node.deliver({"type": "send", "msg_id": 2, "key": "k", "msg": "hang"})
        await asyncio.sleep(REQUEST_TIMEOUT_S + 0.1)
        assert REQUEST_TIMEOUT_S + 0.1 < CLIENT_TIMEOUT_S
        assert node.replies[-1]["body"]["code"] == 0


@on_virtual_time
async def test_queue_time_counts_against_the_deadline() -> None:
    async with running_node() as node:
        await node.initialize()
        await asyncio.sleep(10)
        start_s = asyncio.get_running_loop().time()
        send = {"type": "send", "msg_id": 2, "key": "k", "msg": "hang"}
        node.deliver(send, sent_s=start_s - REQUEST_TIMEOUT_S + 1)
        await asyncio.sleep(0.9)
        assert node.replies[-1]["body"]["type"] == "init_ok"
        await asyncio.sleep(0.2)
        assert node.replies[-1]["body"]["code"] == 0


@on_virtual_time
async def test_expired_request_is_not_started(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running_node() as node:
        design = await node.initialize()
        send_calls: list[object] = []
        monkeypatch.setattr(design, "send", lambda *arguments: send_calls.append(arguments))
        await asyncio.sleep(10)
        send = {"type": "send", "msg_id": 2, "key": "k", "msg": 1}
        node.deliver(send, sent_s=asyncio.get_running_loop().time() - CLIENT_TIMEOUT_S)
        await asyncio.sleep(10)
        assert send_calls == []
        assert node.replies[-1]["body"]["type"] == "init_ok"


@pytest.mark.guarantee(name="node-one-reply")
@pytest.mark.parametrize(
    "body",
    [
        {"type": "send", "key": "k", "msg": 1},
        {"type": "send", "key": "k", "msg": "unwritable"},
        {"type": "commit_offsets", "offsets": {"k": 1}},
        {"type": "send"},
        {"type": "frobnicate"},
        {"type": "init", "node_id": "n1", "node_ids": ["n1"]},
    ],
)
@on_virtual_time
async def test_reply_expires_before_client_timeout(body: Body) -> None:
    async with running_node() as node:
        await node.initialize()
        sent_s = asyncio.get_running_loop().time()
        await asyncio.sleep(1)
        node.deliver({**body, "msg_id": 2}, sent_s=sent_s)
        await asyncio.sleep(0.1)
        assert node.replies[-1]["body"]["in_reply_to"] == 2
        timeout_s = 10 if body["type"] == "init" else CLIENT_TIMEOUT_S
        assert sent_s + 1 < node.until_s < sent_s + timeout_s


@on_virtual_time
async def test_design_creation_error_is_returned_from_init() -> None:
    def fail(*_: object) -> NoReturn:
        raise OSError("no room")

    replies: list[Any] = []
    node = Node(fail, Random(0), lambda line, _: replies.append(msgspec.json.decode(line)["body"]))
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(node.run())
        await asyncio.sleep(0)
        node.receive(msgspec.json.encode({"src": "c1", "dest": "n1", "body": INIT}))
        node.finish()
    assert [reply["code"] for reply in replies] == [13]
    assert "no room" in replies[0]["text"]


@on_virtual_time
async def test_requests_over_in_flight_limit_are_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(node_module, "REQUESTS_IN_FLIGHT_MAX", 2)
    async with running_node() as node:
        design = await node.initialize()
        for number in (2, 3):
            node.deliver({"type": "send", "msg_id": number, "key": "k", "msg": "hang"})
        send = {"type": "send", "msg_id": 4, "key": "k", "msg": 1}
        assert (await node.request_reply(send))["code"] == 11
        design.release.set()
        await asyncio.sleep(0.001)
        assert (await node.request_reply({**send, "msg_id": 5}))["type"] == "send_ok"


@on_virtual_time
async def test_peer_message_reaches_the_design_without_a_reply() -> None:
    async with running_node() as node:
        design = await node.initialize()
        before = list(node.replies)
        node.deliver({"type": "gossip", "x": 1}, source="n2")
        node.deliver({"type": "bad"}, source="n2")
        node.deliver({"type": "ask", "msg_id": 5}, source="n2")
        node.deliver({"type": "gossip", "x": 1}, source="n3")
        await asyncio.sleep(1)
        assert [source for source, _ in design.peer_messages] == ["n2", "n2", "n2"]
        assert node.replies == before


@on_virtual_time
async def test_call_accepts_reply_only_from_its_destination() -> None:
    async with running_node() as node, asyncio.TaskGroup() as tasks:
        design = await node.initialize()
        call = tasks.create_task(
            design.network.call("lin-kv", {"type": "read", "key": "k"}, timeout_s=1)
        )
        await asyncio.sleep(0.5)
        request = node.replies[-1]
        msg_id = request["body"]["msg_id"]
        assert request["dest"] == "lin-kv"
        node.deliver({"type": "read_ok", "in_reply_to": msg_id, "value": "no"}, source="seq-kv")
        node.deliver({"type": "read_ok", "in_reply_to": msg_id, "value": "yes"}, source="lin-kv")
        assert (await call)["value"] == "yes"


@pytest.mark.parametrize(
    ("reply", "code"),
    [({"code": 22, "text": "t"}, 22), ({"code": "22"}, 13), ({"code": True}, 13), ({}, 13)],
)
@on_virtual_time
async def test_error_reply_raises_call_failed_with_its_code(reply: Body, code: int) -> None:
    async with running_node() as node, asyncio.TaskGroup() as tasks:
        design = await node.initialize()

        async def call() -> int:
            try:
                await design.network.call("lin-kv", {"type": "cas"}, timeout_s=1)
            except CallFailed as error:
                return error.code
            return -1

        task = tasks.create_task(call())
        await asyncio.sleep(0.1)
        msg_id = node.replies[-1]["body"]["msg_id"]
        node.deliver({"type": "error", "in_reply_to": msg_id, **reply}, source="lin-kv")
        assert await task == code


@on_virtual_time
async def test_call_timeout_is_indeterminate_and_late_reply_is_ignored() -> None:
    async with running_node() as node:
        design = await node.initialize()
        with pytest.raises(Indeterminate, match="lin-kv"):
            await design.network.call("lin-kv", {"type": "cas"}, timeout_s=1)
        msg_id = node.replies[-1]["body"]["msg_id"]
        node.deliver({"type": "cas_ok", "in_reply_to": msg_id}, source="lin-kv")


def test_background_task_failure_stops_the_node() -> None:
    async def main() -> None:
        async with running_node() as node:
            design = await node.initialize()
            design.background.set()
            await asyncio.sleep(1)

    with pytest.raises(ExceptionGroup) as raised:
        virtual_time.run(main())
    assert raised.group_contains(OSError, match="on fire")


@on_virtual_time
async def test_shutdown_answers_in_flight_requests_first() -> None:
    async with running_node() as node:
        design = await node.initialize()
        node.deliver({"type": "send", "msg_id": 2, "key": "k", "msg": "hang"})
        await asyncio.sleep(0)
        node.node.finish()
        await asyncio.sleep(FINISH_TIMEOUT_S / 2)
        design.release.set()
    assert node.replies[-1]["body"] == {"type": "send_ok", "offset": 7, "in_reply_to": 2}


def test_shutdown_abandons_hung_requests_without_a_reply() -> None:
    async def main() -> float:
        async with running_node() as node:
            await node.initialize()
            node.deliver({"type": "send", "msg_id": 2, "key": "k", "msg": "hang"})
            await asyncio.sleep(0)
        assert node.replies[-1]["body"]["type"] == "init_ok"
        return asyncio.get_running_loop().time()

    assert virtual_time.run(main()) == pytest.approx(FINISH_TIMEOUT_S, abs=0.1)


arbitrary_scalars = st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=3)
arbitrary_values = st.recursive(
    arbitrary_scalars,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner),
    max_leaves=5,
)
arbitrary_bodies = st.dictionaries(
    st.sampled_from(["type", "msg_id", "in_reply_to", "key", "msg", "offsets", "keys", "node_id"]),
    st.sampled_from(["send", "poll", "init", "commit_offsets", "error", "gossip", -1, {"k": -1}])
    | arbitrary_values,
)
arbitrary_lines = st.binary(max_size=30) | st.builds(
    lambda src, body: msgspec.json.encode({"src": src, "dest": "n1", "body": body}),
    st.sampled_from(["c1", "n2", "lin-kv", ""]) | arbitrary_values,
    arbitrary_bodies | arbitrary_values,
)


@pytest.mark.guarantee(name="node-malformed-input")
@pytest.mark.extended
@settings(max_examples=80)
@given(st.lists(arbitrary_lines, max_size=8))
@on_virtual_time
async def test_node_survives_malformed_lines_and_answers_only_requests(
    lines: list[bytes],
) -> None:
    async with running_node() as node:
        await node.initialize()
        node.replies.clear()
        for line in lines:
            node.node.receive(line)
        await asyncio.sleep(REQUEST_TIMEOUT_S + 1)
        reply_ids = [reply["body"]["in_reply_to"] for reply in node.replies]
        assert reply_ids == [
            msg_id for line in lines if (msg_id := expected_reply_id(line)) is not None
        ]
        node.replies.clear()
        send = {"type": "send", "msg_id": 2, "key": "k", "msg": 1}
        assert (await node.request_reply(send))["type"] == "send_ok"


def expected_reply_id(line: bytes) -> int | None:
    """Return the `in_reply_to` that the node must send for `line`, or None if no reply is due."""
    try:
        message = msgspec.json.decode(line)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None
    match message:
        case {"src": str(source), "dest": "n1", "body": {"msg_id": int(msg_id), **body}}:
            is_peer = source in ("n1", "n2")
            is_workload_type = body.get("type") in ("init", "send", "poll", "commit_offsets")
            is_request = body.get("in_reply_to") is None and not isinstance(msg_id, bool)
            return msg_id if is_request and (is_workload_type or not is_peer) else None
        case _:
            return None
