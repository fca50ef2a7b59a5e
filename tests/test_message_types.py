"""mypy finds mistakes in the use of Kafka's messages, and their types cost nothing at run time."""

import re
import subprocess
import sys

import pytest

from tests import ROOT

PROGRAM = """\
from collections.abc import Iterator
from typing import assert_type

from kio.schema.errors import ErrorCode

from tidings.client.checked_coordinator import Coordinator
from tidings.client.connection import Connection
from tidings.kafka.apis import Api
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers import classic_groups, offsets
from tidings.kafka.handlers.refusal import NO_ERROR
from tidings.kafka.messages import OffsetCommitRequest, OffsetCommitResponse


def read(request: OffsetCommitRequest) -> None:
    assert_type(request.topics[0].partitions[0].committed_metadata, str | None)
    assert_type(getattr(request, "group_instance_id", None), str | None)
    assert_type(getattr(request.topics[0], "name", 0), str | int)
    print(request.group)  # attr-defined
    print(request.topics[0].partitions[0].offset)  # attr-defined
    print(request.group_instance_id)  # attr-defined
    print(getattr(request, "instance_id", None))  # attr-defined
    print(hasattr(request, "instance_id"))  # attr-defined


def respond(names: list[str]) -> Iterator[OffsetCommitResponse]:
    yield {"topics": ({"name": n, "partitions": [{"error_code": ErrorCode.none}]} for n in names)}
    yield {"throttle_time_ms": 0}  # typeddict-unknown-key
    yield {"topics": ({"nmae": name} for name in names)}  # typeddict-unknown-key
    yield {"topics": [{"partitions": [{"index": 0}]}]}  # typeddict-unknown-key
    yield {"topics": [{"name": None}]}  # typeddict-item
    yield {**NO_ERROR}  # typeddict-unknown-key


Api(8, "offset_commit", 1, 10, offsets.offset_commit, burst_handler=offsets.offset_commits)
Api(8, "offset_commit", 1, 10, classic_groups.heartbeat)  # arg-type
Api(12, "heartbeat", 0, 4, classic_groups.heartbeat, None, offsets.offset_commits)  # arg-type


async def ask(connection: Connection, coordinator: Coordinator) -> None:
    response = await connection.ask("metadata", topics=[{"name": "a"}])
    assert_type(response.brokers[0].port, int)
    print(response.broker)  # attr-defined
    print(response.cluster_id)  # attr-defined
    await connection.ask("metadata", topic=None)  # call-arg
    await connection.ask("metadata", topics=[{"nmae": "a"}])  # typeddict-unknown-key
    await connection.ask("metdata")  # arg-type
    await coordinator.ask("heartbeat", group_id=1)  # arg-type
"""
"""Each line with a mistake ends with mypy's code for it."""


@pytest.mark.extended
def test_mypy_reports_exactly_the_lines_that_misuse_a_message(tmp_path):
    pytest.importorskip("mypy")
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", "--cache-dir", tmp_path / "cache", program]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    reported = re.findall(r"program\.py:(\d+): error: .*\[([\w-]+)\]$", result.stdout, re.MULTILINE)
    expected = [
        (str(number), line.partition("  # ")[2])
        for number, line in enumerate(PROGRAM.splitlines(), 1)
        if "  # " in line
    ]
    assert reported == expected, result.stdout + result.stderr


def test_message_types_do_not_exist_at_run_time():
    for module in ("tidings.kafka.messages", "tidings.client.messages"):
        with pytest.raises(ModuleNotFoundError):
            __import__(module)
