"""The choice of AWS credentials, compared with botocore's, and renewed files.

One mock plays the bucket and every source, in an isolated network namespace. Each source issues an
access key with its own name.
"""

import base64
import json
import logging
import os
import re
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import combinations
from pathlib import Path
from unittest import TestCase, mock

import pytest
import trustme
from botocore.session import Session
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.support.servers.isolation import isolated
from tests.support.servers.ports import free_port
from tests.support.stores.real_loop import run_real
from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import AccessDenied
from tidings.stores import credential_files
from tidings.stores.s3 import S3BlobStore, profiles
from tidings.stores.s3.credential_chain import choose_source

pytestmark = [pytest.mark.extended, pytest.mark.real]

EXPIRY = "2099-01-01T00:00:00Z"

_ASSUMED_ROLE = f"""
<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>web</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>
<SessionToken>token</SessionToken><Expiration>{EXPIRY}</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>
"""


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        """Print nothing."""

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        authorization = self.headers.get("Authorization", "")
        self.server.requests.append((self.path, authorization))
        status, body = 200, "role"
        if self.path.startswith("/bucket"):
            status, body = 404, "<Error><Code>NoSuchKey</Code></Error>"
        elif self.path.startswith("/sts/"):
            status, code = int(self.path.split("/")[2]), self.path.split("/")[3]
            body = f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>"
        elif self.command == "POST":
            body = _ASSUMED_ROLE
        elif self.path.endswith(("/container", "/security-credentials/role")):
            key = f"container_{authorization}" if self.path == "/container" else "machine"
            keys = {"AccessKeyId": key, "SecretAccessKey": "secret", "Token": "token"}
            body = json.dumps({"Expiration": EXPIRY, **keys})
        elif self.path == "/broken":
            status = 500
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    do_GET = do_PUT = do_POST = respond  # noqa: N815 -- called by these names


class Cloud:
    """The mock, with and without TLS, and the variables that configure each source."""

    def __init__(self, folder: Path, plain: str, secure: str, context: ssl.SSLContext) -> None:
        self.folder, self.plain, self.secure, self._context = folder, plain, secure, context
        self.requests: list[tuple[str, str]] = []
        self.ca = folder / "ca"
        self.renew_certificate()
        self.base = {
            "HOME": str(folder),
            "AWS_DEFAULT_REGION": "eu-north-1",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"{plain}/",
            "AWS_ENDPOINT_URL_STS": secure,
            "AWS_CA_BUNDLE": str(self.ca),
        }
        container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{plain}/container"}
        self.sources = {
            "keys": {"AWS_ACCESS_KEY_ID": "keys", "AWS_SECRET_ACCESS_KEY": "secret"},
            "credentials": {"AWS_SHARED_CREDENTIALS_FILE": self.profile("credentials")},
            "config": {"AWS_CONFIG_FILE": self.profile("config")},
            "web": {
                "AWS_WEB_IDENTITY_TOKEN_FILE": self.file("identity", "identity"),
                "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/broker",
            },
            "container_": container,
            "container_text": container | {"AWS_CONTAINER_AUTHORIZATION_TOKEN": "text"},
            "container_file": container
            | {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": self.file("token", "file")},
            "machine": {"AWS_SKIP_SIGNATURE": "false"},
        }

    def renew_certificate(self) -> None:
        authority = trustme.CA()
        authority.issue_cert("127.0.0.1").configure_cert(self._context)
        authority.cert_pem.write_to_path(self.ca)

    def file(self, name: str, text: str) -> str:
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return str(path)

    def profile(self, name: str) -> str:
        return self.file(name, f"[default]\naws_access_key_id={name}\naws_secret_access_key=secret")

    @contextmanager
    def environment(self, variables: Mapping[str, str]) -> Iterator[None]:
        self.requests.clear()
        with mock.patch.dict(os.environ, {**self.base, **variables}, clear=True):
            yield

    def store(self) -> S3BlobStore:
        return S3BlobStore(f"s3://bucket?endpoint={self.secure}&ca={self.ca}", "journal")

    def signer(self, store: S3BlobStore | None = None) -> str:
        """Return the access key with which a store signs its next request."""

        async def main() -> None:
            await (store or self.store()).get("blob")

        run_real(main())
        return re.search(r"Credential=([^/]+)", self.requests[-1][1])[1]


@contextmanager
def mock_cloud(folder: Path) -> Iterator[Cloud]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with (
        ThreadingHTTPServer(("127.0.0.1", 0), Handler) as plain,
        ThreadingHTTPServer(("127.0.0.1", 0), Handler) as secure,
    ):
        urls = f"http://127.0.0.1:{plain.server_port}", f"https://127.0.0.1:{secure.server_port}"
        cloud = Cloud(folder, *urls, context)
        secure.socket = context.wrap_socket(secure.socket, server_side=True)
        for server in (plain, secure):
            server.requests = cloud.requests
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield cloud
        plain.shutdown()
        secure.shutdown()


@isolated
def test_each_source_and_each_pair_signs_as_botocore_does(tmp_path: Path) -> None:
    with mock_cloud(tmp_path) as cloud:
        for name, variables in cloud.sources.items():
            with cloud.environment(variables):
                assert cloud.signer() == name
        for first, second in combinations(cloud.sources.values(), 2):
            with cloud.environment(first | second):
                assert cloud.signer() == Session().get_credentials().access_key, first | second


@isolated
def test_failing_or_incomplete_source_never_falls_back_to_the_machine(tmp_path: Path) -> None:
    with mock_cloud(tmp_path) as cloud:
        missing, container = str(tmp_path / "missing"), "AWS_CONTAINER_CREDENTIALS_FULL_URI"
        # This also reaches the mock.
        not_loopback = cloud.plain.replace("http://127.0.0.1", "0.0.0.0")
        token_file = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"
        for variables, cause in (
            ({"AWS_ACCESS_KEY_ID": "keys"}, "SecretAccessKey"),
            ({"AWS_SECRET_ACCESS_KEY": "secret"}, "AccessKeyId"),
            ({"AWS_SESSION_TOKEN": "token"}, "without AWS_ACCESS_KEY_ID"),
            ({"AWS_SHARED_CREDENTIALS_FILE": missing}, "without credentials"),
            ({"AWS_CONFIG_FILE": cloud.file("damaged", "[default")}, "cannot be used"),
            ({"AWS_WEB_IDENTITY_TOKEN_FILE": missing}, "without AWS_ROLE_ARN"),
            ({"AWS_ROLE_ARN": "role"}, "without AWS_WEB_IDENTITY_TOKEN_FILE"),
            (cloud.sources["web"] | {"AWS_WEB_IDENTITY_TOKEN_FILE": missing}, "missing"),
            ({container: f"{cloud.plain}/broken"}, "HTTP Error 500"),
            ({container: f"http://{not_loopback}/container"}, "https://"),
            (
                cloud.sources["container_file"] | {container: f"http://{not_loopback}/container"},
                "https://",
            ),
            ({container: cloud.plain.removeprefix("http://")}, "https://"),
            (
                {"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": f"@{not_loopback}/container"},
                "RELATIVE_URI",
            ),
            (cloud.sources["container_text"] | {token_file: missing}, "missing"),
            ({token_file: missing}, f"without {container}"),
            ({"AWS_CONTAINER_AUTHORIZATION_TOKEN": "text"}, f"without {container}"),
            ({"AWS_EC2_METADATA_DISABLED": "True"}, "unset AWS_EC2_METADATA_DISABLED"),
            ({"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "IPv5"}, "IPv4 or IPv6"),
        ):
            with cloud.environment(variables):
                with pytest.raises((InvalidRequest, Unavailable), match=cause):
                    cloud.signer()
                assert {path for path, _ in cloud.requests} <= {"/broken"}, variables


@isolated
def test_profile_that_loses_its_keys_does_not_change_the_identity(tmp_path: Path) -> None:
    async def main(cloud: Cloud) -> None:
        store = cloud.store()
        await store.get("blob")
        cloud.file(".aws/credentials", "[default]")
        with pytest.raises(Unavailable, match="without credentials"):
            await store.get("blob")
        cloud.profile(".aws/credentials")
        await store.get("blob")

    with mock_cloud(tmp_path) as cloud, mock.patch.object(profiles, "RECHECK_S", 0):
        cloud.profile(".aws/credentials")
        with cloud.environment({"AWS_PROFILE": "default"} | cloud.sources["container_"]):
            run_real(main(cloud))
        assert all(path.startswith("/bucket") for path, _ in cloud.requests)


@isolated
def test_files_that_select_no_credentials_leave_the_role_of_the_machine(tmp_path: Path) -> None:
    with mock_cloud(tmp_path) as cloud:
        only_region = cloud.file("region", "[default]\nregion = eu-north-1")
        for variables in (
            {"AWS_CONFIG_FILE": only_region},
            {"AWS_CONFIG_FILE": only_region, "AWS_PROFILE": "default"},
            {"AWS_SHARED_CREDENTIALS_FILE": os.devnull},
        ):
            with cloud.environment(variables), TestCase().assertNoLogs("tidings", logging.WARNING):
                assert cloud.signer() == "machine"
        cloud.profile(".aws/credentials")
        with cloud.environment({}), TestCase().assertLogs("tidings", logging.WARNING) as logs:
            assert cloud.signer() == "machine"
        assert "AWS_PROFILE=default" in logs.output[0]


@isolated
def test_fixed_addresses_are_those_of_amazon() -> None:
    """Nothing is sent: the source is only chosen."""
    ipv6 = {"HOME": os.devnull, "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "IPv6"}
    with mock.patch.dict(os.environ, ipv6, clear=True):
        assert choose_source({}).options == {"metadata_endpoint": "http://[fd00:ec2::254]"}
        os.environ["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = "http://169.254.170.23/v1/credentials"
        assert choose_source({}).provider.url == "http://169.254.170.23/v1/credentials"
        os.environ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] = "/v2/task"
        assert choose_source({}).provider.url == "http://169.254.170.2/v2/task"


@isolated
def test_renewed_ca_file_is_trusted(tmp_path: Path) -> None:
    with (
        mock_cloud(tmp_path) as cloud,
        cloud.environment(cloud.sources["keys"]),
        mock.patch.object(credential_files, "CHECK_INTERVAL_S", 0),
    ):
        store = cloud.store()
        for change in (cloud.renew_certificate, cloud.ca.unlink, cloud.renew_certificate):
            change()
            assert cloud.signer(store) == "keys"


@isolated
def test_renewed_google_key_file_is_used(tmp_path: Path) -> None:
    key = rsa.generate_private_key(65537, 2048).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )

    def issue(cloud: Cloud, name: str) -> str:
        account = {"private_key": key.decode(), "private_key_id": name, "client_email": name}
        return cloud.file("account", json.dumps(account))

    async def main(cloud: Cloud) -> None:
        store = S3BlobStore(f"gs://bucket?base_url={cloud.plain}", "journal")
        for name in ("first", "second"):
            issue(cloud, name)
            await store.get("blob")
            header = cloud.requests[-1][1].removeprefix("Bearer ").partition(".")[0]
            assert json.loads(base64.urlsafe_b64decode(f"{header}=="))["kid"] == name

    with (
        mock_cloud(tmp_path) as cloud,
        cloud.environment({"GOOGLE_SERVICE_ACCOUNT": issue(cloud, "first")}),
        mock.patch.object(credential_files, "CHECK_INTERVAL_S", 0),
    ):
        run_real(main(cloud))


@isolated
def test_outage_of_sts_is_not_a_denial(tmp_path: Path) -> None:
    with mock_cloud(tmp_path) as cloud:
        token, role = cloud.sources["web"].values()
        config = f"[profile broker]\nrole_arn={role}\nweb_identity_token_file={token}"
        profile = {"AWS_PROFILE": "broker", "AWS_CONFIG_FILE": cloud.file("role", config)}
        for endpoint, expected in (
            (f"{cloud.plain}/sts/503/ServiceUnavailable", Unavailable),
            (f"{cloud.plain}/sts/400/Throttling", Unavailable),
            (f"http://127.0.0.1:{free_port()}", Unavailable),
            (f"{cloud.plain}/sts/403/AccessDenied", AccessDenied),
        ):
            variables = profile | {"AWS_ENDPOINT_URL_STS": endpoint, "AWS_MAX_ATTEMPTS": "1"}
            with cloud.environment(variables), pytest.raises(Unavailable) as raised:
                cloud.signer()
            assert raised.type is expected, raised.value
