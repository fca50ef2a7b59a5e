"""Migrate a registry by copying `_schemas`, as described in docs/guides/schema-registry.md."""

import json
import re
import subprocess

import pytest
from click.testing import CliRunner
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from tests import ROOT
from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.cli import main
from tidings.testing import broker

pytestmark = pytest.mark.real

DOCUMENT = ROOT / "docs" / "guides" / "schema-registry.md"
WAIT_TIMEOUT_S = 60.0


def record(name):
    return Schema(json.dumps({"type": "record", "name": name, "fields": []}), "AVRO")


@pytest.mark.extended
def test_copied_topic_preserves_schemas_and_ids():
    create, copy = re.findall(
        r"^(tidings topics create _schemas.*|kcat .*)$", DOCUMENT.read_text(), re.MULTILINE
    )
    with skip_if_missing():
        dependencies.find_program("kcat")
    with broker() as old, broker() as new:
        with SchemaRegistryClient({"url": old.schema_registry_url}) as registry:
            for name in ("kept", "gone", "hidden"):
                registry.register_schema(name, record(name))
            registry.set_compatibility("kept", "FULL")
            registry.delete_subject("hidden")
            registry.delete_subject("gone")
            registry.delete_subject("gone", permanent=True)
        options = ["--broker", new.bootstrap_servers]
        assert CliRunner().invoke(main, [*create.split()[1:], *options]).exit_code == 0
        command = copy.replace("old-broker:9092", old.bootstrap_servers)
        command = command.replace("127.0.0.1:9092", new.bootstrap_servers)
        subprocess.run(command, shell=True, check=True, timeout=WAIT_TIMEOUT_S)
        with SchemaRegistryClient({"url": new.schema_registry_url}) as registry:
            assert registry.get_subjects() == ["kept"]
            assert registry.get_compatibility("kept") == "FULL"
            assert registry.get_schema(1).schema_str == record("kept").schema_str.replace(" ", "")
            assert registry.get_subjects(deleted=True) == ["hidden", "kept"]
            assert registry.register_schema("new", record("new")) == 4
        copied = new.records("_schemas")[: len(old.records("_schemas"))]
        assert [(message.key, message.value) for message in copied] == [
            (message.key, message.value) for message in old.records("_schemas")
        ]
