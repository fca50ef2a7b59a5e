"""S3 credentials and error messages. All servers are mocks in an isolated network namespace."""

import asyncio
import json
import logging
import os
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import TestCase, mock

import pytest

from tests.support.servers.isolation import isolated
from tests.support.servers.ports import free_port
from tests.support.stores.real_loop import run_real
from tests.support.stores.small_s3 import SmallS3, error_response, small_s3
from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import AccessDenied, RangeIgnored
from tidings.stores.s3 import S3BlobStore, container_credentials, open_s3, profiles
from tidings.system import extras

pytestmark = [pytest.mark.extended, pytest.mark.real]

KEYS = "access_key_id=key&secret_access_key=secret"


def use_profile(folder: Path, server: SmallS3, *lines: str) -> None:
    """Select an AWS profile whose S3 and metadata endpoints both point to the mock server."""
    lines = ("[profile work]", "region = eu-north-1", f"endpoint_url = {server.endpoint}", *lines)
    (folder / "config").write_text("\n".join(lines))
    os.environ.update(
        AWS_PROFILE="work",
        AWS_CONFIG_FILE=str(folder / "config"),
        AWS_SHARED_CREDENTIALS_FILE=str(folder / "credentials"),
        AWS_METADATA_ENDPOINT=server.endpoint,
    )


def check_rotation(server: SmallS3, rotate: Callable[[str], None]) -> None:
    """Check that requests are signed with the latest key, for the profile's region."""

    async def main() -> None:
        rotate("FIRST")
        async with open_s3("s3://blobs/log") as store:
            assert "Credential=FIRST/" in server.authorization
            assert "/eu-north-1/s3/" in server.authorization
            rotate("SECOND")
            await store.put("blob", b"data")
            assert "Credential=SECOND/" in server.authorization

    run_real(main())


@isolated
def test_expiring_profile_credentials_are_renewed(tmp_path: Path) -> None:
    output = tmp_path / "output.json"

    def rotate(key: str) -> None:
        expiry = datetime.now(UTC) + timedelta(minutes=5)  # noqa: TID251 -- botocore reads the wall clock
        keys = {"AccessKeyId": key, "SecretAccessKey": "secret", "SessionToken": "token"}
        output.write_text(json.dumps({"Version": 1, "Expiration": expiry.isoformat(), **keys}))

    with small_s3() as server, mock.patch.object(profiles, "RECHECK_S", 300):
        use_profile(tmp_path, server, f"credential_process = cat {output}")
        check_rotation(server, rotate)


@isolated
def test_changed_credentials_file_is_reloaded(tmp_path: Path) -> None:
    def rotate(key: str) -> None:
        keys = f"aws_access_key_id = {key}\naws_secret_access_key = secret"
        (tmp_path / "credentials").write_text(f"[work]\n{keys}")

    with small_s3() as server, mock.patch.object(profiles, "RECHECK_S", 0):
        use_profile(tmp_path, server)
        check_rotation(server, rotate)


@isolated
def test_container_credentials_are_used_until_they_expire(tmp_path: Path) -> None:
    def issue(endpoint: SmallS3, key: str, valid_s: float) -> None:
        expiry = container_credentials._now() + timedelta(seconds=valid_s)
        keys = {"AccessKeyId": key, "SecretAccessKey": "secret", "Token": "token"}
        body = json.dumps({"Expiration": expiry.isoformat(), **keys}).encode()
        endpoint.forced_response = 200, body

    async def main(server: SmallS3, endpoint: SmallS3, clock: mock.Mock) -> None:
        issue(endpoint, "FIRST", 200)
        async with open_s3(f"s3://blobs/log?endpoint={server.endpoint}") as store:
            assert endpoint.authorization == "pod token"
            endpoint.forced_response = 500, b""
            clock.return_value += timedelta(seconds=150)
            while len(endpoint.requests) < 3:
                await store.put("blob", b"data")
                assert "Credential=FIRST/" in server.authorization
                await asyncio.sleep(0)
            clock.return_value += timedelta(seconds=51)
            with pytest.raises(Unavailable, match="gives no credentials: HTTP Error 500") as raised:
                await store.put("blob", b"data")
            assert not isinstance(raised.value, AccessDenied)
            issue(endpoint, "SECOND", 200)
            await store.put("blob", b"data")
            assert "Credential=SECOND/" in server.authorization

    (tmp_path / "token").write_text("pod token\n")
    # In the past, so that obstore asks the provider before each request.
    past = datetime(2020, 1, 1, tzinfo=UTC)
    with (
        small_s3() as server,
        small_s3() as endpoint,
        mock.patch.object(container_credentials, "_now", return_value=past) as clock,
        mock.patch.object(container_credentials, "RECHECK", timedelta(0)),
    ):
        os.environ.update(
            AWS_CONTAINER_CREDENTIALS_FULL_URI=f"{endpoint.endpoint}/credentials",
            AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=str(tmp_path / "token"),
            AWS_METADATA_ENDPOINT=endpoint.endpoint,
        )
        run_real(main(server, endpoint, clock))


def open_error(url: str) -> Exception:
    """Return the error that opening the store raises."""

    async def main() -> None:
        async with open_s3(url):
            pass

    with pytest.raises((InvalidRequest, Unavailable)) as raised:
        run_real(main())
    return raised.value


@isolated
def test_unusable_profile_error_names_the_cause(tmp_path: Path) -> None:
    with small_s3() as server:
        use_profile(tmp_path, server)
        error = open_error("s3://blobs")
        assert isinstance(error, AccessDenied)
        assert "AWS_PROFILE=work selects a profile without credentials" in str(error)

        use_profile(
            tmp_path, server, f"credential_process = {sys.executable} -c 'exit(\"log in\")'"
        )
        assert "log in" in str(open_error("s3://blobs"))

        os.environ["AWS_PROFILE"] = "wrok"
        assert "AWS_PROFILE=wrok cannot be used" in str(open_error("s3://blobs"))

        with mock.patch.object(extras, "find_spec", return_value=None):
            assert "AWS_PROFILE requires the 'aws' extra" in str(open_error("s3://blobs"))
        assert not server.requests


@isolated
def test_environment_keys_override_profile_and_warn_if_temporary() -> None:
    async def main(server: SmallS3) -> None:
        async with open_s3(f"s3://blobs?endpoint={server.endpoint}"):
            assert "Credential=KEY/" in server.authorization

    os.environ.update(AWS_PROFILE="missing", AWS_ACCESS_KEY_ID="KEY", AWS_SECRET_ACCESS_KEY="x")
    with small_s3() as server:
        with TestCase().assertNoLogs("tidings", logging.WARNING):
            run_real(main(server))
        os.environ.update(AWS_SESSION_TOKEN="token", AWS_CREDENTIAL_EXPIRATION="2031-01-01")
        with TestCase().assertLogs("tidings", logging.WARNING) as logs:
            run_real(main(server))
    assert "AWS_SESSION_TOKEN will expire (2031-01-01)" in logs.output[0]


@isolated
def test_errors_give_cause_without_secrets() -> None:
    base_url = f"s3://blobs/{'long-path/' * 60}?{KEYS}"

    async def main(server: SmallS3) -> None:
        store = S3BlobStore(f"{base_url}&endpoint={server.endpoint}", "journal")
        body = error_response("ExpiredToken", "Too old.") + b"<Token-0>secret</Token-0>"
        server.forced_response = 400, body
        for call in (store.put("x", b""), store.get_range("x", 0, 1), store.delete("x")):
            with pytest.raises(AccessDenied, match=r"expired.*ExpiredToken: Too old") as raised:
                await call
            assert "secret" not in str(raised.value)
        server.forced_response = 503, error_response("SlowDown")
        with pytest.raises(Unavailable, match="503 Service Unavailable: SlowDown"):
            await store.put("x", b"")
        closed = S3BlobStore(f"{base_url}&endpoint=http://127.0.0.1:{free_port()}", "journal")
        with pytest.raises(Unavailable, match="Connection refused"):
            await closed.put("x", b"")

    with small_s3() as server:
        run_real(main(server))
        server.forced_response = 404, b""
        mocks = f"endpoint={server.endpoint}&metadata_endpoint={server.endpoint}"
        del os.environ["AWS_EC2_METADATA_DISABLED"]
        assert "metadata service failed" in str(open_error(f"s3://blobs?{mocks}"))
    error = open_error(f"s3://blobs?{KEYS}&colour=red")
    assert "colour" in str(error)
    assert "secret" not in str(error)


@isolated
def test_whole_object_in_place_of_a_range_is_reported() -> None:
    async def main(server: SmallS3) -> None:
        async with open_s3(f"s3://bucket/log?endpoint={server.endpoint}&{KEYS}") as blobs:
            await blobs.put("owner", b"a few bytes")
            assert await blobs.get_range("owner", 1, 1) == b" "
            for server.whole_object_status in 200, 206:
                with pytest.raises(RangeIgnored, match="header Range"):
                    await blobs.get_range("owner", 1, 1)

    with small_s3() as server:
        run_real(main(server))
