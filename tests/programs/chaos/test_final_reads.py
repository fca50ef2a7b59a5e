"""The reads at the end of a run may be slow, but one that stalls is a violation."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from tests.programs.chaos import cluster_reads, restore
from tests.programs.chaos.clients import TOPICS, WAIT_TIMEOUT_S, to_value
from tests.programs.chaos.history import Recorder
from tests.support.virtual_time import on_virtual_time

RECORDS = 3


def serve_with_pauses(monkeypatch, pause_s):
    """Replace the broker with one that pauses before each record."""

    async def metadata(_topics):
        return SimpleNamespace(
            brokers=[SimpleNamespace(node_id=1, host="broker", port=9092)],
            topics=[SimpleNamespace(partitions=[SimpleNamespace(partition_index=0)])],
        )

    async def offsets(*_):
        return {0: RECORDS}

    async def consume(*_):
        for offset in range(RECORDS):
            await asyncio.sleep(pause_s)
            fields = SimpleNamespace(value=to_value(offset, 20))
            yield SimpleNamespace(partition=0, offset=offset, fields=fields)

    cluster = SimpleNamespace(metadata=metadata)
    monkeypatch.setattr(cluster_reads, "join", lambda _: nullcontext(cluster))
    monkeypatch.setattr(cluster_reads.admin, "offsets", offsets)
    monkeypatch.setattr(cluster_reads, "consume", consume)


@on_virtual_time
async def test_read_continues_while_records_arrive(monkeypatch):
    serve_with_pauses(monkeypatch, WAIT_TIMEOUT_S - 1)
    returned = await cluster_reads._read_all_topics("broker:9092")
    assert sum(map(len, returned.values())) == RECORDS * len(TOPICS)


@on_virtual_time
async def test_read_that_stalls_times_out(monkeypatch):
    serve_with_pauses(monkeypatch, WAIT_TIMEOUT_S + 1)
    with pytest.raises(TimeoutError):
        await cluster_reads._read_all_topics("broker:9092")


def test_command_that_does_not_end_is_a_violation(monkeypatch):
    monkeypatch.setattr(restore, "COMMAND_TIMEOUT_S", 0)
    recorder = Recorder()
    assert not restore._run(recorder, "version")
    (complaint,) = recorder.events()
    assert complaint.value == "tidings version failed: it did not end within 0 s"
