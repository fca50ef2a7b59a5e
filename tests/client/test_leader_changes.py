"""Tests for commands that receive NOT_LEADER_OR_FOLLOWER from a broker."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from kio.schema.errors import ErrorCode

from tidings.client import cluster as cluster_module
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused

NOT_LEADER = "NOT_LEADER_OR_FOLLOWER"


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


@pytest.fixture(autouse=True)
def no_pause(monkeypatch) -> None:
    monkeypatch.setattr(cluster_module, "RETRY_PAUSE_S", 0)


@pytest.mark.parametrize("api", ["ListOffsets", "Fetch"])
def test_consume_retries_while_a_leader_is_not_ready(run, kafka, api) -> None:
    run("produce", "news", stdin="a\nb\n")
    with kafka.fail(api, NOT_LEADER, times=2) as fault:
        assert run("consume", "news").stdout == "a\nb\n"
    assert fault.hits == 2


@pytest.mark.parametrize("command", [["topics", "create"], ["produce"]])
def test_command_waits_for_leader_of_new_topic(run, kafka, command) -> None:
    with kafka.fail("ListOffsets", NOT_LEADER, times=2) as fault:
        run(*command, "news", stdin="a\n")
    assert fault.hits == 2


def test_produce_reports_unknown_outcome_after_leader_change(run, kafka) -> None:
    with kafka.fail("Produce", NOT_LEADER):
        result = run("produce", "news", "--retry-timeout=0", stdin="a\n", status=1)
    assert "may or may not be stored" in result.stderr
    assert kafka.records("news") == []


def test_new_leader_is_cached_for_later_requests() -> None:
    cluster, requested = Cluster(AsyncMock()), []
    cluster.leaders = AsyncMock(return_value={0: 2, 1: 1})

    async def request(leaders):
        requested.append(leaders)
        if leaders[0] != 2:
            raise BrokerRefused("news", ErrorCode.not_leader_or_follower)

    for _ in range(2):
        asyncio.run(cluster.on_leaders("news", {0: 1}, request))
    assert requested == [{0: 1}, {0: 2}, {0: 2}]
