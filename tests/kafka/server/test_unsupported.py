"""Log messages for connections that are closed because of an unsupported request."""

import logging
import struct

import pytest

from tests.support.kafka.connection_harness import ConnectionHarness, run_with_connection


def request(key: int, version: int, client_id: bytes | None) -> bytes:
    size = -1 if client_id is None else len(client_id)
    return struct.pack(">hhih", key, version, 1, size) + (client_id or b"")


def logged_reasons(caplog: pytest.LogCaptureFixture, *requests: bytes) -> list[str]:
    """Send each request on a new connection; return the logged reasons for closing it."""
    caplog.set_level(logging.INFO, "tidings.kafka")

    async def scenario(scene: ConnectionHarness) -> None:
        for frame in requests:
            connection, transport = scene.connect()
            connection.data_received(len(frame).to_bytes(4, "big") + frame)
            assert transport.state == "aborted"

    run_with_connection(scenario)
    assert {record.levelno for record in caplog.records} == {logging.WARNING}
    return [record.getMessage().partition(": ")[2] for record in caplog.records]


def test_unsupported_request_is_logged_once_per_client(caplog: pytest.LogCaptureFixture) -> None:
    requests = [request(0, 2, b"sarama"), request(3, 99, b"kafka-python-2"), request(52, 0, b"ui")]
    assert logged_reasons(caplog, *requests, *requests, request(999, 0, None)) == [
        (
            "client 'sarama' sent Produce v2, but this broker supports v3 to v13. "
            "Upgrade the client, or set Sarama's Config.Version to Kafka 1.0 or later"
        ),
        (
            "client 'kafka-python-2' sent Metadata v99, but this broker supports v0 to v13. "
            "Set kafka-python's api_version to an older Kafka version"
        ),
        "client 'ui' sent Vote, which this broker does not support",
        "a client without an id sent API 999, which this broker does not support",
    ]


def test_unrecognized_client_id_gets_hints_for_all_libraries(
    caplog: pytest.LogCaptureFixture,
) -> None:
    (line,) = logged_reasons(caplog, request(1, 0, b"billing"))
    assert line.startswith("client 'billing' sent Fetch v0")
    assert "Config.Version" in line
    assert "api_version" in line


@pytest.mark.parametrize(
    ("frame", "client"),
    [
        (request(52, 0, b"a\nWARNING b"), r"client 'a\nWARNING b'"),
        (request(52, 0, b"x" * 30_000), f"client '{'x' * 100}'"),
        (request(52, 0, b"\xff"), "a client without an id"),
        (request(52, 0, b"truncated")[:-1], "a client without an id"),
        (request(52, 0, None)[:8], "a client without an id"),
    ],
    ids=["newline", "long", "not UTF-8", "truncated", "missing"],
)
def test_client_id_is_escaped_and_truncated_in_the_log(
    caplog: pytest.LogCaptureFixture, frame: bytes, client: str
) -> None:
    assert logged_reasons(caplog, frame) == [
        f"{client} sent Vote, which this broker does not support"
    ]
