"""Runs a broker process for tests with third-party clients."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

SHORT_GROUP_TIMEOUTS = (
    "--group-consumer-session-timeout-ms=6000",
    "--group-consumer-heartbeat-interval-ms=500",
)
"""Short timeouts for the consumer protocol, matching the clients' own classic settings."""


@contextmanager
def serving() -> Iterator[str]:
    """Run an in-memory broker without retention; yield `HOST:PORT`."""
    # Test records have timestamps from 1970.
    options = ["--memory", "--port", "0", "--retention-ms", "-1", *SHORT_GROUP_TIMEOUTS]
    command = [sys.executable, "-m", "tidings", "serve", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            match = re.search(r"listens on (\S+:\d+)", process.stdout.readline())
            assert match, "the broker did not print its address"
            yield match[1]
        finally:
            process.kill()


@pytest.fixture(scope="module")
def kafka_broker() -> Iterator[str]:
    """The address of a broker shared by all tests of a module. Each test uses its own topics."""
    with serving() as address:
        yield address
