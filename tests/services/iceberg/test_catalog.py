"""The Iceberg REST catalog: authentication, authorization and vended S3 credentials."""

import asyncio
import hmac
import json
import re
from base64 import b64encode
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from hashlib import sha256
from random import Random
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import msgspec
import pytest

from tests.support.stores.scripted import ScriptedBlobs
from tests.support.virtual_time import on_virtual_time
from tidings.cli.settings.tables import access_of, addresses_in
from tidings.core.table_documents import ReservedFiles, TableDocument, reserved_name, table_name
from tidings.deployment.standalone import NoPeers
from tidings.engine.log import Log
from tidings.kafka.broker import Broker
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.logins import is_valid
from tidings.protocol.login.scram import Credential, Scram
from tidings.protocol.security.acls import (
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    document,
)
from tidings.protocol.security.principal import Client
from tidings.services.iceberg.addresses import BROKER_ONLY, name_in, origin_tag
from tidings.services.iceberg.catalog.application import catalog_application
from tidings.services.iceberg.catalog.keys import Keys, UserKey
from tidings.services.iceberg.catalog.objects import READS_MAX
from tidings.services.iceberg.catalog.tables import ENDPOINTS
from tidings.services.iceberg.status import table_status
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.stores.s3 import S3BlobStore
from tidings.testing.clock import SimClock
from tidings.types import TopicPartition
from tidings.web.guard import Guard
from tidings.web.users import Login, User

TABLE = "/v1/namespaces/topics/tables/orders"
FILE = "/tidings/table/a1/1"
KEY_NAMES = ("access-key-id", "secret-access-key")
CONTENT = b"0123456789"
PASSWORD = {Scram.SHA_256: Credential(b"salt", 4096, b"stored", b"server")}
METADATA = {"location": "s3://tidings/table", "last-sequence-number": 7}


class Response(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Catalog:
    """A client of a broker's catalog."""

    def __init__(self, broker: Broker, store: tuple[str, str], *, has_logins: bool = True) -> None:
        self.broker = broker

        async def is_user(login: Login, _address: str) -> bool:
            # Checking a real password needs a thread, which virtual time lacks.
            if isinstance(login, User):
                return login.password == f"{login.name}'s"
            return await is_valid(broker, login)

        application = catalog_application(broker, *store)
        self._guarded = Guard(
            application, is_user if has_logins else None, ["tables.test"], knows_logins=True
        )

    async def request(
        self, path: str, *, method: str = "GET", body: bytes = b"", **headers: str
    ) -> Response:
        messages: list[dict[str, Any]] = []
        path, _, query = path.partition("?")
        request_headers = {"host": "tables.test", **headers}
        scope = {
            "type": "http",
            "method": method,
            "path": path,
            "raw_path": path.encode(),
            "query_string": query.encode(),
            "scheme": "http",
            "server": ("127.0.0.1", 8181),
            "client": ("127.0.0.1", 5000),
            "headers": [
                (name.replace("_", "-").encode(), value.encode())
                for name, value in request_headers.items()
            ],
        }

        async def receive() -> dict[str, Any]:
            return {"type": "http.request", "body": body}

        async def send(message: dict[str, Any]) -> None:
            messages.append(message)

        await self._guarded(scope, receive, send)  # type: ignore[arg-type] # plain dictionaries
        response_headers = {name.decode(): value.decode() for name, value in messages[0]["headers"]}
        return Response(
            messages[0]["status"],
            response_headers,
            b"".join(message.get("body", b"") for message in messages),
        )

    async def keys(self, user: str) -> tuple[str, str]:
        """Return the S3 access key id and secret that the catalog vends to the user."""
        config = (await self.request(TABLE, authorization=basic_auth(user))).json["config"]
        return config["s3.access-key-id"], config["s3.secret-access-key"]

    async def file(self, keys: tuple[str, str], path: str = FILE, **headers: str) -> Response:
        """Send a signed S3 GET request for a table file."""
        now = datetime.fromtimestamp(self.broker.clock.now_ms() / 1000, UTC)
        return await self.request(path, **sigv4_headers(keys, path, now), **headers)


def basic_auth(user: str, password: str | None = None) -> str:
    return "Basic " + b64encode(f"{user}:{password or user + chr(39) + 's'}".encode()).decode()


def sigv4_headers(keys: tuple[str, str], path: str, now: datetime) -> dict[str, str]:
    """Return SigV4 headers for a GET request, computed independently of the code under test."""
    timestamp, scope = f"{now:%Y%m%dT%H%M%SZ}", f"{now:%Y%m%d}/us-east-1/s3/aws4_request"
    payload, names = sha256(b"").hexdigest(), "host;x-amz-content-sha256;x-amz-date"
    canonical = (
        f"GET\n{path}\n\nhost:tables.test\nx-amz-content-sha256:{payload}\nx-amz-date:{timestamp}\n\n"
        f"{names}\n{payload}"
    )
    key = f"AWS4{keys[1]}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{sha256(canonical.encode()).hexdigest()}"
    signature = hmac.digest(key, text.encode(), "sha256").hex()
    credential = f"Credential={keys[0]}/{scope}"
    return {
        "x_amz_date": timestamp,
        "x_amz_content_sha256": payload,
        "authorization": (
            f"AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={signature}"
        ),
    }


def read_acl(user: str) -> dict[str, bytes | None]:
    acl = Acl(
        *(ResourceType.TOPIC, "orders", PatternType.LITERAL),
        *(f"User:{user}", "*", Operation.READ, Permission.ALLOW),
    )
    return dict([document(acl)])


@asynccontextmanager
async def serving(store: tuple[str, str] = ("s3://tidings/", "")) -> AsyncIterator[Catalog]:
    """Serve the tables `orders`, which alice may read, and `others`, which she may not."""
    order, blobs = MemoryOrderStore(is_exclusive=True), MemoryBlobStore()
    clock = SimClock(asyncio.get_running_loop().time)
    log = Log(order, blobs, peers=NoPeers("0"), clock=clock, rng=Random(1))
    settings = BrokerSettings(super_users=("User:admin",))
    broker = Broker(log, clock, settings, "c" * 22, rng=Random(2), order=order, blobs=blobs)
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(log.run())
        for topic, origin in (("orders", "a1"), ("others", "b1")):
            await log.create_topic(topic)
            topic_id = log.state.topics[topic].topic_id
            table = TableDocument(topic_id, f"table/{origin}/0", [0])
            names = {
                table_name(topic): msgspec.msgpack.encode(table),
                reserved_name(topic_id, origin): msgspec.msgpack.encode(ReservedFiles(0, [0, 1])),
            }
            await log.save_documents({**names, **read_acl("alice")})
            metadata = METADATA | {"location": f"{store[0]}table"}
            await blobs.put(f"table/{origin}/0", json.dumps(metadata).encode())
            await blobs.put(f"table/{origin}/1", CONTENT)
        for name in ("admin", "alice", "bob"):
            await broker.users.change(name, PASSWORD)
        yield Catalog(broker, store)
        running.cancel()


@on_virtual_time
async def test_table_requires_read_acl_on_topic() -> None:
    async with serving() as catalog:
        assert (await catalog.request(TABLE)).status == 401
        assert (await catalog.request(TABLE, authorization=basic_auth("alice", "no"))).status == 401
        loaded = await catalog.request(TABLE, authorization=basic_auth("alice"))
        assert loaded.json["metadata"] == METADATA
        assert loaded.json["config"]["s3.endpoint"] == "http://tables.test"
        assert (await catalog.request(TABLE, authorization=basic_auth("carol"))).status == 403
        tables_path = "/v1/namespaces/topics/tables"
        for user, expected in (("alice", ["orders"]), ("admin", ["orders", "others"])):
            identifiers = (await catalog.request(tables_path, authorization=basic_auth(user))).json[
                "identifiers"
            ]
            assert [table["name"] for table in identifiers] == expected


@on_virtual_time
async def test_oauth_token_is_valid_for_one_hour() -> None:
    async with serving() as catalog:
        form = b"grant_type=client_credentials&client_id=alice&client_secret=alice%27s"
        login = "/v1/oauth/tokens"
        token = (await catalog.request(login, method="POST", body=form)).json["access_token"]
        assert (await catalog.request(TABLE, authorization=f"Bearer {token}")).status == 200
        for invalid in (f"{token}x", f"{token}ä"):
            assert (await catalog.request(TABLE, authorization=f"Bearer {invalid}")).status == 401
        response = await catalog.request(login, method="POST", body=form + b"x")
        assert (response.status, response.json["error"]) == (401, "invalid_client")
        await asyncio.sleep(3601)
        assert (await catalog.request(TABLE, authorization=f"Bearer {token}")).status == 401


async def bearer(catalog: Catalog, user: str) -> str:
    login = await catalog.request("/v1/oauth/tokens", method="POST", authorization=basic_auth(user))
    return f"Bearer {login.json['access_token']}"


async def statuses(catalog: Catalog, token: str) -> dict[str, int]:
    """Send a token to every endpoint of the catalog, and return the statuses by path."""
    results = {}
    for endpoint in ("GET /v1/config", *ENDPOINTS):
        method, path = endpoint.replace("{prefix}/", "").split()
        path = path.format(namespace="topics", table="orders")
        results[path] = (await catalog.request(path, method=method, authorization=token)).status
    return results


@pytest.mark.parametrize("how", ["deleted", "recreated", "new password", "revoked"])
@on_virtual_time
async def test_tokens_and_keys_end_with_the_user_the_password_or_the_acl(how: str) -> None:
    async with serving() as catalog:
        token = await bearer(catalog, "alice")
        renewed = await catalog.request(f"{TABLE}/credentials", authorization=token)
        config = renewed.json["storage-credentials"][0]["config"]
        all_keys = [await catalog.keys("alice"), tuple(config[f"s3.{name}"] for name in KEY_NAMES)]
        open_catalog = Catalog(catalog.broker, ("s3://tidings/", ""), has_logins=False)
        uses = [(server, keys) for server in (catalog, open_catalog) for keys in all_keys]
        # The changes of other users do not count.
        await catalog.broker.users.change("bob", PASSWORD)
        assert set((await statuses(catalog, token)).values()) == {200, 204}
        assert {(await server.file(keys)).status for server, keys in uses} == {200}
        if how in ("deleted", "recreated"):
            await catalog.broker.users.change("alice", dict.fromkeys(PASSWORD))
        if how in ("recreated", "new password"):
            await catalog.broker.users.change("alice", PASSWORD)
        if how == "revoked":
            await catalog.broker.log.save_documents(dict.fromkeys(read_acl("alice")))
        after = await statuses(catalog, token)
        if how == "revoked":
            assert after[TABLE] == after[f"{TABLE}/credentials"] == 403
        else:
            assert set(after.values()) == {401}
        assert {(await server.file(keys)).status for server, keys in uses} == {403}


@on_virtual_time
async def test_token_and_key_from_a_catalog_without_logins_are_no_login() -> None:
    async with serving() as catalog:
        await catalog.broker.log.save_documents(read_acl("*"))
        await catalog.broker.users.change("anybody", PASSWORD)
        open_catalog = Catalog(catalog.broker, ("s3://tidings/", ""), has_logins=False)
        token, keys = await bearer(open_catalog, "nobody"), await open_catalog.keys("nobody")
        assert (await open_catalog.file(keys)).status == 200
        assert set((await statuses(catalog, token)).values()) == {401}
        assert (await catalog.file(keys)).status == 403


@on_virtual_time
async def test_token_without_a_password_version_is_refused() -> None:
    async with serving() as catalog:
        broker = catalog.broker
        keys = Keys(broker.log, broker.clock, broker.rng)
        for version, status in ((broker.users.version_of("alice"), 200), (None, 401)):
            key = await keys.make(UserKey, "alice", version)
            token = f"Bearer {key.key_id}.{key.secret}"
            assert (await catalog.request(TABLE, authorization=token)).status == status


@on_virtual_time
async def test_vended_key_is_limited_to_one_table_and_follows_acls() -> None:
    async with serving() as catalog:
        keys = await catalog.keys("alice")
        assert (await catalog.file(keys)).body == CONTENT
        part = await catalog.file(keys, range="bytes=2-4")
        assert (part.status, part.body, part.headers["content-range"]) == (
            206,
            b"234",
            "bytes 2-4/10",
        )
        assert (await catalog.file(keys, range="bytes=-3")).body == b"789"
        assert (await catalog.file(keys, range="bytes=10-")).status == 416
        assert (await catalog.file((keys[0], keys[1] + "x"))).status == 403
        assert (await catalog.file(keys, "/tidings/table/b1/1")).status == 404
        assert (await catalog.file(keys, "/tidings/table/a1/7")).status == 404
        assert (await catalog.request(FILE)).status == 403
        expired_signature = sigv4_headers(keys, FILE, datetime.fromtimestamp(0, UTC))
        assert (await catalog.request(FILE, **expired_signature)).status == 403
        await catalog.broker.log.save_documents(dict.fromkeys(read_acl("alice")))
        assert (await catalog.file(keys)).status == 403


@on_virtual_time
async def test_concurrent_range_requests_share_blob_reads() -> None:
    async with serving() as catalog:
        keys, blobs = await catalog.keys("alice"), ScriptedBlobs(catalog.broker.blobs)
        blobs.delay("get", 1)
        catalog.broker.blobs = blobs
        async with asyncio.TaskGroup() as tasks:
            requests = [
                tasks.create_task(catalog.file(keys, range=f"bytes={n}-")) for n in range(10)
            ]
        assert [task.result().body for task in requests] == [CONTENT[n:] for n in range(10)]
        assert 0 < blobs.count("get") <= READS_MAX


@on_virtual_time
async def test_vended_key_expires_on_time_and_can_be_refreshed() -> None:
    async with serving() as catalog:
        config = (await catalog.request(TABLE, authorization=basic_auth("alice"))).json["config"]
        keys = config["s3.access-key-id"], config["s3.secret-access-key"]
        remaining_ms = int(config["s3.session-token-expires-at-ms"]) - catalog.broker.clock.now_ms()
        await asyncio.sleep(remaining_ms / 1000 - 1)
        assert (await catalog.file(keys)).status == 200
        await asyncio.sleep(2)
        assert (await catalog.file(keys)).status == 403
        refresh = "/" + config["client.refresh-credentials-endpoint"]
        assert (await catalog.request(refresh, authorization=basic_auth("carol"))).status == 403
        response = await catalog.request(refresh, authorization=basic_auth("alice"))
        (credential,) = response.json["storage-credentials"]
        keys = tuple(credential["config"][f"s3.{name}"] for name in KEY_NAMES)
        assert (await catalog.file(keys)).body == CONTENT


@on_virtual_time
async def test_tables_in_same_folder_get_keys_for_distinct_prefixes() -> None:
    async with serving() as catalog:
        for topic, origin in (("orders", "a1"), ("others", "b1")):
            path = TABLE.replace("orders", topic)
            table = (await catalog.request(path, authorization=basic_auth("admin"))).json
            tag = origin_tag(catalog.broker.log.state.topics[topic].topic_id)
            prefixes = [credential["prefix"] for credential in table["storage-credentials"]]
            expected = (tag, f"metadata/{tag}", f"{origin}/")
            assert prefixes == [f"s3://tidings/table/{prefix}" for prefix in expected]


@on_virtual_time
async def test_metadata_file_name_follows_specification() -> None:
    async with serving(BROKER_ONLY) as catalog:
        address = (await catalog.request(TABLE, authorization=basic_auth("alice"))).json[
            "metadata-location"
        ]
        assert re.fullmatch(r"s3://tidings/table/.*/00007-[0-9a-f-]{36}\.metadata\.json", address)
        file = await catalog.file(await catalog.keys("alice"), address.removeprefix("s3:/"))
        assert file.json == METADATA


@on_virtual_time
async def test_metadata_location_is_real_s3_object_without_vended_credentials() -> None:
    async with serving(addresses_in("s3://bucket/logs")) as catalog:
        login = {"authorization": basic_auth("alice")}
        direct = (await catalog.request(TABLE, **login)).json["metadata-location"]
        assert re.fullmatch(r"s3://bucket/logs/\w+/table/a1/0\.avro", direct)
        vended = await catalog.request(
            TABLE, x_iceberg_access_delegation="vended-credentials", **login
        )
        assert vended.json["metadata-location"].endswith(".metadata.json")
        for address in (direct, vended.json["metadata-location"]):
            file = await catalog.file(await catalog.keys("alice"), address.removeprefix("s3:/"))
            assert file.json["last-sequence-number"] == 7


@on_virtual_time
async def test_existence_checks_return_specified_status_codes() -> None:
    async with serving() as catalog:
        for method, path, status in (
            ("HEAD", TABLE, 204),
            ("HEAD", f"{TABLE}2", 404),
            ("HEAD", "/v1/namespaces/topics", 204),
            ("GET", "/v1/namespaces?parent=topics", 200),
            ("GET", "/v1/namespaces?parent=other", 404),
        ):
            response = await catalog.request(path, method=method, authorization=basic_auth("admin"))
            assert response.status == status, path


@on_virtual_time
async def test_table_status_requires_read_acl_on_topic() -> None:
    async with serving() as catalog:
        broker = catalog.broker
        broker.catalog = "http://tables.test"
        for user, is_visible in (("alice", True), ("carol", False), ("admin", True)):
            status = table_status(broker, Client("127.0.0.1", f"User:{user}"), "orders")
            assert (status is not None) == is_visible
        await broker.log.append(TopicPartition("orders", 0), b"x", 3)
        status = table_status(broker, Client("127.0.0.1", "User:alice"), "orders")
        assert status is not None
        assert (status.is_enabled, status.is_there, status.behind) == (False, True, 3)


@pytest.mark.parametrize(
    "url", ["s3://bucket", "s3://bucket/some/path/", "s3a://bucket/path?region=x"]
)
def test_s3_file_address_matches_object_key(url: str, monkeypatch) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "unused")
    prefix, suffix = addresses_in(url)
    store = S3BlobStore("s3://bucket?region=x", "journal")
    folder = urlsplit(url).path.strip("/")
    key = f"{folder}/{store._key('table/a1/7')}".lstrip("/")
    assert f"{prefix}table/a1/7{suffix}" == f"s3://bucket/{key}"
    assert name_in(f"{prefix}table/a1/7{suffix}") == "table/a1/7"
    # Spark reads a manifest only if its name ends in .avro.
    assert suffix == ".avro"


def test_non_s3_stores_use_broker_served_addresses() -> None:
    assert addresses_in("postgres://host/db") == addresses_in("") == ("s3://tidings/", ".avro")
    # A broker-served address must still resolve after a move to S3.
    assert name_in("s3://tidings/table/a1/7") == "table/a1/7"


def test_s3_readers_receive_endpoint() -> None:
    """Without the endpoint, readers default to AWS S3."""
    url = "s3://bucket/path?endpoint=http://127.0.0.1:9000&region=here"
    endpoint_config = {"s3.endpoint": "http://127.0.0.1:9000", "s3.path-style-access": "true"}
    assert access_of(url, {}) == endpoint_config | {"s3.region": "here", "client.region": "here"}
    assert (
        access_of("s3://bucket", {"AWS_ENDPOINT_URL": endpoint_config["s3.endpoint"]})
        == endpoint_config
    )
    assert access_of("s3://bucket", {"REGION": "x", "AWS_SECRET_ACCESS_KEY": "y"}) == {}
