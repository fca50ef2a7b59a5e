"""Kafka's `kafka-streams-groups` tool manages active and empty streams groups."""

import asyncio
import subprocess
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.client.connection import connect
from tidings.testing import broker

pytestmark = pytest.mark.real

TOOL = "org.apache.kafka.tools.streams.StreamsGroupCommand"

MEMBER_TIMEOUT_MS = 3_600_000
"""The member sends no heartbeats while the tool runs, so its session must outlast the test."""

TOPOLOGY: dict[str, Any] = {
    "epoch": 0,
    "subtopologies": [
        {
            "subtopology_id": "0",
            "source_topics": ["lines"],
            "state_changelog_topics": [
                {
                    "name": "app-counts-changelog",
                    "partitions": 0,
                    "replication_factor": 0,
                    "topic_configs": [],
                }
            ],
            "repartition_source_topics": [],
            "copartition_groups": [],
        }
    ],
}


def send_request(address: str, api: str, **values: Any) -> Any:
    """Send a request for the group `app` and return the response."""

    async def send() -> Any:
        host, port = address.split(":")
        connection = await connect(host, int(port))
        response = await connection.ask(api, group_id="app", **values)
        connection.close()
        return response

    return asyncio.run(send())


def heartbeat(address: str, epoch: int) -> Any:
    """Join or leave the group `app` with a stateful topology; return the member's tasks."""
    response = send_request(
        address,
        "streams_group_heartbeat",
        member_id="m1",
        member_epoch=epoch,
        endpoint_information_epoch=-1,
        rebalance_timeout=MEMBER_TIMEOUT_MS,
        topology=TOPOLOGY if epoch == 0 else None,
        process_id="p1",
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    assert response.error_code == 0, response.error_message
    return response.active_tasks


def extend_sessions(address: str) -> None:
    entry = ConfigEntry(
        "streams.session.timeout.ms",
        str(MEMBER_TIMEOUT_MS),
        incremental_operation=AlterConfigOpType.SET,
    )
    resource = ConfigResource("group", "app", incremental_configs=[entry])
    client = AdminClient({"bootstrap.servers": address})
    client.incremental_alter_configs([resource])[resource].result()


def commit(address: str) -> None:
    """Commit an offset for the group, which has no members."""
    partition = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
    topics = [{"name": "lines", "partitions": [partition]}]
    response = send_request(
        address,
        "offset_commit",
        member_id="",
        generation_id_or_member_epoch=-1,
        topics=topics,
    )
    assert response.topics[0].partitions[0].error_code == 0


def run_tool(address: str, *options: str) -> str:
    """Run the tool and return its stdout."""
    with skip_if_missing():
        command = dependencies.java("-cp", f"{dependencies.kafka_jars()}/*", TOOL)
        command += ["--bootstrap-server", address]
    process = subprocess.run([*command, *options], capture_output=True, text=True, check=False)
    return process.stdout


@pytest.mark.extended
def test_tool_describes_resets_and_deletes_streams_group() -> None:
    with broker() as running:
        address = running.bootstrap_servers
        running.create_topic("lines")
        running.append("lines", [b"a", b"b"])
        extend_sessions(address)
        while not heartbeat(address, 0):
            pass  # The first assignment is delayed so that more members can join.
        description = run_tool(address, "--describe", "--group", "app", "--members", "--verbose")
        assert "ACTIVE: 0:[0]" in description
        assert "is not EMPTY" in run_tool(address, "--delete", "--group", "app")
        heartbeat(address, -1)
        commit(address)
        reset = ["--reset-offsets", "--input-topic", "lines", "--to-latest", "--execute"]
        assert "lines" in run_tool(address, *reset, "--group", "app")
        assert running.committed("app", "lines") == {0: 2}
        output = run_tool(address, "--delete", "--group", "app", "--delete-all-internal-topics")
        assert "was successful" in output
        assert "app" not in run_tool(address, "--list")
