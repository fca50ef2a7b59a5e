"""Runs Tidings on Python for ARM64, under qemu."""

import re
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests import ROOT
from tests.programs.sanitizers import TESTS as TESTS_OF_C_MODULES
from tests.support.platforms.arm64 import create_python
from tests.support.platforms.portable_suites import PYTEST_OPTIONS
from tests.support.servers.skipping import skip_if_missing

pytestmark = [pytest.mark.extended, pytest.mark.real]

IMPORT_C_MODULES = """
import importlib, pathlib, platform, tidings
assert platform.machine() == "aarch64"
for file in pathlib.Path(tidings.compiled.__path__[0], "built").glob("*.so"):
    module = importlib.import_module(file.name.removesuffix(".abi3.so"))
    assert module.__spec__.origin.endswith(".so")
    print(module.__name__.rpartition(".")[2])
"""

RELEASED_DATA = [
    "tests/released/test_released_data.py",
    *(f"tests/released/test_level_{level}.py" for level in (6, 7, 8, 9)),
]


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    with skip_if_missing():
        return create_python(tmp_path_factory.mktemp("arm64"))


def run(*command):
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_broker_with_its_c_modules_serves_records_across_a_kill(python, tmp_path):
    modules = run(python, "-c", IMPORT_C_MODULES).split()
    assert sorted(modules) == sorted([*TESTS_OF_C_MODULES, "_cython"])
    values = [b"%d" % number * (number % 50) for number in range(2000)]
    command = [python, "-m", "tidings", "serve", "--port=0", "--no-console", f"--data={tmp_path}"]
    for step in (produce, consume):
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as broker:
            try:
                step(re.search(r"listens on (\S+);", broker.stdout.readline())[1], values)
            finally:
                broker.kill()


def produce(address, values):
    for codec, start in (("none", 0), ("lz4", 1000)):
        producer = Producer(
            {"bootstrap.servers": address, "compression.type": codec, "enable.idempotence": True}
        )
        for value in values[start : start + 1000]:
            producer.produce("numbers", value)
        assert producer.flush(300) == 0


def consume(address, values):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "arm", "check.crcs": True})
    consumer.assign([TopicPartition("numbers", 0, 0)])
    messages = consumer.consume(len(values), timeout=300)
    consumer.close()
    assert [message.value() for message in messages] == values


@pytest.mark.sweep
@pytest.mark.parametrize("subject", [*TESTS_OF_C_MODULES, "released data"])
def test_suite_passes(python, subject):
    tests = TESTS_OF_C_MODULES.get(subject, RELEASED_DATA)
    # Sweeps would take hours under qemu.
    options = [*PYTEST_OPTIONS, "-p", "tidings.pytest_plugin", "-m", "not real"]
    run("env", "-u", "TIDINGS_TEST_SWEEPS", python, "-m", "pytest", *options, *tests)
