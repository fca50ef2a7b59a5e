"""A starting broker survives the failure of any request to its stores."""

import asyncio
from contextlib import AsyncExitStack
from itertools import count

import pytest

from tests.support.cluster.started_brokers import Cluster, Failing
from tests.support.sweeps import sample
from tidings.deployment.registrations import CELL, decode_brokers
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.simulator.brokers.process import new_process_loop
from tidings.stores import credential_files
from tidings.types import TopicPartition

BATCH = encode_batch([RecordFields(0, None, b"stored in a blob", ())], Compression.NONE)

STEP = sample(4, sweep=1)
"""The distance between failed requests. A lost response of the first broker is tried for all."""


async def start_with_failure(cluster: Cluster, other: str, store: str, failing: Failing) -> bool:
    """Start a broker and check that it works. Return whether the request was part of its start."""
    async with AsyncExitStack() as stack:
        if other != "none":
            first = (await stack.enter_async_context(cluster.broker("first"))).broker
            await first.log.append(TopicPartition("first", 0), BATCH)
            await first.configs.change(lambda _: {"num.partitions": "3"})
        if other == "stopped":
            await stack.aclose()
        async with asyncio.timeout(60):
            broker = (
                await stack.enter_async_context(cluster.broker("new", **{store: failing}))
            ).broker
        if not failing.has_failed:
            return False
        assert broker.log.state.topics["new"].partition_count == (1 if other == "none" else 3)
        await asyncio.sleep(failing.down_until - asyncio.get_running_loop().time())
        assert await broker.log.append(TopicPartition("new", 0), BATCH) == 0
        registered = decode_brokers(await cluster.stores["order"].read_cell(CELL))
        assert len(registered) == 1 + (other == "running")
    return True


@pytest.mark.extended
@pytest.mark.parametrize("store", ["order", "blobs"])
@pytest.mark.parametrize(
    ("other", "failure"),
    [
        *(("none", failure) for failure in ("refused", "response lost", "outage")),
        ("running", "response lost"),
        ("running", "outage"),
        ("stopped", "outage"),
    ],
)
def test_broker_starts_although_the_nth_request_fails(other, store, failure, monkeypatch) -> None:
    async def attempt(number: int) -> bool:
        cluster = Cluster(monkeypatch)
        failing = Failing(cluster.stores[store], number, failure)
        return await start_with_failure(cluster, other, store, failing)

    for number in count(step=1 if (other, failure) == ("none", "response lost") else STEP):
        loop = new_process_loop()
        try:
            if not loop.run_until_complete(attempt(number)):
                break
        except BaseException as error:
            error.add_note(f"request {number} has failed")
            raise
        finally:
            loop.cancel_all()
            loop.close()
    assert number > (20 if store == "order" else 4)


def test_running_broker_accepts_a_peer_with_the_renewed_secret(tmp_path, monkeypatch) -> None:
    async def peers_with(cluster: Cluster, host: str, secret: str) -> list[str]:
        cluster.secret_file = tmp_path / host
        cluster.secret_file.write_text(secret)
        async with cluster.broker(host) as server:
            await asyncio.sleep(5)
            return list(server.around.peers.connected())

    async def main() -> None:
        cluster, old, new = Cluster(monkeypatch), "old" * 8, "new" * 8
        file = cluster.secret_file = tmp_path / "first"
        file.write_text(old)
        async with cluster.broker("first"):
            file.write_text("half written")
            assert await peers_with(cluster, "second", old) == ["n1"]
            file.write_text(f"{new}\n")
            assert await peers_with(cluster, "third", new) == ["n1"]
            assert await peers_with(cluster, "fourth", old) == []

    monkeypatch.setattr(credential_files, "CHECK_INTERVAL_S", 0)
    loop = new_process_loop()
    try:
        loop.run_until_complete(main())
    finally:
        loop.cancel_all()
        loop.close()
