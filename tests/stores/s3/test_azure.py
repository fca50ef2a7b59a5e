"""The Azure blob store, tested against an emulator."""

from collections.abc import Iterator

import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import s3_blobs
from tidings.errors import Unavailable
from tidings.stores.s3 import open_s3
from tidings.testing.contract import blob_store_checks

pytestmark = [pytest.mark.extended, pytest.mark.real]

CHECKS = blob_store_checks()


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a container on the emulator."""
    with pytest.MonkeyPatch.context() as patch, start_or_skip(databases.azure) as server:
        for name, value in databases.AZURE_ENVIRONMENT.items():
            patch.setenv(name, value)
        yield databases.azure_url(server.address)


@pytest.mark.parametrize("name", CHECKS)
def test_blob_store_passes_contract_check(name: str, url: str) -> None:
    run_real(CHECKS[name](s3_blobs(url)))


def test_azure_blob_can_be_deleted_twice(url: str) -> None:
    async def main() -> None:
        async with open_s3(url, "twice") as store:
            await store.put("x", b"data")
            for _ in range(2):
                await store.delete("x")
                assert await store.get("x") is None

    run_real(main())


def test_missing_container_is_not_reported_as_a_missing_blob(url: str) -> None:
    async def main() -> None:
        with pytest.raises(Unavailable, match="ContainerNotFound"):
            async with open_s3(url.replace("/blobs/", "/nowhere/", 1)):
                pass

    run_real(main())
