"""A cluster moves to a copy of its bucket only if the copy has every blob with live records."""

import asyncio
from random import Random

import pytest

from tests.support.cluster.admitted_brokers import new_stores, with_copied_bucket
from tests.support.engine.single_node import A, make_log, running
from tests.support.virtual_time import on_virtual_time
from tidings.core.pages import PageFormat
from tidings.deployment.admission import Admission
from tidings.deployment.ownership import WrongBlobStore
from tidings.deployment.store_check import adopt

RECORDS = 50
PAGES = PageFormat(8, 1000, 10**6, has_segments=True)


async def stopped_cluster(deleted_count=0):
    """Return the stores of a cluster with several index pages and many data blobs."""
    stores = new_stores()
    await start(stores)
    log = make_log(stores.order, stores.blobs, page_format=PAGES)
    async with running(log):
        for number in range(RECORDS):
            await log.append(A, b"the record with number %d" % number, create_topic=True)
        await asyncio.sleep(60)
        if deleted_count:
            await log.delete_records(A, deleted_count)
    return stores


async def start(stores):
    admission = Admission(stores, Random(), page_format=PAGES)
    await admission.start()
    return admission


def blob_with(stores, text):
    (name,) = [name for name, data in stores.blobs.contents.items() if data.endswith(text)]
    return name


@on_virtual_time
async def test_copy_that_lacks_any_blob_is_refused():
    stores = await stopped_cluster()
    names = [name for name in stores.blobs.contents if name.startswith(("data/", "index/"))]
    assert len(names) > RECORDS + 2
    for name in names:
        copy = with_copied_bucket(stores)
        del copy.blobs.contents[name]
        with pytest.raises(WrongBlobStore, match=f"incomplete copy: it lacks blob {name},"):
            await start(copy)
    assert (await start(with_copied_bucket(stores))).generation_id


@on_virtual_time
async def test_copy_needs_no_blob_of_deleted_records():
    copy = with_copied_bucket(await stopped_cluster(deleted_count=2))
    del copy.blobs.contents[blob_with(copy, b"number 1")]
    assert (await start(copy)).generation_id


@on_virtual_time
async def test_adopted_copy_is_accepted_as_it_is():
    copy = with_copied_bucket(await stopped_cluster())
    del copy.blobs.contents[blob_with(copy, b"number 1")]
    await adopt(copy, Random(0), PAGES)
    assert (await start(copy)).generation_id


@on_virtual_time
async def test_familiar_bucket_is_not_searched():
    stores = await stopped_cluster()
    call_count = stores.blobs.count()
    await start(stores)
    assert stores.blobs.count() - call_count < RECORDS / 2
