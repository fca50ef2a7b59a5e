import asyncio
from typing import Any

import pytest

from tests.support.challenge.in_process import FakeNode, Handler, Log, make_network
from tests.support.virtual_time import on_virtual_time
from tidings.challenge.workbench.client import DEFINITE_ERRORS, KafkaClient, NodeConnection
from tidings.challenge.workbench.network import ClientClosed
from tidings.challenge.workbench.operations import Completion, WorkloadOperation
from tidings.challenge.workbench.services import Body
from tidings.testing.loop import run

TIMEOUT_S = 5.0
POLL = WorkloadOperation("poll", [["poll"]])


def send(key: str, message: int) -> WorkloadOperation:
    return WorkloadOperation("send", [["send", key, message]])


def assign(*keys: str, **options: Any) -> WorkloadOperation:
    return WorkloadOperation("assign", list(keys), **options)


def perform(
    handler: Handler, *operations: WorkloadOperation, timeout_s: float = TIMEOUT_S
) -> tuple[list[Completion], list[Body]]:
    """Run operations with one client on one node; return their completions and the requests."""

    async def main() -> tuple[list[Completion], list[Body]]:
        network = make_network()
        node = FakeNode(network, "n0", handler)
        client = KafkaClient(NodeConnection(network, "n0"), timeout_s=timeout_s)
        completions = [await client.perform(operation) for operation in operations]
        return completions, [
            {name: value for name, value in request.items() if name != "msg_id"}
            for request in node.requests
        ]

    return run(main())


def replies(**by_type: Body | None) -> Handler:
    return lambda body: by_type[body["type"]]


def error(code: int) -> Body:
    return {"type": "error", "code": code, "text": "no"}


def test_send_completion_has_offset() -> None:
    [completion], _ = perform(replies(send={"type": "send_ok", "offset": 7}), send("k", 3))
    assert completion == Completion("ok", [["send", "k", [7, 3]]])


def test_poll_commits_its_records_before_it_completes() -> None:
    log = Log()
    _, requests = perform(log.handle, send("k", 1), send("k", 2), assign("k"), POLL, POLL)
    assert requests[2:] == [
        {"type": "list_committed_offsets", "keys": ["k"]},
        {"type": "poll", "offsets": {"k": 0}},
        {"type": "commit_offsets", "offsets": {"k": 1}},
        {"type": "poll", "offsets": {"k": 2}},
    ]
    assert log.committed == {"k": 1}


def test_poll_completion_has_records_as_lists() -> None:
    log = Log()
    completions, _ = perform(log.handle, send("k", 1), assign("k"), POLL)
    assert completions[-1].value == [["poll", {"k": [[0, 1]]}]]


def test_poll_without_an_assignment_requests_no_keys() -> None:
    [completion], requests = perform(Log().handle, POLL)
    assert completion == Completion("ok", [["poll", {}]])
    assert requests == [{"type": "poll", "offsets": {}}]


def test_poll_advances_past_holes() -> None:
    node = replies(
        poll={"type": "poll_ok", "msgs": {"k": [[3, "a"], [8, "b"]], "empty": []}},
        commit_offsets={"type": "commit_offsets_ok"},
        list_committed_offsets={"type": "list_committed_offsets_ok", "offsets": {}},
    )
    _, requests = perform(node, assign("k"), POLL, POLL)
    assert requests[2]["offsets"] == {"k": 8}
    assert requests[3] == {"type": "poll", "offsets": {"k": 9, "empty": 0}}


def test_assign_keeps_positions_and_starts_new_keys_at_zero() -> None:
    log = Log()
    log.messages = {"held": [1, 2], "new": [1], "committed": [1, 2, 3]}
    log.committed = {"committed": 2}
    operations = (assign("held"), POLL, assign("held", "committed", "new"), POLL)
    _, requests = perform(log.handle, *operations)
    assert requests[-2] == {"type": "poll", "offsets": {"held": 2, "committed": 0, "new": 0}}


def test_assign_drops_unassigned_keys() -> None:
    log = Log()
    log.messages = {"a": [1, 2]}
    _, requests = perform(log.handle, assign("a"), POLL, assign("b"), POLL)
    assert requests[-1] == {"type": "poll", "offsets": {"b": 0}}


def test_assign_with_seek_to_beginning_sends_no_request() -> None:
    log = Log()
    log.committed = {"a": 9}
    [completion, _], requests = perform(log.handle, assign("a", seek_to_beginning=True), POLL)
    assert completion == Completion("ok", ["a"])
    assert requests == [{"type": "poll", "offsets": {"a": 0}}]


def test_crash_is_info_and_sends_no_request() -> None:
    [completion], requests = perform(Log().handle, WorkloadOperation("crash"))
    assert completion == Completion("info", None)
    assert requests == []


@pytest.mark.parametrize("code", sorted(DEFINITE_ERRORS))
def test_definite_error_is_fail(code: int) -> None:
    [completion], _ = perform(replies(send=error(code)), send("k", 1))
    assert completion == Completion("fail", [["send", "k", 1]], f"error {code}: no")


@pytest.mark.parametrize("code", [0, 13, 1000, 99])
def test_indefinite_error_is_info(code: int) -> None:
    [completion], _ = perform(replies(send=error(code)), send("k", 1))
    assert completion.type == "info"


def test_timeout_is_info() -> None:
    async def main() -> tuple[float, Completion]:
        network = make_network()
        FakeNode(network, "n0", replies(send=None))
        client = KafkaClient(NodeConnection(network, "n0"), timeout_s=TIMEOUT_S)
        completion = await client.perform(send("k", 1))
        return asyncio.get_running_loop().time(), completion

    now_s, completion = run(main())
    assert now_s == pytest.approx(TIMEOUT_S)
    assert completion == Completion("info", [["send", "k", 1]], "send: no reply in time")


@pytest.mark.parametrize("reply", [None, error(0), error(11)])
def test_assign_fails_on_timeout_or_error(reply: Body | None) -> None:
    [completion], _ = perform(replies(list_committed_offsets=reply), assign("k"))
    assert completion.type == "fail"


def test_failed_assign_keeps_previous_assignment() -> None:
    responses = iter([{"type": "list_committed_offsets_ok", "offsets": {"a": 4}}, error(0)])
    requests: list[Body] = []

    def node(body: Body) -> Body:
        requests.append(body)
        return {"type": "poll_ok", "msgs": {}} if body["type"] == "poll" else next(responses)

    perform(node, assign("a"), assign("b"), POLL)
    assert requests[-1]["offsets"] == {"a": 0}


def test_poll_with_failed_commit_fails_but_advances_position() -> None:
    node = replies(
        poll={"type": "poll_ok", "msgs": {"k": [[0, 1]]}},
        commit_offsets=error(11),
        list_committed_offsets={"type": "list_committed_offsets_ok", "offsets": {}},
    )
    completions, requests = perform(node, assign("k"), POLL, POLL)
    assert completions[1] == Completion("fail", [["poll"]], "error 11: no")
    assert requests[3] == {"type": "poll", "offsets": {"k": 1}}


@pytest.mark.parametrize(
    ("reply", "advice"),
    [
        ({"type": "poll", "msgs": {}}, 'Set "type" to "poll_ok"'),
        ({"type": "poll_ok"}, 'even if it is 0 or empty: "msgs"'),
        ({"type": "poll_ok", "msgs": None}, "In Go, create the map with make"),
        ({"type": "poll_ok", "msgs": {"k": [[0.0, 1]]}}, "with integers as offsets"),
        ({"type": "poll_ok", "msgs": {}, "offsets": {}}, "Build a new body"),
        ({"type": "poll_ok", "msgs": {}, "msg_id": None}, 'Omit "msg_id"'),
        ({"type": "error", "code": "11"}, "Use 13"),
    ],
)
@on_virtual_time
async def test_invalid_reply_is_counted_with_advice(reply: Body, advice: str) -> None:
    network = make_network()
    FakeNode(network, "n0", replies(poll=reply))
    client = KafkaClient(NodeConnection(network, "n0", network.diagnostics), timeout_s=TIMEOUT_S)
    assert [(await client.perform(POLL)).type for _ in range(3)] == ["info"] * 3
    [protocol_error] = network.diagnostics.errors
    assert protocol_error.count == 3
    assert advice in protocol_error.advice


@on_virtual_time
async def test_offset_too_large_for_maelstrom_is_reported() -> None:
    network = make_network()
    FakeNode(network, "n0", replies(send={"type": "send_ok", "offset": 10**15}))
    client = KafkaClient(NodeConnection(network, "n0", network.diagnostics), timeout_s=TIMEOUT_S)
    assert (await client.perform(send("k", 1))).type == "ok"
    assert "Count offsets from 0" in network.diagnostics.errors[0].advice


def test_late_reply_to_earlier_request_is_ignored() -> None:
    """The first reply arrives after its timeout, while the second request is pending."""

    async def main() -> list[Completion]:
        network = make_network()

        def handle(body: Body) -> Body | None:
            if body["msg"] == 1:
                return None
            node.reply("c0", {"type": "send_ok", "offset": 1, "in_reply_to": 1})
            return {"type": "send_ok", "offset": 2}

        node = FakeNode(network, "n0", handle)
        client = KafkaClient(NodeConnection(network, "n0"), timeout_s=TIMEOUT_S)
        return [await client.perform(send("k", 1)), await client.perform(send("k", 2))]

    first, second = run(main())
    assert first.type == "info"
    assert second == Completion("ok", [["send", "k", [2, 2]]])


@on_virtual_time
async def test_closed_connection_rejects_messages() -> None:
    network = make_network()
    node = FakeNode(network, "n0", replies(init=None))
    connection = NodeConnection(network, "n0")
    connection.close()
    with pytest.raises(ClientClosed, match="c0"):
        node.reply("c0", {"type": "init_ok", "in_reply_to": 1})


def test_transaction_is_one_request_and_advances_positions() -> None:
    steps = [["send", "k", 5], ["poll"], ["send", "j", 6]]
    completed_steps = [
        ["send", "k", [9, 5]],
        ["poll", {"k": [[0, 1], [1, 2]]}],
        ["send", "j", [0, 6]],
    ]
    node = replies(
        txn={"type": "txn_ok", "txn": completed_steps},
        poll={"type": "poll_ok", "msgs": {}},
        list_committed_offsets={"type": "list_committed_offsets_ok", "offsets": {}},
    )
    completions, requests = perform(node, assign("k"), WorkloadOperation("txn", steps), POLL)
    assert completions[1] == Completion("ok", completed_steps, requested_offsets={"k": 0})
    assert requests[1:] == [
        {"type": "txn", "txn": steps, "offsets": {"k": 0}},
        {"type": "poll", "offsets": {"k": 2}},
    ]


@pytest.mark.parametrize("completed_steps", [[], [["send", "k", [9, 6]]], [["poll", {}]]])
def test_transaction_reply_with_different_steps_is_info(completed_steps: Any) -> None:
    node = replies(txn={"type": "txn_ok", "txn": completed_steps})
    [completion], _ = perform(node, WorkloadOperation("txn", [["send", "k", 5]]))
    assert completion.type == "info"
    assert "a different transaction" in str(completion.error)
