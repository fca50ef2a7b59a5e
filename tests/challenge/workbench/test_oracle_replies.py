"""The workbench treats each line from a node as Maelstrom 0.2.4 does.

`oracle/replies.jsonl` records how Maelstrom's own parser, network and kafka client handled each
line as the reply to one operation: the outcome, the offsets that the client then committed, and
the offsets from which it would poll next. `refused` means that Maelstrom stops reading the node.
"""

import asyncio
import json
from pathlib import Path

import msgspec
import pytest

from tests.support.challenge.in_process import make_network
from tidings.challenge.workbench.client import KafkaClient, NodeConnection
from tidings.challenge.workbench.envelope import MalformedMessage, format_line, parse_line
from tidings.challenge.workbench.network import Envelope, UnknownAddress
from tidings.challenge.workbench.operations import WorkloadOperation
from tidings.challenge.workbench.services import LinKV
from tidings.testing.loop import run

ORACLE = Path(__file__).parent / "oracle" / "replies.jsonl"
PROBES = [json.loads(line) for line in ORACLE.read_text().splitlines()]

OPERATIONS = {
    "send": WorkloadOperation("send", [["send", "k", 5]]),
    "poll": WorkloadOperation("poll", [["poll"]]),
    "assign": WorkloadOperation("assign", ["k"]),
}
COMMIT_OK = b'{"src":"n0","dest":"c0","body":{"type":"commit_offsets_ok","in_reply_to":2}}'


async def reply_with(op, line):
    """Reply to `op` with `line`. Return the observations, requests and protocol errors."""
    network = make_network(services={"lin-kv": LinKV()})
    requests, refusals = [], []

    def receive(message: Envelope) -> None:
        requests.append(format_line(msgspec.structs.replace(message, id=0)).decode())
        try:
            network.send(parse_line(line.encode() if len(requests) == 1 else COMMIT_OK).message)
        except (MalformedMessage, UnknownAddress) as error:
            refusals.append(error)

    loop = asyncio.get_running_loop()
    network.attach_node("n0", lambda message: loop.call_soon(receive, message))
    network.attach_node("n1", lambda _: None)
    client = KafkaClient(NodeConnection(network, "n0", network.diagnostics), timeout_s=5)
    completion = await client.perform(OPERATIONS[op])
    outcome = completion.type
    if refusals:
        outcome = "refused"
    elif "no reply in time" in str(completion.error):
        outcome = "timeout"
    elif "malformed" in str(completion.error) and outcome == "info":
        outcome = "malformed"
    commit = msgspec.json.decode(requests[1])["body"]["offsets"] if requests[1:] else None
    observed = {"outcome": outcome, "commit": commit, "offsets": client._offsets}
    return observed, requests, network.diagnostics.errors


def test_oracle_covers_every_outcome():
    outcomes = {probe["outcome"] for probe in PROBES}
    assert outcomes == {"ok", "fail", "info", "timeout", "malformed", "refused"}


@pytest.mark.parametrize("probe", PROBES, ids=lambda probe: f"{probe['op']} {probe['line']}")
def test_line_has_the_same_effect_as_in_maelstrom(probe):
    observed, _, errors = run(reply_with(probe["op"], probe["line"]))
    assert observed == {name: probe[name] for name in observed}
    went_to_client = '"dest":"c0"' in probe["line"]
    if probe["outcome"] in ("malformed", "timeout") and went_to_client:
        [error] = errors
        assert error.line.startswith('{"src":"n0","dest":"c0","body":{')


@pytest.mark.parametrize(
    ("op", "body"),
    [
        ("send", '{"key":"k","msg":5,"type":"send","msg_id":1}'),
        ("poll", '{"offsets":{},"type":"poll","msg_id":1}'),
        ("assign", '{"keys":["k"],"type":"list_committed_offsets","msg_id":1}'),
    ],
)
def test_request_has_the_same_bytes_as_in_maelstrom(op, body):
    _, [request], _ = run(reply_with(op, ""))
    assert request == f'{{"id":0,"src":"c0","dest":"n0","body":{body}}}'
