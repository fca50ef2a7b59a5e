"""The programs in docs/reference/groups.md are those in `examples`. The tutorial runs one."""

import os
import re
import subprocess
import sys

import pytest
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from tests import ROOT


def test_page_shows_the_example_files():
    page = (ROOT / "docs" / "reference" / "groups.md").read_text()
    examples = re.findall(r"`(examples/\S+)`:\n\n```py\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    assert len(examples) == page.count("```py") == 2
    for path, block in examples:
        assert (ROOT / path).read_text().replace("  # noqa: T201", "").endswith(f"\n\n{block}")


@pytest.mark.real
def test_share_consumer_prints_jobs(fresh_kafka):
    admin = AdminClient({"bootstrap.servers": fresh_kafka.bootstrap_servers})
    reset = ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
    )
    group = ConfigResource(ResourceType.GROUP, "workers", incremental_configs=[reset])
    admin.incremental_alter_configs([group])[group].result(timeout=30)
    fresh_kafka.create_topic("jobs", 1)
    fresh_kafka.append("jobs", [b"wash", b"dry"])
    command = [sys.executable, ROOT / "examples" / "share_consumer.py"]
    environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": fresh_kafka.bootstrap_servers}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as worker:
        try:
            assert [worker.stdout.readline(), worker.stdout.readline()] == ["wash\n", "dry\n"]
        finally:
            worker.kill()
