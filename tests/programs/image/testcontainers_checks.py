"""The Kafka modules of Testcontainers, with only the image changed."""

import contextlib
import os
import subprocess

import pytest

from tests import ROOT
from tests.programs.image.docker import IMAGE, TIMEOUT_S, consume, produce, run
from tests.support.servers import dependencies

TAGGED = f"{IMAGE.partition(':')[0]}:7.9.0"
"""Some modules refuse KRaft mode unless the tag is that of a recent Confluent release."""

KEYSTORE = ROOT / "tests/protocol/security/keystores/broker.p12"

OFFLINE = {
    # Ryuk and the startup checks need images from a registry.
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",
    "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
}


@contextlib.contextmanager
def running_container(library, *arguments):
    run("docker", "tag", IMAGE, TAGGED)
    command = [*dependencies.testcontainers_programs()[library], TAGGED, *arguments]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=os.environ | OFFLINE, **pipes) as client:
        address = client.stdout.readline().strip()
        assert address, "the module did not start the container"
        yield address
        client.stdin.close()
        assert client.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize(
    ("library", "mode"),
    [
        ("go", "kraft"),
        *(("java", mode) for mode in ("apache", "confluent", "zookeeper", "kraft")),
        *(
            (library, mode)
            for library in ("python", "node-11", "node-12")
            for mode in ("zookeeper", "kraft")
        ),
    ],
)
def test_testcontainers_broker_is_usable_from_the_host(library, mode):
    with running_container(library, mode) as address:
        produce(address, b"one")
        assert consume(address) == [b"one"]


@pytest.mark.parametrize("mode", ["zookeeper", "kraft"])
def test_node_module_creates_its_scram_user(mode):
    security = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "ann",
        "sasl.password": "secret",
        # The certificate is not for 127.0.0.1.
        "enable.ssl.certificate.verification": "false",
    }
    with running_container("node-12", mode, str(KEYSTORE)) as address:
        produce(address, b"one", security)
        assert consume(address, security) == [b"one"]
