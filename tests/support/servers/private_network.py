"""Moves a test into its own network namespace, so that it can listen on a wildcard address."""

import ctypes
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

_CLONE_NEWNET = 0x40000000


@contextmanager
def private_network() -> Iterator[None]:
    """Give the calling thread, and the threads and processes that it starts, only a loopback.

    Skips the test if that is not permitted.
    """
    if sys.platform != "linux":
        pytest.skip("network namespaces require Linux")
    libc = ctypes.CDLL(None)
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        if libc.unshare(_CLONE_NEWNET):
            pytest.skip("creating a network namespace requires root")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            assert libc.setns(original.fileno(), _CLONE_NEWNET) == 0
