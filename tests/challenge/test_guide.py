"""The requests in docs/guides/gossip-glomers.md produce the documented replies."""

import json
import re
import subprocess
import sys

import pytest

from tests import ROOT
from tidings.challenge.workbench.network import default_services

GUIDE = (ROOT / "docs" / "guides" / "gossip-glomers.md").read_text()
INIT, RPCS, SERVICE_CALLS = (
    [json.loads(line) for line in block.splitlines() if line]
    for block in re.findall(r"^```json\n(.*?)^```", GUIDE, re.DOTALL | re.MULTILINE)
)


@pytest.mark.real
def test_guide_matches_starter_node_replies():
    requests = [INIT[0], *({"src": "c1", "dest": "n0", "body": body} for body in RPCS[::2])]
    output = subprocess.check_output(
        [sys.executable, "-IS", ROOT / "examples" / "starter_node.py"],
        input="".join(f"{json.dumps(request)}\n" for request in requests),
        text=True,
    )
    init_ok, *replies = map(json.loads, output.splitlines())
    assert init_ok == INIT[1]
    assert [reply["body"] for reply in replies] == RPCS[1::2]
    assert len(replies) == 4


@pytest.mark.parametrize("name", ["lin-kv", "seq-kv"])
def test_guide_matches_kv_service_replies(name):
    service = default_services(seed=1)[name]
    replies = [
        {**service.handle("n0", request), "in_reply_to": request["msg_id"]}
        for request in SERVICE_CALLS[::2]
    ]
    assert replies == SERVICE_CALLS[1::2]
    assert {reply["type"] for reply in replies} == {"read_ok", "write_ok", "cas_ok", "error"}
