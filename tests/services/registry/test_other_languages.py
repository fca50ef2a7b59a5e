"""Go and JavaScript registry clients get the same results as from another registry."""

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.testing import broker

pytestmark = [pytest.mark.extended, pytest.mark.real]

WAIT_TIMEOUT_S = 120.0


def run_client(*command: str) -> Iterator[tuple[str, Any]]:
    with broker() as kafka:
        process = subprocess.run(
            [*command, kafka.schema_registry_url],
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )
    assert process.returncode == 0, process.stderr
    for line in process.stdout.splitlines():
        yield from json.loads(line).items()


def test_registry_works_with_franz_go() -> None:
    with skip_if_missing():
        client = dependencies.registry_go_client()
    order = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
    results = dict(run_client(str(client)))
    assert json.loads(results.pop("by id")) == order
    assert results == {
        "created": [1, 1],
        "looked up": 1,
        "refused with": 40901,
        "is compatible": False,
        "level": "NONE",
        "second version": 2,
        "type": "PROTOBUF",
        "referred by": 1,
        "in use": 42206,
        "subjects": ["bill", "go", "money"],
        "soft": [1, 2],
        "hard": [1, 2],
        "mode": "READWRITE",
    }


def test_registry_works_with_npm_clients() -> None:
    with skip_if_missing():
        script = dependencies.registry_npm_client()
    assert dict(run_client(dependencies.find_program("node"), str(script))) == {
        "confluent avro": {"id": 7},
        "confluent json": {"id": 7},
        "confluent registers by itself": {"id": 7},
        "confluent refused with": 40901,
        "kafkajs avro": {"id": 7},
        "kafkajs protobuf": 7,
        "kafkajs latest": 4,
    }
