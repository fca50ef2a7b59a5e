"""etcd addresses and authentication."""

import asyncio
from pathlib import Path

import pytest
import trustme

from tests.support.servers import databases
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    NotificationRecorder,
    append_until_settled,
    append_with_retries,
    etcd_stores,
    read,
)
from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import Appended, Occupied
from tidings.stores import credential_files
from tidings.stores.etcd import EtcdAddress, open_etcd
from tidings.stores.etcd.client import EtcdClient
from tidings.stores.etcd.messages import _bytes
from tidings.types import Slot

pytestmark = pytest.mark.real


@pytest.mark.extended
def test_password_authentication_survives_server_restart() -> None:
    async def main(server: databases.Server) -> None:
        async with etcd_stores(f"etcd://{server.address}", 1) as (store,):
            await enable_auth(store._client)
        url = f"etcd://root:s%40cret@{server.address}"
        async with etcd_stores(url, 2) as (store, other):
            assert await store.append(Slot(0), b"a") == Appended()
            listener = NotificationRecorder()
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(other.follow(listener))
                await listener.wait_for(0)
                following.cancel()
            # A restart invalidates the server's auth tokens.
            server.kill()
            server.start()
            assert await read(store) == [b"a"]
            assert await append_until_settled(store, Slot(1), b"b") == Appended()
        for bad_url in ("etcd://", "etcd://root:guess@"):
            with pytest.raises(Unavailable):
                async with open_etcd(f"{bad_url}{server.address}"):
                    pass

    with start_or_skip(databases.etcd) as server:
        run_real(main(server))


async def enable_auth(client: EtcdClient) -> None:
    for method, request in [
        ("UserAdd", _bytes(1, b"root") + _bytes(2, b"s@cret")),
        ("RoleAdd", _bytes(1, b"root")),
        ("UserGrantRole", _bytes(1, b"root") + _bytes(2, b"root")),
        ("AuthEnable", b""),
    ]:
        await client.call(f"/etcdserverpb.Auth/{method}", request)


@pytest.mark.extended
def test_mutual_tls_requires_client_certificate(tmp_path: Path) -> None:
    with skip_if_missing():
        cert, key = databases.make_certificate(tmp_path)

    async def main(address: str) -> None:
        query = f"ca={cert}&cert={cert}&key={key}"
        async with etcd_stores(f"etcds://{address}?{query}", 1) as (store,):
            assert await store.append(Slot(0), b"a") == Appended()
        for bad_url in (f"etcds://{address}", f"etcds://{address}?ca={cert}", f"etcd://{address}"):
            with pytest.raises(Unavailable):
                async with open_etcd(bad_url, timeout_s=2.0):
                    pass

    options = [f"--cert-file={cert}", f"--key-file={key}", f"--trusted-ca-file={cert}"]
    options.append("--client-cert-auth")
    with start_or_skip(lambda: databases.etcd(*options, scheme="https")) as server:
        run_real(main(server.address))


@pytest.mark.extended
def test_renewed_tls_files_are_used_for_the_next_connection(tmp_path, monkeypatch, caplog) -> None:
    monkeypatch.setattr(credential_files, "CHECK_INTERVAL_S", 0)
    ca, cert, key = (tmp_path / name for name in ("ca", "cert", "key"))
    own_ca, own = tmp_path / "server-ca", tmp_path / "server"

    def issue() -> None:
        """Replace the files of both ends, so that the server refuses the previous ones."""
        authority = trustme.CA()
        client = authority.issue_cert("client")
        for file in (ca, own_ca):
            authority.cert_pem.write_to_path(file)
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(own)
        client.cert_chain_pems[0].write_to_path(cert)
        client.private_key_pem.write_to_path(key)

    async def main(server: databases.Server) -> None:
        url = f"etcds://{server.address}?ca={ca}&cert={cert}&key={key}"
        async with etcd_stores(url, 1) as (store,), asyncio.TaskGroup() as tasks:
            listener = NotificationRecorder()
            following = tasks.create_task(store.follow(listener))
            # First only the certificate is replaced, and does not fit the key.
            half_renewed = trustme.CA().issue_cert("client").cert_chain_pems[0]
            for slot, renew in enumerate((lambda: half_renewed.write_to_path(cert), issue)):
                renew()
                server.kill()
                server.start()
                outcome = await append_with_retries(store, slot)
                assert outcome in (Appended(), Occupied(b"%d" % slot))
                await listener.wait_for(slot)
            following.cancel()
        assert caplog.text.count("keeping the previous credentials") == 1

    issue()
    options = [f"--cert-file={own}", f"--key-file={own}", f"--trusted-ca-file={own_ca}"]
    options.append("--client-cert-auth")
    with start_or_skip(lambda: databases.etcd(*options, scheme="https")) as server:
        run_real(main(server))


def test_key_that_does_not_fit_its_certificate_is_refused(tmp_path: Path) -> None:
    trustme.CA().cert_pem.write_to_path(tmp_path / "cert")
    trustme.CA().private_key_pem.write_to_path(tmp_path / "key")

    async def main() -> None:
        address = EtcdAddress.parse(f"etcds://127.0.0.1:1?cert={tmp_path}/cert&key={tmp_path}/key")
        with pytest.raises(InvalidRequest, match="a certificate and its unencrypted key"):
            EtcdClient(address, timeout_s=1)

    run_real(main())


def test_address_parses_members_prefix_and_credentials() -> None:
    assert EtcdAddress.parse("etcd://a,b:1,[::1]:2,[::1]") == EtcdAddress(
        ("a:2379", "b:1", "[::1]:2", "[::1]:2379"), "tidings"
    )
    address = EtcdAddress.parse("etcd://me:p%2Fw@a:1/some/where/")
    assert (address.prefix, address.user, address.password) == ("some/where", "me", "p/w")
    assert "p/w" not in repr(address)


@pytest.mark.parametrize(
    "bad_url",
    [
        "http://a",
        "etcd://",
        "etcd://a,,b",
        "etcd://a:b",
        "etcd://a?ca=x",
        "etcds://a?cas=x",
        "etcds://a?ca=/nowhere",
        "etcds://a?cert=/dev/null",
    ],
)
def test_invalid_etcd_address_is_refused(bad_url: str) -> None:
    with pytest.raises(InvalidRequest):
        EtcdAddress.parse(bad_url)
