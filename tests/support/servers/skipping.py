"""Skips tests whose server or client cannot be installed."""

import contextlib
import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack

import pytest

from tests.support.servers.dependencies import Missing


@contextlib.contextmanager
def skip_if_missing() -> Iterator[None]:
    """Skip the test if the block raises `Missing`; with CI=true, fail instead."""
    try:
        yield
    except Missing as missing:
        if os.environ.get("CI") == "true":
            raise
        pytest.skip(str(missing))


@contextlib.contextmanager
def start_or_skip[T](start: Callable[[], AbstractContextManager[T]]) -> Iterator[T]:
    """Run a server until the block ends, or skip the test as `skip_if_missing` does."""
    with ExitStack() as stack:
        with skip_if_missing():
            server = stack.enter_context(start())
        yield server
