"""The S3 blob store, tested against a real server."""

import socket
from collections.abc import Iterator
from pathlib import Path

import obstore
import pytest

from tests.support.servers import databases
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import LONG_TIMEOUT_S, s3_blobs
from tests.support.stores.server_faults import TIMEOUT_S, FaultyBlobStore, with_faults
from tests.support.stores.small_s3 import SmallS3, small_s3
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.stores.s3 import KEY_CHARACTERS_MAX, PART_BYTES, S3BlobStore, encoded, open_s3
from tidings.testing.contract import blob_store_checks

pytestmark = pytest.mark.real

CHECKS = blob_store_checks()


@pytest.fixture(scope="module", autouse=True)
def _s3_credentials() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        for name, value in databases.S3_ENVIRONMENT.items():
            patch.setenv(name, value)
        yield


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a healthy server."""
    with start_or_skip(databases.s3) as server:
        yield databases.s3_url(server.address)


@pytest.mark.extended
@pytest.mark.parametrize("name", CHECKS)
def test_blob_store_passes_contract_check(name: str, url: str) -> None:
    run_real(CHECKS[name](s3_blobs(url)))


# Faults -------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def restartable_server() -> Iterator[databases.Server]:
    """A server that tests may kill and pause."""
    with start_or_skip(databases.s3) as server:
        yield server


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in CHECKS if name.endswith("linearizable")])
def test_blob_store_is_linearizable_under_kills_and_pauses(
    name: str, restartable_server: databases.Server
) -> None:
    store_factory, faults = with_faults(
        s3_blobs(databases.s3_url(restartable_server.address), TIMEOUT_S),
        FaultyBlobStore,
        restartable_server,
    )
    run_real(CHECKS[name](store_factory))
    assert faults


@pytest.mark.extended
def test_store_is_unavailable_while_server_is_down_then_reconnects(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        url = databases.s3_url(restartable_server.address)
        async with open_s3(url, "hangs") as store:
            await store.put("x", b"data")
            restartable_server.pause()
            try:
                await assert_unavailable(S3BlobStore(url, "hangs", timeout_s=0.3))
            finally:
                restartable_server.resume()
            assert await store.get("x") == b"data"
            restartable_server.kill()
            await assert_unavailable(store)
            restartable_server.start()
            assert await store.get("x") == b"data"

    run_real(main())


async def assert_unavailable(store: S3BlobStore) -> None:
    with pytest.raises(Unavailable):
        await store.get("x")
    with pytest.raises(Unavailable):
        await store.get_range("x", 1, 2)
    with pytest.raises(Unavailable):
        await store.put("y", b"data")
    with pytest.raises(Unavailable):
        await store.delete("y")


# Servers without DeleteObjects, and other deviations ----------------------------------------------


@pytest.fixture
def minimal_s3() -> Iterator[SmallS3]:
    """A minimal server without DeleteObjects."""
    with small_s3() as server:
        yield server


def url_of(server: SmallS3) -> str:
    return databases.s3_url(server.endpoint.removeprefix("http://"))


@pytest.mark.extended
@pytest.mark.parametrize("name", CHECKS)
def test_blob_store_passes_contract_check_without_delete_objects(
    name: str, minimal_s3: SmallS3
) -> None:
    run_real(CHECKS[name](s3_blobs(url_of(minimal_s3))))


@pytest.mark.parametrize("response", [(404, b"404 page not found"), (404, b"")])
def test_proxy_404_is_not_reported_as_missing_blob(
    response: tuple[int, bytes], minimal_s3: SmallS3
) -> None:
    async def main() -> None:
        async with open_s3(url_of(minimal_s3)) as store:
            await store.put("x", b"data")
            minimal_s3.forced_response = response
            await assert_unavailable(store)
            minimal_s3.forced_response = None
            assert await store.get("x") == b"data"

    run_real(main())


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT"])
def test_plaintext_endpoint_can_come_from_the_environment(
    variable: str, minimal_s3: SmallS3, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        monkeypatch.setenv(variable, minimal_s3.endpoint)
        async with open_s3("s3://blobs/path?region=us-east-1") as store:
            await store.put("x", b"data")
        assert minimal_s3.objects

    run_real(main())


@pytest.mark.parametrize("option", ["allow_http=true", "timeout=9s", "user_agent=me"])
def test_url_accepts_http_client_options(option: str, minimal_s3: SmallS3) -> None:
    async def main() -> None:
        async with open_s3(f"{url_of(minimal_s3)}&{option}") as store:
            await store.put("x", b"data")

    run_real(main())


# Behavior specific to object stores ---------------------------------------------------------------


@pytest.mark.extended
def test_multipart_blob_supports_full_and_range_reads(url: str) -> None:
    async def main() -> None:
        data = bytes(range(256)) * (2 * PART_BYTES // 256) + b"end"
        async with open_s3(url, "parts", timeout_s=LONG_TIMEOUT_S) as store:
            await store.put("x", data)
            assert await store.get("x") == data
            assert await store.get_range("x", PART_BYTES - 2, 4) == b"\xfe\xff\x00\x01"
            assert await store.get_range("x", 2 * PART_BYTES, 9) == b"end"

    run_real(main())


@pytest.mark.extended
def test_modified_blob_raises_corrupt(url: str) -> None:
    async def main() -> None:
        async with open_s3(url, "changed") as store:
            await store.put("x", b"data")
            metadata = await obstore.head_async(store._client, store._key("x"))
            assert metadata["size"] == 4
            crc = {"crc32": "00000000"}
            await obstore.put_async(store._client, store._key("x"), b"dada", attributes=crc)
            with pytest.raises(Corrupt):
                await store.get("x")

    run_real(main())


@pytest.mark.extended
@pytest.mark.parametrize(
    ("replacement", "reason"),
    [
        (("blobs/some", "nowhere/some"), "NoSuchBucket"),
        (("region=us-east-1", "region=us-east-1&access_key_id=stranger"), "InvalidAccessKey"),
        (("region=us-east-1", "region=us-east-1&secret_access_key=guess"), "refused"),
    ],
)
def test_wrong_bucket_or_credentials_fail_on_open(
    replacement: tuple[str, str], reason: str, url: str
) -> None:
    async def main() -> None:
        with pytest.raises(Unavailable, match=reason):
            async with open_s3(url.replace(*replacement)):
                pass

    run_real(main())


@pytest.mark.extended
def test_s3_over_tls_requires_a_trusted_certificate(tmp_path: Path) -> None:
    with skip_if_missing():
        cert, key = databases.make_certificate(tmp_path)

    async def main(url: str) -> None:
        async with open_s3(f"{url}&ca={cert}") as store:
            await store.put("x", b"data")
            assert await store.get("x") == b"data"
        with pytest.raises(Unavailable):
            async with open_s3(url):
                pass

    with start_or_skip(lambda: databases.s3(f"--cert={cert}", f"--key={key}")) as server:
        run_real(main(databases.s3_url(server.address, "https")))


@pytest.mark.parametrize(
    "bad_url", ["blobs", "ftp://blobs", "s3://blobs?colour=red", "s3://blobs?ca=/nowhere"]
)
def test_invalid_s3_url_is_refused(bad_url: str) -> None:
    with pytest.raises(InvalidRequest):
        S3BlobStore(bad_url, "journal")


def test_object_names_are_safe_short_and_distinct() -> None:
    assert encoded("segment/12") == "segment/12"
    names = [
        "a",
        "a/b",
        "a/",
        "/a",
        "a//b",
        "a/_/b",
        ".",
        "..",
        "a.blob/b",
        "_",
        "ü",
        "a b",
        "a_20b",
    ]
    names += ["n" * 200, "雪" * 200, "雪" * 199 + "a"]
    keys = [f"{encoded(name)}.blob" for name in names]
    assert len({*keys}) == len(keys)
    for key in keys:
        assert len(key) <= KEY_CHARACTERS_MAX + len(".blob")
        assert "//" not in key
        assert not any(other.startswith(f"{key}/") for other in keys)


def test_unresponsive_s3_times_out() -> None:
    async def main() -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            port = silent.getsockname()[1]
            with pytest.raises(Unavailable):
                async with open_s3(databases.s3_url(f"127.0.0.1:{port}"), timeout_s=0.2):
                    pass

    run_real(main())
