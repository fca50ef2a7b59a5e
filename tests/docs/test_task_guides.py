"""The guides to replaying, erasing and getting the examples, run as printed."""

import os
import subprocess
import sys

import pytest

from tests import ROOT
from tests.kafka.metrics.test_broker_metrics import running_broker
from tests.support.pages import code_blocks, follow_page

pytestmark = [pytest.mark.extended, pytest.mark.real]


@pytest.fixture
def follow(tmp_path):
    (tmp_path / ".venv").symlink_to(sys.prefix)
    with running_broker(tmp_path / "data") as broker:
        environment = os.environ | {"TIDINGS_BROKER": broker.address}

        def run(page):
            steps = follow_page(f"docs/guides/{page}", tmp_path, environment, [])
            assert [step for step in steps if step.returncode] == []
            return steps

        yield run


def test_group_replays_and_a_new_group_starts_at_its_position(follow, tmp_path):
    steps = follow("replaying.md")
    assert (tmp_path / "billing.csv").read_text() == "orders,0,4\n"
    assert ["orders", "0", "3", "4", "1"] in [
        line.split()[:5] for line in steps[-1].stdout.splitlines()
    ]


def test_no_file_has_the_erased_values(follow, tmp_path):
    follow("erasing.md")
    files = [path for path in (tmp_path / "data").rglob("*") if path.is_file()]
    stored = b"".join(path.read_bytes() for path in files)
    assert b"ann@example.com" in stored
    assert b"Elm Street 2" in stored
    assert b"cleo@example.com" not in stored
    assert b"Oak Lane" not in stored


def test_sparse_clone_has_the_examples_but_not_the_source(tmp_path):
    (script,) = [text for _, text in code_blocks("docs/guides/installing.md") if "sparse" in text]
    environment = os.environ | {"TIDINGS_URL": str(ROOT)}
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=True)
    assert (tmp_path / "tidings/examples/queue/worker.py").exists()
    assert not (tmp_path / "tidings/src").exists()
