"""TLS between nodes, including detection of a man in the middle."""

import logging
import ssl
from collections.abc import Callable

import pytest
import trustme

from tests.support.cluster.rogue_peers import relay
from tests.support.cluster.tcp_nodes import Node, introduce, run_real, running, wait_until
from tests.support.servers.relay import Connection, Relay
from tidings.kafka.cluster.peers import Encryption

PLAINTEXT = b"only for the cluster " * 1000


@pytest.fixture
def new_encryption() -> Callable[[], Encryption]:
    """Return a factory of TLS configurations, each with its own CA and an arbitrary host name."""

    def create() -> Encryption:
        issued = trustme.CA().issue_cert("nobody.example")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        issued.configure_cert(context)
        certificate = issued.cert_chain_pems[0].bytes().decode()
        return Encryption(context, ssl.PEM_cert_to_DER_cert(certificate))

    return create


EncryptionFactory = Callable[[], Encryption]


def test_peer_messages_are_encrypted_with_certificates(new_encryption: EncryptionFactory) -> None:
    captured = bytearray()

    def capture(data: bytes) -> bytes:
        captured.extend(data)
        return data

    async def main() -> None:
        first, second = (Node(name, encryption=new_encryption()) for name in ("n0", "n1"))
        async with running(first, second), relay(second.address, capture) as relay_address:
            first.peers.tell({"n1": relay_address})
            second.peers.tell({"n0": first.address})
            first.peers.send("n1", PLAINTEXT)
            await wait_until(lambda: second.received)
            second.peers.send("n0", b"and back")
            await wait_until(lambda: first.received)
        assert second.received == [("n0", PLAINTEXT)]
        assert first.received == [("n1", b"and back")]

    run_real(main())
    assert len(captured) > len(PLAINTEXT)
    assert b"only for the cluster" not in captured


@pytest.mark.parametrize("tls_index", [0, 1])
def test_tls_node_rejects_a_plaintext_peer(
    new_encryption: EncryptionFactory, tls_index: int, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)

    async def main() -> None:
        encryptions = [new_encryption() if number == tls_index else None for number in range(2)]
        nodes = [
            Node(f"n{number}", encryption=encryption)
            for number, encryption in enumerate(encryptions)
        ]
        async with running(*nodes):
            introduce(*nodes)
            await wait_until(lambda: "certificate" in caplog.text)
            assert [node.peers.connected() for node in nodes] == [[], []]

    run_real(main())


def test_node_detects_a_man_in_the_middle(
    new_encryption: EncryptionFactory, caplog: pytest.LogCaptureFixture
) -> None:
    """An intermediary relays the handshake, then terminates TLS on both sides."""
    caplog.set_level(logging.INFO)

    async def main() -> None:
        first, second = (Node(name, encryption=new_encryption()) for name in ("n0", "n1"))
        proxy_encryption = new_encryption()

        class Intermediary(Relay):
            async def carry(self, connection: Connection) -> None:
                for source, destination in (
                    (connection.requests, connection.server),
                    (connection.responses, connection.client),
                ) * 2:
                    size = await source.readexactly(4)
                    destination.write(size + await source.readexactly(int.from_bytes(size, "big")))
                await connection.client.start_tls(proxy_encryption.context)
                await connection.requests.read()

        async with (
            running(first, second),
            relay(second.address, kind=Intermediary) as proxy_address,
        ):
            first.peers.tell({"n1": proxy_address})
            second.peers.tell({"n0": first.address})
            await wait_until(lambda: "may be intercepted" in caplog.text)
            assert first.peers.connected() == []

    run_real(main())
