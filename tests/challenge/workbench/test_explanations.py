"""What a beginner reads about each of ten faulty nodes is in a file of `explanations`.

The nodes run on virtual time, so the text repeats exactly. `TIDINGS_TEST_REWRITE=1` rewrites the
files. Read the difference before you commit it.
"""

import asyncio
import os
import re
from pathlib import Path

import pytest

from tests.support.challenge.beginner_nodes import Node, PollsAfterTheOffset, WaitsForMissingKey
from tests.support.challenge.in_process import make_settings
from tidings.challenge.workbench import challenge, runner
from tidings.challenge.workbench.cluster import NodeCluster
from tidings.challenge.workbench.displays import PlainDisplay
from tidings.testing.loop import run

EXPLANATIONS = Path(__file__).with_name("explanations")


@pytest.fixture
def explain(tmp_path, monkeypatch):
    def summary_of(node_type):
        class Cluster(NodeCluster):
            async def _start_node(self, node_id):
                self._log(node_id)
                self._network.attach_node(node_id, node_type(self._network, node_id).receive)

        monkeypatch.setattr(runner, "NodeCluster", Cluster)
        settings = make_settings(
            store=tmp_path, seed=1, node_count=2, concurrency=4, rate=50, time_limit_s=10,
            latency_ms=20, key_count=2, recovery_s=1, final_polls_s=2,
        )  # fmt: skip
        display, lines = PlainDisplay([].append, [].append), []
        outcome = run(runner.run(settings, display=display, interrupt=asyncio.Event()))
        challenge.save_history(tmp_path / challenge.COMMITS, outcome.commit_history)
        challenge._check_outcome(settings, outcome, lines.append)
        return "\n".join(lines).replace(str(tmp_path), "store").strip() + "\n"

    return summary_of


def test_node_without_a_mistake_is_valid(explain):
    summary = explain(Node)
    assert summary.endswith("\nVALID\n")
    assert "protocol error" not in summary


@pytest.mark.parametrize("node_type", Node.__subclasses__())
def test_summary_explains_the_mistake(explain, node_type):
    name = re.sub(r"\B(?=[A-Z])", "-", node_type.__name__).lower()
    file, summary = EXPLANATIONS / f"{name}.txt", explain(node_type)
    if os.environ.get("TIDINGS_TEST_REWRITE"):
        file.write_text(summary, "utf-8")
    assert "INVALID" in summary or "protocol error" in summary
    assert summary == file.read_text("utf-8")


@pytest.mark.parametrize(
    ("node_type", "text"),
    [(PollsAfterTheOffset, "from offset 0 and got"), (WaitsForMissingKey, "Its last exchange")],
)
def test_report_shows_the_same_evidence(explain, tmp_path, node_type, text):
    explain(node_type)
    assert text in (tmp_path / "report.html").read_text("utf-8")
