"""A blob store belongs to one cluster."""

import asyncio
import os
import shutil
from copy import deepcopy
from pathlib import Path

import pytest
from click.testing import CliRunner

import tidings
from tests.support.engine.single_node import A, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.cli import main
from tidings.core.levels import AMENDED_LEVEL
from tidings.core.pages import PageFormat
from tidings.deployment.location import ClusterLocation
from tidings.deployment.ownership import (
    Owner,
    StorePair,
    WrongBlobStore,
    adopt_store,
    claim_store,
    read_owner,
)
from tidings.deployment.store_check import check_adoptable
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, InvalidRequest
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.clock import SimClock

PAGES = PageFormat(10, 1000, 10**6, has_segments=True)


def owner(cluster_id: str, order: str, blobs: str = "s3://bucket/log") -> Owner:
    return Owner.at(cluster_id, ClusterLocation(order=order, blobs=blobs))


PRODUCTION = owner("first", "postgres://admin:secret@db:5432/production")
STAGING = owner("second", "postgres://db:5432/staging")


def new_stores(user: Owner = PRODUCTION) -> StorePair:
    return StorePair(MemoryOrderStore(inline_bytes_max=10), MemoryBlobStore(), user)


async def write_as_level_8(stores: StorePair, count: int, value: bytes, life: int) -> None:
    """Append as a version that predates ownership, with a checkpoint every second page."""
    log = make_log(
        stores.order,
        stores.blobs,
        settings=Settings(linger_s=0, checkpoint_pages=2),
        life=life,
        page_format=PAGES,
        clock=SimClock(asyncio.get_running_loop().time),
        known_level=AMENDED_LEVEL,
    )
    async with running(log):
        for _ in range(count):
            await log.append(A, value, create_topic=True)
            await asyncio.sleep(0.1)


async def assert_refused(stores: StorePair, message: str) -> str:
    before = deepcopy((vars(stores.order), vars(stores.blobs)))
    with pytest.raises(WrongBlobStore, match=message) as refusal:
        await claim_store(stores, PAGES)
    assert (vars(stores.order), vars(stores.blobs)) == before
    return str(refusal.value)


@on_virtual_time
async def test_second_cluster_is_refused_and_error_names_both_clusters() -> None:
    first = new_stores()
    await claim_store(first)
    second = new_stores(STAGING)._replace(blobs=first.blobs)
    message = await assert_refused(second, "cluster first .*production.* cluster second .*staging")
    assert "secret" not in message
    with pytest.raises(WrongBlobStore):
        await check_adoptable(second)


@on_virtual_time
async def test_empty_blob_store_is_refused_until_adopted() -> None:
    stores = new_stores()
    await claim_store(stores)
    typo = StorePair(stores.order, MemoryBlobStore(), owner("first", "postgres://db", "s3://b/lgo"))
    await assert_refused(typo, "s3://bucket/log, but the blob store s3://b/lgo belongs to no")
    await adopt_store(typo)
    await claim_store(typo)
    await assert_refused(stores, "holds another copy of its data")


@on_virtual_time
async def test_order_store_restored_from_before_claim_keeps_its_blob_store() -> None:
    stores = new_stores()
    restored = stores._replace(order=deepcopy(stores.order))
    await claim_store(stores)
    await claim_store(restored)
    await assert_refused(restored._replace(blobs=MemoryBlobStore()), "belongs to no cluster")


HISTORIES = pytest.mark.parametrize(
    ("count", "value"),
    [(3, b"in a data blob"), (12, b"inline"), (25, b"inline")],
    ids=["data blob", "page", "checkpoint"],
)


@HISTORIES
@on_virtual_time
async def test_existing_cluster_can_claim_only_its_own_blobs(count: int, value: bytes) -> None:
    ours, theirs = new_stores(), new_stores(STAGING)
    await write_as_level_8(ours, count, value, life=1)
    await write_as_level_8(theirs, count, value, life=2)
    await assert_refused(ours._replace(blobs=MemoryBlobStore()), "it lacks blob")
    await assert_refused(ours._replace(blobs=theirs.blobs), "is not that of cluster first")
    await assert_refused(new_stores()._replace(blobs=theirs.blobs), "the cluster is new")
    await claim_store(ours, PAGES)
    assert await read_owner(ours.blobs, PRODUCTION) == PRODUCTION


@pytest.mark.parametrize("count", [0, 3])
@on_virtual_time
async def test_backup_without_blobs_can_claim_only_its_own_later_blobs(count: int) -> None:
    ours, theirs = new_stores(), new_stores(STAGING)
    log = make_log(ours.order, ours.blobs, page_format=PAGES, known_level=AMENDED_LEVEL)
    async with running(log):
        await log.create_topic(A.topic)
    await write_as_level_8(ours, count, b"inline", life=2)
    backup = deepcopy(ours.order)
    await write_as_level_8(ours, 12, b"inline", life=3)
    await write_as_level_8(theirs, 12, b"inline", life=4)
    if count:
        await assert_refused(StorePair(backup, theirs.blobs, PRODUCTION), "index/0 was written by")
    await claim_store(ours._replace(order=backup), PAGES)
    assert await read_owner(ours.blobs, PRODUCTION) == PRODUCTION


async def open_and_close(folder: Path) -> None:
    async with tidings.open(folder):
        pass


@pytest.mark.real
def test_folder_with_foreign_blobs_is_refused_by_library_and_commands(tmp_path: Path) -> None:
    ours, theirs = tmp_path / "ours", tmp_path / "theirs"
    for folder in (ours, theirs):
        asyncio.run(open_and_close(folder))
    shutil.rmtree(ours / "blobs")
    shutil.copytree(theirs / "blobs", ours / "blobs")
    with pytest.raises(InvalidRequest, match=r"belongs to cluster \S+, not to cluster"):
        asyncio.run(open_and_close(ours))
    copy = ["copy", "--keep-source", "--from", str(ours), "--to", str(tmp_path / "copy")]
    for command in (["verify", str(ours)], ["adopt", str(ours)], copy):
        result = CliRunner().invoke(main, command)
        assert result.exit_code != 0
        assert "belongs to cluster" in result.output


@pytest.mark.real
def test_corrupt_record_raises_and_is_logged_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def write() -> None:
        async with tidings.open(tmp_path) as log:
            await log.create_topic("payments")
            await log.append("payments", b"amount=100" + os.urandom(300_000))

    async def read() -> None:
        async with tidings.open(tmp_path) as log:
            for _ in range(2):
                with pytest.raises(Corrupt, match="fail their checksum"):
                    await anext(log.read("payments"))

    asyncio.run(write())
    (pack,) = (tmp_path / "blobs" / "packs").iterdir()
    pack.write_bytes(pack.read_bytes().replace(b"amount=100", b"amount=900"))
    asyncio.run(read())
    assert caplog.text.count("cannot read partition 0 of payments: blob data/") == 1


@pytest.mark.real
def test_folder_without_blobs_opens_after_adopt(tmp_path: Path) -> None:
    asyncio.run(open_and_close(tmp_path))
    shutil.rmtree(tmp_path / "blobs")
    with pytest.raises(InvalidRequest, match="tidings adopt"):
        asyncio.run(open_and_close(tmp_path))
    assert CliRunner().invoke(main, ["adopt", str(tmp_path)]).exit_code == 0
    asyncio.run(open_and_close(tmp_path))
